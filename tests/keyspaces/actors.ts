/** The actor that moves with a directory in processes.test.ts. */

import { defineActor } from 'orbitkv/actors'

export const Tally = defineActor({
  name: 'tally',
  state: () => ({ count: 0 }),
  methods: { add: (ctx) => ++ctx.state.count },
})
