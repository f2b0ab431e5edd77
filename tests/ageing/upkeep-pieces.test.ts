/** Upkeep works in small pieces, and still ends. Each reading of the clock takes time here, as work does on a real one. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Orders, ordersService } from '@orbitkv/orders'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { type OpenOptions, open, type Store } from 'orbitkv'

class SlowClock extends SimulatedClock {
  #workedMs = 0

  override monotonic(): number {
    this.#workedMs += 0.3
    return super.monotonic() + this.#workedMs
  }
}

async function openSlow(t: TestContext, options: OpenOptions = {}) {
  const clock = new SlowClock()
  const store = await open('/store', {
    zeroAheadBytes: 4096,
    reserveBytes: 0,
    segmentBytes: 2 ** 22,
    ...options,
    clock,
    disk: new SimulatedDisk(),
  })
  t.after(() => store.close())
  return { store, clock }
}

function fill(store: Store, count: number, options?: { ttl: number }): Promise<number> {
  const batch = store.batch()
  for (let index = 0; index < count; index++) batch.put(`${index}`, 'v', options)
  return batch.commit()
}

test('lsm_tree drops old versions a few at a time', async (t) => {
  const { store, clock } = await openSlow(t, { backend: 'lsm_tree', historyMs: 500 })
  await fill(store, 1000)
  await fill(store, 1000)
  const drops: number[] = []
  for (let ms = 0, left = 1000; ms < 2000 && left > 0; ms++) {
    await clock.advanceAwaiting(1)
    drops.push(left - store.stats().versionsRetained)
    left -= drops.at(-1)!
  }
  assert.deepEqual([Math.max(...drops), store.stats().versionsRetained], [32, 0])
})

test("expiry leaves its commits to users' writes, and makes them itself once those end", async (t) => {
  const { store, clock } = await openSlow(t)
  await fill(store, 1000, { ttl: 10 })
  await clock.advanceAwaiting(10)
  for (const before = store.stats().keysExpired; store.stats().keysExpired === before; await clock.advanceAwaiting(1))
    await store.put('user', 'v')
  assert.ok(store.owner.revision > store.publishedRevision)
  await clock.advanceAwaiting(900)
  assert.deepEqual([store.stats().keysExpired, store.publishedRevision], [1000, store.owner.revision])
})

/** Leaves a checkpoint of orders for the next slice of upkeep. */
async function deferCheckpoint(t: TestContext) {
  const { store, clock } = await openSlow(t)
  const host = hostStore(store, clock, assert.ifError)
  host.register(ordersService({ instruments: { X: { tick: '1', lot: '1' } } }))
  const orders = new Orders(host.router)
  const { id } = await orders.place({
    instrument: 'X',
    user: 'ann',
    clientOrderId: 'a',
    side: 'buy',
    price: '1',
    quantity: '9999',
  })
  const first = store.owner.revision
  for (let batch = 0; batch < 3; batch++)
    await orders.execute(
      Array.from(
        { length: 300 },
        (_, n) => ({ type: 'reduce', instrument: 'X', id, quantity: '1', version: 300 * batch + n + 1 }) as const,
      ),
    )
  assert.equal(store.owner.revision, first + 3)
  return { store, clock, host, first }
}

test('a slice of upkeep reports no error if the store has closed before its orders', async (t) => {
  const { store, clock, host } = await deferCheckpoint(t)
  await store.close()
  assert.doesNotThrow(() => clock.advance(60))
  host.stop()
})

test('a checkpoint of orders is written between batches, and committed', async (t) => {
  const { store, clock, host, first } = await deferCheckpoint(t)
  await clock.advanceAwaiting(200)
  assert.ok(store.owner.revision > first + 3)
  assert.equal(store.publishedRevision, store.owner.revision)
  await host.stop()
})
