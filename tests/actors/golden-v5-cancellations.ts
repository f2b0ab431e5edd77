/** What fixtures/actors-v5-cancellations holds. It was written by `node tools/run.mjs tests/actors/golden-v5-cancellations.ts FOLDER`. */

import { KiB, second } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { defineActor, openActors, runsOf, TerminalError } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'

export const bank = { isUp: false }

export const Till = defineActor({
  name: 'till',
  strict: true,
  timeout: second,
  state: () => ({ charged: [] as string[] }),
  exclusive: ['hold', 'charge'],
  methods: {
    begin: (ctx) => ctx.start('hold'),
    hold: (ctx) => ctx.waitFor('go'),
    charge: (ctx, cart: string) => ctx.state.charged.push(cart),
  },
})

export const Cart = defineActor({
  name: 'cart',
  strict: true,
  state: () => ({ edits: 0 }),
  shared: ['cancel'],
  queueCalls: true,
  alwaysCompensate: true,
  methods: {
    begin: (ctx, method: string) => ctx.start('job', { method }),
    edit: (ctx) => ++ctx.state.edits,
    cancel: (ctx) => ctx.cancelRun('job'),
    checkout: (ctx): Promise<number> => ctx.call(Till, 'a').charge(ctx.id),
    pay: (ctx) =>
      ctx.step('pay', () => {
        if (!bank.isUp) throw new TerminalError('the bank is down')
      }),
  },
})

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 32 * KiB, zeroAheadBytes: 32 * KiB, reserveBytes: 0 }
  const actors = await openActors(process.argv[2], { actors: [Till, Cart], store, onError: () => {} })
  await actors.get(Till, 'a').begin()
  while ((await runsOf(actors).count()).waiting < 1) await clock.advanceAwaiting(0)
  for (const id of ['queued', 'withdrawn']) await actors.get(Cart, id).begin('checkout')
  for (const id of ['edited', 'cancelled']) await actors.get(Cart, id).begin('pay')
  while ((await runsOf(actors).count()).waiting < 5) await clock.advanceAwaiting(100)
  await actors.get(Cart, 'edited').edit()
  await actors.get(Cart, 'cancelled').cancel()
  await actors.close()
}
