/** A private room with one yjs document. Its members are in the state, and the document's updates are in its keys. */

import { type ActorKeys, defineActor, PublicError } from 'orbitkv/actors'
import * as v from 'valibot'
import * as Y from 'yjs'
import { userOf } from './session.ts'

const updatesMax = 100
const name = v.pipe(v.string(), v.regex(/^\w{1,20}$/))

export const Room = defineActor({
  name: 'room',
  state: () => ({ members: [] as string[], updates: 0 }),
  types: {} as { events: { edited: Uint8Array; members: string[] } },
  inputs: { invite: [name], remove: [name], edit: [v.instance(Uint8Array)] },
  authenticate({ credentials }) {
    const user = userOf(credentials)
    if (user === undefined) throw new PublicError('Log in again.')
    return user
  },
  authorize({ state: { members }, caller }, { kind, method }) {
    const isAllowed = members.length === 0 ? kind === 'connect' : members.includes(caller)
    if (!isAllowed) throw new PublicError('You are not a member of this room.')
    if (method === 'remove' && caller !== members[0]) throw new PublicError('Only the owner removes members.')
    return true
  },
  /** The first visitor becomes the owner. */
  onConnect(ctx) {
    if (ctx.state.members.length === 0) ctx.state.members.push(ctx.caller)
  },
  methods: {
    load: (ctx) => ({ members: ctx.state.members, document: documentIn(ctx.keys) }),
    edit(ctx, update: Uint8Array) {
      // This throws if the update is malformed, which would keep the document from loading.
      Y.decodeUpdate(update)
      ctx.keys.set(String(++ctx.state.updates), update)
      ctx.emit('edited', update)
      if (ctx.state.updates < updatesMax) return
      ctx.keys.set('0', documentIn(ctx.keys))
      while (ctx.state.updates > 0) ctx.keys.delete(String(ctx.state.updates--))
    },
    invite(ctx, member: string) {
      ctx.state.members = [...new Set([...ctx.state.members, member])]
      ctx.emit('members', ctx.state.members)
    },
    remove(ctx, member: string) {
      if (member === ctx.state.members[0]) throw new PublicError('The owner stays.')
      ctx.state.members = ctx.state.members.filter((other) => other !== member)
      ctx.emit('members', ctx.state.members)
    },
  },
})

function documentIn(keys: ActorKeys): Uint8Array {
  const document = new Y.Doc()
  for (const { value } of keys.list<Uint8Array>()) Y.applyUpdate(document, value)
  return Y.encodeStateAsUpdate(document)
}
