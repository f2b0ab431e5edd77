/** A chat room: its history in per-actor keys, and events that clients follow and resume. */

import { defineActor } from 'orbitkv/actors'

export interface Post {
  readonly number: number
  readonly user: string
  readonly text: string
}

/** Padded, since keys sort as text. */
const keyOf = (number: number): string => String(number).padStart(12, '0')

export const Room = defineActor({
  name: 'room',
  state: () => ({ members: [] as string[], posts: 0 }),
  methods: {
    join(ctx, user: string): void {
      if (ctx.state.members.includes(user)) return
      ctx.state.members.push(user)
      ctx.emit('joined', user)
    },
    post(ctx, user: string, text: string): number {
      if (!ctx.state.members.includes(user)) throw new Error(`${user} has not joined`)
      const post: Post = { number: ++ctx.state.posts, user, text }
      ctx.keys.set(keyOf(post.number), post)
      ctx.emit('posted', post)
      return post.number
    },
    /** Newest first. */
    history(ctx, limit: number, before?: number): Post[] {
      const after = keyOf(before ?? ctx.state.posts + 1)
      return ctx.keys.list<Post>({ reverse: true, after, limit }).map(({ value }) => value)
    },
  },
})
