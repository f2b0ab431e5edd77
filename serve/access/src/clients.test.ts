/** The table of connections: the limit for each user, and the budget of buffered bytes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { Catalogue } from './catalogue.ts'
import { type ClientEntry, ClientTable, newClientCounters } from './clients.ts'
import { AccessRegistry } from './registry.ts'

const remote = { host: '127.0.0.1', port: 1 }

test("a user's connections are counted over workers and protocols, and an administrator has no limit", () => {
  const catalogue = new Catalogue([{ name: 'client|kill', classes: ['admin'], isOpen: false }])
  const settings = { limits: { userConnectionsMax: 2 }, clients: { counters: newClientCounters() } }
  const [one, other] = [0, 1].map(() => new AccessRegistry(catalogue, settings).clients)
  const [first, second, third] = [
    one.open('redis', remote, () => {}),
    other.open('http', remote, () => {}),
    one.open('etcd', remote, () => {}),
  ]
  assert.deepEqual([first.id, second.id, third.id], [1, 2, 3])
  assert.equal(first.logIn('app'), undefined)
  assert.equal(second.logIn('app'), undefined)
  assert.equal(second.logIn('app'), undefined, 'a second login on a connection is not a new connection')
  assert.equal(third.logIn('app')?.code, 'access.too_many_connections')
  assert.deepEqual([third.user, third.isRefused], [undefined, true])
  assert.equal(third.logIn('another'), undefined)
  second.upgrade('websocket')
  assert.deepEqual([one.count('http'), one.count('websocket')], [0, 1])
  second.close()
  second.close()
  assert.equal(third.logIn('app'), undefined)
  assert.equal(other.open('http', remote, () => {}).logIn('app')?.code, 'access.too_many_connections')
  for (let i = 0; i < 5; i++) assert.equal(one.open('redis', remote, () => {}).logIn('default'), undefined)
})

test('over the budget, stalled connections are closed first, then the largest, but not for one large message', () => {
  let nowMs = 0
  const clock = Object.assign(Object.create(realClock), { monotonic: () => nowMs })
  const table = new ClientTable({ clock, buffersBytesMax: 800 })
  const closed: string[] = []
  const open = (name: string, bytes: number): ClientEntry => {
    const client = table.open('http', remote, () => closed.push(name))
    client.hold(bytes)
    return client
  }
  const stalled = open('stalled', 200)
  const reading = open('reading', 400)
  open('idle', 0)
  nowMs = 10_000
  reading.hold(-1)
  const small = open('small', 250)
  assert.deepEqual(closed, ['stalled'])
  stalled.hold(-200)
  assert.equal(table.bufferedBytes, 649, 'a late release changes nothing')
  small.hold(200)
  assert.deepEqual(closed, ['stalled', 'small'])
  reading.hold(5000)
  assert.deepEqual([closed.length, table.dropped.buffers], [2, 2])
  reading.hold(5000)
  assert.equal(closed.at(-1), 'reading')
  assert.equal(table.bufferedBytes, 0)
})

test('streams pause sooner and uploads are refused before anything is closed', () => {
  const table = new ClientTable({ buffersBytesMax: 64 * MiB })
  const [one, other] = [0, 1].map(() => table.open('http', remote, assert.fail))
  assert.equal(other.backlogBytesMax, 4 * MiB)
  assert.equal(one.holdInput(40 * MiB), true, 'a single request may exceed the share')
  assert.equal(other.backlogBytesMax, 128 * KiB)
  assert.equal(other.holdInput(1), false)
  one.close()
  assert.equal(other.holdInput(1), true)
  assert.deepEqual([table.inputBytes, table.bufferedBytes], [1, 1])
})
