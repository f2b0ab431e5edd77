/** What fixtures/actors-v5 holds. It was written by `node tools/run.mjs tests/actors/golden-v5.ts FOLDER`. */

import { hour, KiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { defineActor, openActors, runsOf } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'

export const Courier = defineActor({
  name: 'courier',
  state: () => ({}),
  methods: { deliver: (ctx, ms: number) => ctx.sleep(ms).then(() => ctx.id) },
})

export const Parcel = defineActor({
  name: 'parcel',
  state: () => ({ labels: [] as { id: string; by?: string[] }[] }),
  methods: {
    begin: (ctx) => ctx.start('ship'),
    async ship(ctx): Promise<unknown[]> {
      const { labels } = ctx.state
      const id = ctx.uuid()
      const since = ctx.now()
      const [label, date] = await Promise.all([
        ctx.step('label', () => labels[labels.push({ id }) - 1]),
        ctx.step('date', () => new Date(0)),
      ])
      label.by = await Promise.all([ctx.call(Courier, 'slow').deliver(hour), ctx.call(Courier, 'quick').deliver(0)])
      return [labels[0].id === id, labels[0].by, since, date.getTime()]
    },
  },
})

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
  const actors = await openActors(process.argv[2], { actors: [Parcel, Courier], store })
  await actors.get(Parcel, 'a').begin()
  const isReady = ({ done, waiting }: Record<string, number>): boolean => done === 1 && waiting === 2
  while (!isReady(await runsOf(actors).count())) await clock.advanceAwaiting(0)
  await actors.close()
}
