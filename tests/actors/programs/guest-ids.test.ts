/** A chat invents an id for each visitor, and has room for one. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineActor } from 'orbitkv/actors'
import { testActors } from 'orbitkv/actors/testing'

test('a guest stays connected to a room that has become full', async (t) => {
  const Room = defineActor({
    name: 'room',
    state: () => ({ guests: 0 }),
    authenticate: ({ repetition }) => repetition?.caller ?? crypto.randomUUID(),
    onConnect: (ctx) => assert.equal(++ctx.state.guests, 1, 'the room is full'),
    methods: { say: (ctx) => ctx.emit('said') },
  })
  const actors = await testActors({ actors: [Room] })
  t.after(() => actors.close())
  const connection = actors.connect(Room, 'lobby')
  await connection.ready
  for (let round = 0; round < 3; round++) {
    await actors.advance(15_000)
    await actors.get(Room, 'lobby').say()
    assert.equal((await connection.next()).value?.name, 'said')
  }
})
