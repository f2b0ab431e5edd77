/** The actor that the `fanout` part subscribes to. */

import { defineActor } from 'orbitkv/actors'

export const Room = defineActor({
  name: 'room',
  state: () => ({}),
  methods: { post: (ctx, text: string) => ctx.emit('posted', { from: 'ann', text }) },
})
