/** Tests that a large book loads in steps, so that its node stays responsive. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { Router, SlotMap } from '@orbitkv/routing'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { ShardHost } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { Churn, anyInstrument as instruments } from '../churn-suite.ts'
import { Orders, ordersService } from '../index.ts'
import { openStore } from '../orders-suite.ts'

async function replica(t: TestContext, clock: SimulatedClock) {
  const errors: unknown[] = []
  const store = await openStore('/data', { disk: new MemoryDisk(), clock, replica: true })
  const router = new Router({ slots: SlotMap.even(1), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: (error) => errors.push(error) })
  host.register(ordersService({ instruments }))
  t.after(() => {
    host.stop()
    return store.close().then(() => assert.deepEqual(errors, []))
  })
  return { store, host, errors, orders: new Orders(router) }
}

async function ship({ log: leader }: Store, { log: follower }: Store): Promise<void> {
  for (let part = leader.read(follower.head, KiB); part; part = leader.read(part.last, KiB)) follower.append(part.bytes)
  await follower.sync()
  follower.commit(leader.committed)
}

async function setUp(t: TestContext) {
  const clock = new SimulatedClock()
  const [leader, follower] = [await replica(t, clock), await replica(t, clock)]
  leader.store.lead(1)
  leader.host.attach(0, leader.store, { role: 'leader', epoch: 1 })
  const churn = new Churn(1, ['A', 'B'])
  for (let round = 0; round < 8; round++) await churn.step(leader.orders, 1500, 500)
  await ship(leader.store, follower.store)
  return { clock, leader, follower, churn }
}

test('a new leader reads a bounded part of its book in each turn, and commands wait for it', async (t) => {
  const { clock, follower, churn } = await setUp(t)
  const { store, host, orders } = follower
  const { owner } = store
  const bytesByTurn = [0]
  const [range, turn] = [owner.range.bind(owner), clock.turn.bind(clock)]
  owner.range = function* (...args) {
    for (const record of range(...args)) {
      bytesByTurn[bytesByTurn.length - 1] += record.valueBytes
      yield record
    }
  }
  clock.turn = () => turn().then(() => void bytesByTurn.push(0))
  store.lead(2)
  host.attach(0, store, { role: 'leader', epoch: 2 })
  await churn.step(orders, 100, 100)
  assert.ok(Math.max(...bytesByTurn) < 320 * KiB, bytesByTurn.join())
  assert.ok(bytesByTurn.reduce((sum, bytes) => sum + bytes) > 1000 * KiB)
  await churn.assertOpen(orders)
  await churn.assertRemembered(orders, 40)
})

test('a follower misses and repeats nothing that arrives while it loads', async (t) => {
  const { clock, leader, follower, churn } = await setUp(t)
  const { log } = follower.store
  const parts: { bytes: Uint8Array; last: number }[] = []
  for (let round = 0; round < 6; round++) await churn.step(leader.orders, 200, 600)
  for (let part = leader.store.log.read(log.head, KiB); part; part = leader.store.log.read(part.last, KiB))
    parts.push({ bytes: part.bytes.slice(), last: part.last })
  follower.host.attach(0, follower.store, { role: 'follower', epoch: 1 })
  assert.equal(follower.store.stats().snapshotsOpen, 1)
  while (parts.length > 0) {
    for (const { bytes, last } of parts.splice(0, 4)) {
      log.append(bytes)
      log.commit(last)
    }
    await clock.turn()
  }
  await churn.assertOpen(follower.orders, 'eventual')
  assert.equal(follower.store.stats().snapshotsOpen, 0)

  await log.sync()
  follower.store.lead(2)
  await follower.store.flush()
  follower.host.attach(0, follower.store, { role: 'leader', epoch: 2 })
  await churn.step(follower.orders, 500, 500)
  await churn.assertRemembered(follower.orders, 100)
})

test('a role that ends during the load leaves no part of a book to the next', async (t) => {
  const { follower, churn } = await setUp(t)
  const { store, host, orders } = follower
  host.attach(0, store, { role: 'follower', epoch: 1 })
  host.attach(0, store, { role: 'follower', epoch: 2 })
  await churn.assertOpen(orders, 'eventual')
  assert.equal(store.stats().snapshotsOpen, 0)
})

test('a load that failed is tried again', async (t) => {
  const { clock, follower, churn } = await setUp(t)
  const { store, host, errors, orders } = follower
  store.lead(2)
  const failure = new Error('the load failed')
  t.mock.method(clock, 'turn', () => Promise.reject(failure), { times: 1 })
  host.attach(0, store, { role: 'leader', epoch: 2 })
  await assert.rejects(churn.assertOpen(orders))
  await clock.advanceAwaiting(11_000)
  await churn.assertOpen(orders)
  assert.equal(errors.splice(0)[0], failure)
})
