/** Opens one actor type on a test's clock, for programs that call it by name. */

import type { TestContext } from 'node:test'
import { type ActorContext, defineActor, type RunContext } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

export type Context = ActorContext<{ log: unknown[] }> & RunContext
type Methods = Record<string, (ctx: Context, ...args: never[]) => unknown>

export async function openType(t: TestContext, methods: Methods, options: object = {}) {
  const type = defineActor({ name: 'a', state: () => ({ log: [] as unknown[] }), methods, ...options })
  const actors = await testActors({ actors: [type] })
  t.after(() => actors.close())
  return {
    actors,
    call: (method: string, ...args: unknown[]) => actors.call('a', '1', method, args),
    /** Calls a method of the type's actor with this id, as a child or as a message. */
    to: (ctx: Context, how: 'call' | 'send', id: string) =>
      Object(how === 'call' ? ctx.call(type, id) : ctx.send(type, id)),
    log: async (id = '1') => Object((await actors.inspect('a', id)).state).log,
    letters: async () => (await actors.deadLetters.list()).letters,
  }
}
