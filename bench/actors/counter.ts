/** The actor that the bench measures. */

import { defineActor } from 'orbitkv/actors'

export const Counter = defineActor({
  name: 'counter',
  state: () => ({ n: 0 }),
  methods: {
    add: (ctx, by: number) => (ctx.state.n += by),
    addAt: (ctx, at: number) => ctx.remind('add', { at, args: [1] }),
  },
  views: { count: ({ state }) => state.n },
})
