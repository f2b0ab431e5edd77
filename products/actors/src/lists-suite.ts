/** A test harness for exclusive and shared methods: the scripted type `s`, on a simulated clock. */

import type { TestContext } from 'node:test'
import { defineActor, runsOf } from './api/index.ts'
import { job } from './run-suite.ts'
import { outcomeOf, type Script, World } from './world-suite.ts'

/** `hold` is exclusive, `peek` is shared, and `plain` is in neither list. Each runs a function of the test. */
export async function openLists(t: TestContext, options: object = {}, settings: Parameters<World['open']>[1] = {}) {
  const scripts: Script[] = []
  const script = (code: Script): number => scripts.push(code) - 1
  const run = (ctx: Parameters<Script>[0], index: number): unknown => scripts[index](ctx)
  const typeWith = (more: object) =>
    defineActor({
      name: 's',
      state: () => ({ n: 0 }),
      exclusive: ['hold'],
      shared: ['peek'],
      methods: { hold: run, peek: run, plain: run },
      ...more,
    })
  const type = typeWith(options)
  const world = new World(t)
  await world.open([type], settings)
  const log: unknown[] = []
  const call = (method: string, code: Script, actor = 'a') =>
    outcomeOf(world.actors.call('s', actor, method, [script(code)]))
  return {
    world,
    type,
    typeWith,
    script,
    log,
    call,
    note: (what: unknown) => () => void log.push(what),
    find: (id = 'job') => runsOf(world.actors).find({ ...job, id }),
    start: (code: Script, id = 'job') =>
      call('plain', (ctx) => ctx.start(id, { method: 'hold', args: [script(code)] })).then(() => world.pass(0)),
    go: (id = 'job') => world.actors.runs.signal({ ...job, id }, 'go').then(() => world.pass(0)),
  }
}

export const waitForGo: Script = (ctx) => ctx.waitFor('go')
