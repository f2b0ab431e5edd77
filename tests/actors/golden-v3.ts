/** What fixtures/actors-v3 holds. It was written by `node tools/run.mjs tests/actors/golden-v3.ts FOLDER`. */

import { KiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { defineActor, openActors } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'

export const Hall = defineActor({
  name: 'hall',
  state: () => ({ left: 0 }),
  onDisconnect: (ctx) => ctx.state.left++,
  methods: {
    clear(ctx): void {
      for (const { id } of ctx.connections()) ctx.disconnect(id, 'closing time')
    },
    fill(ctx): void {
      for (let i = 0; i < 500; i++) ctx.keys.set(String(i), 0)
    },
    store: (ctx) => ctx.keys.set('data', Uint8Array.of(0, 255, 10)),
    read: (ctx) => ctx.keys.list(),
    online: (ctx) => ctx.connections().length,
  },
})

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
  const actors = await openActors(process.argv[2], { actors: [Hall], store })
  await actors.connect(Hall, 'h').ready
  await actors.get(Hall, 'h').clear()
  await actors.get(Hall, 'h').store()
  await actors.get(Hall, 'large').fill()
  // Closing at once leaves the erasure to the next process.
  await Promise.all([actors.delete(Hall, 'large'), actors.close()])
}
