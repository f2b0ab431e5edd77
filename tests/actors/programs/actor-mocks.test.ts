/** A program's own unit tests, with mocks that have exactly the members of release 0.4.0. They must go on compiling. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ActorContext, type ActorDefinition, type Actors, defineActor } from 'orbitkv/actors'

const unused = (): never => assert.fail('the mock does not provide this')

const Counter = defineActor({
  name: 'counter',
  state: () => ({ count: 0 }),
  onActivate: (ctx) => ctx.state.count++,
  methods: { add: (ctx, step: number) => (ctx.state.count += step) },
})

test('a method and a hook take a hand-written context', () => {
  const ctx: ActorContext<{ count: number }> = {
    id: 'a',
    caller: undefined,
    connection: undefined,
    state: { count: 0 },
    keys: { get: unused, list: unused, set: unused, delete: unused },
    memory: {},
    lease: { node: '', shard: 0, epoch: 0, grantedAt: 0, expiresAt: 0 },
    signal: new AbortController().signal,
    now: unused,
    call: unused,
    send: unused,
    remind: unused,
    cancelReminder: unused,
    reminders: unused,
    emit: unused,
    stream: unused,
    connections: unused,
    disconnect: unused,
    wait: unused,
    delete: unused,
  }
  const definition: ActorDefinition<{ count: number }> = Counter
  definition.onActivate?.(ctx)
  const count: number = Counter.methods.add(ctx satisfies Parameters<typeof Counter.methods.add>[0], 2)
  assert.equal(count, 3)
})

export const actors: Actors = {
  get: unused,
  call: unused,
  query: unused,
  list: unused,
  inspect: unused,
  delete: unused,
  subscribe: unused,
  connect: unused,
  types: unused,
  storedTypes: unused,
  purge: unused,
  deadLetters: { list: unused, resend: unused, drop: unused },
}
