/** What fixtures/actors-v6 holds. It was written by `node tools/run.mjs tests/actors/golden-v6.ts FOLDER`. */

import { hour, KiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type ActorType, defineActor, openActors, runsOf } from 'orbitkv/actors'
import { goldenTime } from './golden.ts'

class Label {
  code = 7
  print(): void {}
}

/** `note` fails until `isOpen`, so that the child's message stays in its outbox. */
export const post = { isOpen: true }

export const Shipment: ActorType = defineActor({
  name: 'shipment',
  retryDelay: hour,
  state: (): { log: unknown[]; coupon?: string } => ({ log: [], coupon: 'WELCOME' }),
  methods: {
    read: (ctx) => ctx.state,
    begin(ctx, at: Date) {
      delete ctx.state.coupon
      ctx.cancelRun('work')
      ctx.start('work', { args: [undefined, at] })
    },
    note(ctx, what: unknown) {
      if (!post.isOpen) throw new Error('closed')
      ctx.state.log.push(what)
    },
    async work(ctx, _: undefined, at: Date) {
      const { code } = await ctx.step('label', () => new Label())
      await ctx.sleep(hour).catch(() => ctx.sleep(1000, { cancellable: false }))
      ctx.state.log.push([code, at.getTime()])
    },
    async order(ctx): Promise<void> {
      await Object(ctx.call(Shipment, 'child')).deliver()
      ctx.state.log.push('delivered')
    },
    deliver: async (ctx): Promise<void> => ctx.step('ship', () => Object(ctx.send(Shipment, 'parent')).note('shipped')),
  },
})

if (process.argv[1] === import.meta.filename) {
  const clock = new SimulatedClock(goldenTime)
  const store = { clock, segmentBytes: 16 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
  const actors = await openActors(process.argv[2], { actors: [Shipment], store })
  post.isOpen = false
  actors.call('shipment', 'parent', 'order').catch(() => {})
  for (const time of [1, 2]) {
    await actors.call('shipment', 'a', 'begin', [new Date(time)])
    const run = { type: 'shipment', actor: 'a', id: 'work' }
    while ((await actors.runs.get(run))?.steps.length !== time + 1) await clock.advanceAwaiting(0)
  }
  while ((await runsOf(actors).count()).done === 0) await clock.advanceAwaiting(1)
  await actors.close()
}
