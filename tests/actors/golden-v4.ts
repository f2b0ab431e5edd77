/** What fixtures/actors-v4 holds. It was written by `node tools/run.mjs tests/actors/golden-v4.ts FOLDER`. */

import { day, KiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { defineActor, openActors, TerminalError } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'
import { Counter } from './harness.ts'

export const outside = { isUp: false, charges: 0 }

export const Purchase = defineActor({
  name: 'purchase',
  state: () => ({ n: 0 }),
  methods: {
    async buy(ctx): Promise<unknown[]> {
      const seen = [ctx.state.n++, await ctx.call(Counter, ctx.id).add(1)]
      const charge = await ctx.step('pay', () => {
        if (ctx.id === 'failed' && !outside.isUp) throw new TerminalError('declined')
        return `charge ${++outside.charges}`
      })
      await ctx.sleep(day)
      return [...seen, charge, await ctx.waitFor('approval')]
    },
    approve: (ctx) => ctx.notify(ctx.runs()[0].id, 'approval', 'yes'),
  },
})

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
  const actors = await openActors(process.argv[2], { actors: [Purchase, Counter], store, onError: () => {} })
  for (const id of ['asleep', 'failed']) {
    actors
      .get(Purchase, id, { idempotencyKey: 'k' })
      .buy()
      .catch(() => {})
    const run = async () => (await actors.inspect(Purchase, id)).details?.runs?.at(0)
    while ((await run())?.status !== 'failed' && (await run())?.step?.kind !== 'sleep') await clock.advanceAwaiting(0)
    await actors.get(Purchase, id).approve()
  }
  await actors.close()
}
