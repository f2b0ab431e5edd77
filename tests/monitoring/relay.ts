/** An actor module for the tests of traces. */

import { defineActor } from 'orbitkv/actors'

export const Relay = defineActor({
  name: 'relay',
  state: () => ({ calls: 0 }),
  methods: {
    /** Calls the actors in `ids`, each from the one before it. */
    async pass(ctx, [next, ...others]: string[]): Promise<void> {
      ctx.state.calls++
      if (next !== undefined) await ctx.call(Relay, next).pass(others)
    },
    post(ctx): void {
      ctx.send(Relay, 'receiver').plan()
    },
    plan: (ctx) => ctx.remind('begin', { after: 0, every: 50 }),
    begin(ctx) {
      if (++ctx.state.calls === 1) ctx.start('loop', { args: [30] })
      else ctx.cancelReminder('begin')
    },
    loop(ctx, left: number) {
      if (left > 0) ctx.remind('loop', { after: 0, args: [left - 1] })
    },
    fail() {
      throw new Error('secret')
    },
  },
})
