/** Orders that are sent singly leave few keys once they are archived, and no reader sees a difference. */

import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { test } from 'node:test'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { Book } from '../book/book.ts'
import { follow } from '../book/replay.ts'
import { anyInstrument as instruments, memoryArchive } from '../churn-suite.ts'
import { keyspaces } from '../format/schema.ts'
import { type OrderEvent, Orders, openOrders, ordersService } from '../index.ts'
import { openStore, placement, temporaryFolder } from '../orders-suite.ts'
import { EventJoiner } from './event-joiner.ts'

const instrument = 'A'
const count = 1000

async function eventsAfter(orders: Orders, after: number): Promise<OrderEvent[]> {
  const { events, sequence } = await orders.history({ instrument, after })
  return events.length === 0 ? [] : [...events, ...(await eventsAfter(orders, sequence))]
}

for (const share of [0, 0.3]) {
  test(`small chunks are joined, with a share of ${share} of reads from disk`, async (t) => {
    const clock = new SimulatedClock()
    const store = await openStore('/data', { clock, disk: new MemoryDisk(), misses: { seed: 1, share } })
    const host = hostStore(store, clock, assert.ifError)
    t.after(() => Promise.all([host.stop(), store.close()]))
    host.register(ordersService({ instruments, archive: memoryArchive(), archiveIntervalMs: 500 }))
    const orders = new Orders(host.router)
    async function pass(): Promise<void> {
      for (let tick = 0; tick < 70; tick++) {
        await clock.advanceAwaiting(1000)
        await new Promise(setImmediate)
      }
    }
    const ids: number[] = []
    for (let index = 0; index < count; index++) {
      ids.push((await orders.place(placement(`${index}`, { instrument, data: 'x'.repeat(1 + (index % 128)) }))).id)
      if (ids.length > 5) await orders.cancel({ instrument, id: ids.shift()! })
    }
    const before = await eventsAfter(orders, 0)
    assert.equal(store.owner.count(keyspaces.events), 2 * count - 5)
    const follower = new Book(store.owner, new Map())
    await pass()
    assert.ok(store.owner.count(keyspaces.events) < 700, 'only the last checkpoint and a part of a chunk are left')
    for (const after of [0, 123, 1500]) assert.deepEqual(await eventsAfter(orders, after), before.slice(after))
    for (const _ of follow(follower));
    assert.equal(follower.revision, store.owner.revision)
    for (const book of [follower, new Book(store.owner, new Map())])
      assert.equal(book.instruments.loaded(instrument).open.size, 5)
  })
}

test('passing over large chunks costs their size, so that a batch of commands waits for few of them', async (t) => {
  const store = await openStore('/data', { disk: new MemoryDisk() })
  t.after(() => store.close())
  const orders = await openOrders(store, { instruments })
  for (let batch = 0; batch < 20; batch++) {
    const placements = Array.from({ length: 100 }, (_, index) =>
      placement(`${batch}-${index}`, { instrument, user: `u${batch}` }),
    )
    await orders.execute(placements)
  }
  await orders.close()
  const book = new Book(store.owner, new Map())
  const loaded = book.instruments.loaded(instrument)
  const joiner = new EventJoiner(book, loaded)
  Object.assign(loaded.counters, { archived: 2000, checkpointed: 2000 })
  let costBytes = 0
  for (let bytes = joiner.step(); bytes > 0; bytes = joiner.step()) costBytes += bytes
  let storedBytes = 0
  for (const { valueBytes } of store.owner.range(keyspaces.events, {})) storedBytes += valueBytes
  assert.ok(costBytes > storedBytes / 2, `${costBytes} for ${storedBytes} bytes`)
})

test('the golden store of version 5 has every event of its joined chunks, and its purged name', async (t) => {
  const path = temporaryFolder(t)
  cpSync(new URL('../../../../fixtures/orders-v5/store', import.meta.url), path, { recursive: true })
  const store = await openStore(path, {})
  assert.equal(store.owner.count(keyspaces.events), 403)
  const orders = await openOrders(store, { instruments, archive: memoryArchive() })
  assert.deepEqual(
    (await eventsAfter(orders, 0)).map(({ sequence, type }) => [sequence, type]),
    Array.from({ length: 1201 }, (_, index) => [index + 1, index % 2 === 0 ? 'placed' : 'cancelled']),
  )
  await assert.rejects(orders.place(placement('0', { instrument: 'PURGED' })), { code: 'orders.unknown_instrument' })
  await orders.close()
  await store.close()
})
