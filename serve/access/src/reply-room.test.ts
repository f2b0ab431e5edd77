/** Large replies wait for room, in turns, and neither a stalled client nor a stalled shard stops the others. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB, second } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type ClientEntry, ClientTable } from './clients.ts'
import type { Release } from './reply-room.ts'

/** A room for 16 pages. */
function newRoom() {
  const clock = new SimulatedClock()
  const table = new ClientTable({ clock, buffersBytesMax: 128 * MiB, congestedBytes: 64 * MiB })
  const { room } = table
  const connect = (): ClientEntry => table.open('websocket', { host: '127.0.0.1', port: 1 }, () => {})
  const reserve = (client: ClientEntry, waitMsMax?: number) => Promise.resolve(room.reserve(client, 1000, waitMsMax))
  const fill = (): Promise<Release[]> => Promise.all(Array.from({ length: 16 }, () => reserve(connect())))
  return { clock, room, connect, reserve, fill }
}

test('connections take turns, within half of the budget', async () => {
  const { room, connect, reserve, fill } = newRoom()
  const [first] = await fill()
  const clients = { a: connect(), b: connect() }
  let order = ''
  const scans = (['a', 'a', 'a', 'b', 'b'] as const).map(async (name) => {
    const release = await reserve(clients[name])
    assert.equal(room.reservedBytes, 64 * MiB)
    order += name
    release()
  })
  first()
  await Promise.all(scans)
  assert.equal(order, 'ababa')
})

test('a client that is behind waits alone, until it has read', async () => {
  const { room, connect, reserve } = newRoom()
  const slow = connect()
  slow.hold(5 * MiB)
  const waiting = reserve(slow)
  await reserve(connect())
  assert.equal(room.waiterCount, 1)
  slow.hold(-5 * MiB)
  await waiting
})

for (const stalled of ['client', 'shard']) {
  test(`a stalled ${stalled} only delays the others`, async () => {
    const { clock, room, connect, reserve, fill } = newRoom()
    if (stalled === 'shard') await fill()
    else connect().hold(64 * MiB)
    const waiting = reserve(connect())
    assert.equal(room.waiterCount, 1)
    clock.advance(5 * second)
    assert.equal(room.waiterCount, 0)
    await waiting
  })
}

test('a few stalled connections with many requests never make another wait', () => {
  const { clock, room, connect, reserve } = newRoom()
  for (const stalled of [connect(), connect(), connect()]) for (let scan = 0; scan < 100; scan++) void reserve(stalled)
  for (let round = 0; round < 5; round++) {
    const release = room.reserve(connect(), 1000)
    assert.ok(typeof release === 'function', `round ${round}`)
    release()
    clock.advance(10 * second)
  }
})

test('small scans pass the queue, within a quarter of the room', async () => {
  const { room, connect, fill } = newRoom()
  await fill()
  void room.reserve(connect(), 1000)
  for (let scan = 0; scan < 65; scan++) void room.reserve(connect(), 16)
  assert.deepEqual([room.waiterCount, room.reservedBytes], [2, 80 * MiB])
})

test('a wait ends with its deadline or its connection, and the queue is limited', async () => {
  const { clock, room, connect, reserve, fill } = newRoom()
  await fill()
  const client = connect()
  const waiting = [reserve(connect(), second), ...Array.from({ length: 19_999 }, () => reserve(client))]
  await assert.rejects(reserve(client), { code: 'access.no_room' })
  client.close()
  clock.advance(5 * second)
  assert.ok((await Promise.allSettled(waiting)).every(({ status }) => status === 'rejected'))
  assert.deepEqual([room.waiterCount, room.reservedBytes], [0, 64 * MiB])
})

test('unsent replies fill the room of a small memory budget, however large the budget of buffers is', async () => {
  const table = new ClientTable({ clock: new SimulatedClock(), buffersBytesMax: 2048 * MiB, congestedBytes: 32 * MiB })
  const [slow, other] = [1, 2].map((port) => table.open('websocket', { host: '127.0.0.1', port }, () => {}))
  slow.hold(64 * MiB)
  const waiting = table.room.reserve(other, 1000)
  assert.equal(table.room.waiterCount, 1)
  slow.hold(-MiB)
  await waiting
})
