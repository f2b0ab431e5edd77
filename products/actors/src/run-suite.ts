/** A test harness for one run: the scripted actor `s/a`, on a simulated clock. */

import type { TestContext } from 'node:test'
import { isAsyncFunction } from 'node:util/types'
import { runsOf } from './api/index.ts'
import { Counter, type Script, scripted, World } from './world-suite.ts'

export const job = { type: 's', actor: 'a', id: 'job' }
export const hang = (): Promise<never> => new Promise(() => {})

export async function runWorld(t: TestContext, options: object = {}, settings: Parameters<World['open']>[1] = {}) {
  const { type, script } = scripted(options)
  const world = new World(t)
  await world.open([type, Counter], settings)
  // A method does not overlap itself, so synchronous scripts, which act beside the runs, use another.
  const call = (code: Script, actor = 'a') =>
    world.actors.get(type, actor)[isAsyncFunction(code) ? 'run' : 'other'](script(code))
  const runs = () => runsOf(world.actors)
  return {
    world,
    type,
    script,
    call,
    runs,
    restart: (ms = 0) => world.downtime(ms, [type, Counter]),
    state: async (actor = 'a') => (await world.actors.inspect(type, actor)).state,
    /** Starts the run `job`, and lets it go as far as it can at once. */
    async start(code: Script, actor = 'a'): Promise<void> {
      await call((ctx) => ctx.start('job', { method: 'run', args: [script(code)] }), actor)
      await world.pass(1)
    },
    /** The result of the run after some time, or else its error or status. */
    async outcome(ms = 500, actor = 'a'): Promise<unknown> {
      await world.pass(ms)
      const run = await runs().find({ ...job, actor })
      return run?.status === 'done' ? run.result : (run?.error ?? run?.status)
    },
  }
}
