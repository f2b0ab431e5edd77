/** What fixtures/actors-v5-queue holds. It was written by `node tools/run.mjs tests/actors/golden-v5-queue.ts FOLDER`. */

import { KiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { defineActor, openActors, runsOf } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'

export const Desk = defineActor({
  name: 'desk',
  strict: true,
  state: () => ({ served: '' }),
  exclusive: ['serve'],
  methods: {
    begin(ctx) {
      for (const id of 'cba') ctx.start(id, { method: 'serve' })
    },
    async serve(ctx): Promise<void> {
      if (ctx.state.served === '') await ctx.waitFor('go')
      ctx.state.served += ctx.run.id
    },
  },
})

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 16 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
  const actors = await openActors(process.argv[2], { actors: [Desk], store })
  await actors.get(Desk, 'a').begin()
  while ((await runsOf(actors).count()).waiting < 3) await clock.advanceAwaiting(0)
  await actors.close()
}
