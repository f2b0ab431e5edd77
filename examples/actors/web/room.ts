/** A chat room with presence and whispers. Who is online is the list of its connections, so it needs no state. */

import { defineActor, PublicError } from 'orbitkv/actors'
import * as v from 'valibot'
import { verify } from './login.ts'

export interface Post {
  readonly from: string
  readonly text: string
  /** Present in a whisper, which the history does not keep. */
  readonly to?: string
}

const text = v.pipe(v.string(), v.trim(), v.minLength(1), v.maxLength(2000))
const namesOf = (connections: { caller: { name: string } }[]): string[] =>
  [...new Set(connections.map(({ caller }) => caller.name))].sort()

export const Room = defineActor({
  name: 'room',
  state: () => ({ posts: 0 }),
  types: {} as { events: { welcome: Post[]; online: string[]; posted: Post } },
  inputs: { post: [text], whisper: [v.string(), text] },
  authenticate: ({ credentials }) => verify(credentials),
  onConnect(ctx) {
    const history = ctx.keys.list<Post>({ reverse: true, limit: 50 }).map(({ value }) => value)
    ctx.emit('welcome', history.reverse(), { to: ctx.connection })
    ctx.emit('online', namesOf(ctx.connections()))
  },
  onDisconnect: (ctx) => ctx.emit('online', namesOf(ctx.connections())),
  methods: {
    post(ctx, text: string): void {
      const post = { from: ctx.caller!.name, text }
      // Padded, since keys sort as text.
      ctx.keys.set(String(++ctx.state.posts).padStart(12, '0'), post)
      ctx.emit('posted', post)
    },
    whisper(ctx, to: string, text: string): void {
      const from = ctx.caller!.name
      const connections = ctx.connections().filter(({ caller }) => caller.name === to || caller.name === from)
      if (!namesOf(connections).includes(to)) throw new PublicError(`${to} is not online`)
      for (const { id } of connections) ctx.emit('posted', { from, to, text }, { to: id })
    },
  },
})
