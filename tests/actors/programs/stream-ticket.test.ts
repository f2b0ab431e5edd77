/** A page opens its subscription with a ticket that is valid only once. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

test('a subscription outlasts the ticket with which it was opened', async (t) => {
  const tickets = new Set(['page', 'server'])
  const Inbox = defineActor({
    name: 'inbox',
    state: () => ({}),
    authenticate: ({ credentials = '', repetition }) => repetition?.caller ?? tickets.delete(credentials),
    methods: { deliver: (ctx) => ctx.emit('mail') },
  })
  const actors = await testActors({ actors: [Inbox] })
  t.after(() => actors.close())
  const subscription = actors.subscribe(Inbox, 'ann', { credentials: 'page' })
  await subscription.ready
  await actors.advance(60_000)
  await actors.get(Inbox, 'ann', { credentials: 'server' }).deliver()
  assert.equal((await subscription.next()).value?.name, 'mail')
})
