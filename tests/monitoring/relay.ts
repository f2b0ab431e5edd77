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
    fail() {
      throw new Error('secret')
    },
  },
})
