/** What fixtures/actors-v5-rules holds. It was written by `node tools/run.mjs tests/actors/golden-v5-rules.ts FOLDER`. */

import { hour, KiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { defineActor, openActors, runsOf } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'

export const optionsByRules = { default: {}, strict: { strict: true }, wait: { children: 'wait' } } as const

/** Waits for two tasks, and pauses for an hour if the first is cancelled. */
export function workerOf(name: string, options: object = {}) {
  return defineActor({
    name,
    ...options,
    state: () => ({}),
    methods: {
      begin: (ctx) => ctx.start('work'),
      async work(ctx): Promise<void> {
        await ctx.waitFor('task').catch(() => ctx.sleep(hour))
        await ctx.waitFor('task')
      },
    },
  })
}

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 16 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
  const types = Object.entries(optionsByRules).map(([name, options]) => workerOf(name, options))
  const actors = await openActors(process.argv[2], { actors: types, store })
  const run = { type: 'default', actor: 'a', id: 'work' }
  for (const type of types) await actors.get(type, 'a').begin()
  while ((await runsOf(actors).count()).waiting < 3) await clock.advanceAwaiting(0)
  await actors.runs.cancel(run)
  while ((await actors.runs.get(run))?.steps.length !== 2) await clock.advanceAwaiting(0)
  await actors.runs.cancel(run)
  await actors.close()
}
