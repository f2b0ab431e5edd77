/** Books with a long history: old orders are still found, and costs depend only on the number of open orders. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { copyValue } from '@orbitkv/engine'
import { MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { Store } from '@orbitkv/store'
import { Churn, anyInstrument as instruments, memoryArchive } from './churn-suite.ts'
import { openOrders } from './index.ts'
import { Embedded, openStore, placement } from './orders-suite.ts'

const outboxKeyspace = 388
const eventsKeyspace = 390
const indexKeyspace = 392

/** Counts the values that `run` reads from the store, in keyspace `only` if it is given. */
async function valuesRead({ owner }: Store, run: () => Promise<unknown>, only?: number): Promise<number> {
  const { get, range } = owner
  let count = 0
  owner.get = (...args) => {
    if ((only ?? args[0]) === args[0]) count++
    return get.apply(owner, args)
  }
  owner.range = function* (...args) {
    for (const record of range.apply(owner, args)) {
      if ((only ?? args[0]) === args[0]) count++
      yield record
    }
  }
  await run()
  Object.assign(owner, { get, range })
  return count
}

for (const seed of seedsFor('aged orders', { kept: [], fresh: 1 })) {
  test(`a book reopens whole at any point of checkpointing, trimming and archiving, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const clock = new SimulatedClock()
    const store = await openStore('/data', { clock, disk: new MemoryDisk() })
    t.after(() => store.close())
    const options = { instruments, clock, archive: memoryArchive(), archiveIntervalMs: 3000, eventsKept: 1 }
    let orders = await openOrders(store, options)
    const churn = new Churn(seed, ['A', 'B'])
    for (let round = 0; round < 160; round++) {
      // The book grows, and then shrinks to nothing.
      await churn.step(orders, round < 120 ? random.below(120) : 0, random.below(100))
      if (random.chance(10)) await clock.advanceAwaiting(random.below(2000))
      if (!random.chance(12)) continue
      await orders.close()
      orders = await openOrders(store, options)
      await churn.assertOpen(orders)
      await churn.assertRemembered(orders, 40)
    }
    await assert.rejects(orders.history({ instrument: 'A', after: 0 }), { code: 'orders.events_trimmed' })
    await orders.close()
  })
}

test('look-ups and recovery do not read more as orders finish and are archived', async (t) => {
  // Clock ticks trigger background writes, so with a real clock the checkpoint's age would depend on the machine's
  // speed.
  const clock = new SimulatedClock()
  const options = { instruments, clock, archive: memoryArchive(), archiveIntervalMs: 3_600_000 }
  const embedded = await Embedded.open(t, options, { clock })
  const { store } = embedded
  const churn = new Churn(1, ['A'])
  const chunksReadMax = 45
  await churn.step(embedded.orders, 1000, 0)
  for (const rounds of [20, 200]) {
    for (let round = 0; round < rounds; round++) {
      await churn.step(embedded.orders, 100, 100)
      if (round % 4 === 0) await embedded.orders.archiveNow()
    }
    const { orders } = embedded
    const ids = { archived: churn.all.find(({ ack }) => ack.state !== 'open')!.ack.id, missing: 1001, future: 1e9 }
    for (const [kind, id] of Object.entries(ids)) {
      const lookUp = async () =>
        assert.equal((await orders.get({ instrument: 'A', id })) !== undefined, kind === 'archived')
      // The look-up reads one block of each sorted run of the index, and the chunk with the archived order's stub.
      assert.ok((await valuesRead(store, lookUp)) <= 5, kind)
    }
    await orders.close()
    const reopen = async () => {
      embedded.orders = await openOrders(store, options)
    }
    // Each chunk has 300 events. Recovery reads at most about five events per open order, and reads each twice.
    assert.ok((await valuesRead(store, reopen, eventsKeyspace)) <= chunksReadMax)
    await churn.assertOpen(embedded.orders)
  }
  assert.ok(store.owner.count(eventsKeyspace) > 4 * chunksReadMax, 'the history is far longer than what a start reads')
  const keys = [388, 389, 391, 392].reduce((sum, keyspace) => sum + store.owner.count(keyspace), 0)
  assert.ok(keys < churn.all.length / 50, `${keys} keys`)
})

test('finished orders outlive their trimmed history, and are archived from the outbox and the history alike', async (t) => {
  const clock = new SimulatedClock()
  const options = { instruments, clock, eventsKept: 2000, archiveIntervalMs: 3_600_000, onError: assert.ifError }
  const embedded = await Embedded.open(t, options, { clock })
  const churn = new Churn(1, ['A'])
  // Chunks without a finished order lie between those with many.
  for (let round = 0; round < 60; round++) await churn.step(embedded.orders, 50, round % 3 === 2 ? 140 : 0)
  await assert.rejects(embedded.orders.history({ instrument: 'A', after: 0 }), { code: 'orders.events_trimmed' })
  assert.ok(embedded.store.owner.count(outboxKeyspace) > 0)
  await churn.assertRemembered(embedded.orders, 200)

  const archive = memoryArchive()
  const store: typeof archive.store = async (batches, signal) => {
    await archive.store(batches, signal)
    // Trims the batch's chunks while the batch is being archived.
    if (archive.batches.size === 1) for (let round = 0; round < 30; round++) await churn.step(embedded.orders, 100, 50)
  }
  await embedded.reopen({ ...options, archive: { ...archive, store } })
  await churn.assertRemembered(embedded.orders, 200)
  await churn.step(embedded.orders, 50, 0)
  await embedded.orders.archiveNow()
  await embedded.orders.archiveNow()
  const archived = [...archive.batches.values()].flatMap((orders) => orders.map(({ id }) => id))
  const finished = churn.all.filter(({ ack }) => ack.state !== 'open').map(({ ack }) => ack.id)
  assert.deepEqual(archived.sort(), finished.sort())
  assert.equal(embedded.store.owner.count(outboxKeyspace), 0)
  await churn.assertRemembered(embedded.orders, 200)
})

test('a long history with few finished orders is not searched at a start, and gives the archive no empty batch', async (t) => {
  const clock = new SimulatedClock()
  const archive = memoryArchive()
  const options = { instruments, clock, archive, archiveIntervalMs: 3_600_000 }
  const embedded = await Embedded.open(t, options, { clock })
  await embedded.orders.execute([placement('a'), placement('b'), { type: 'cancel', instrument: 'BTC', id: 1 }])
  const amendments = Array(1000).fill({ type: 'amend', instrument: 'BTC', id: 2, price: '7' })
  for (let round = 0; round < 20; round++) await embedded.orders.execute(amendments)
  await clock.advanceAwaiting(25_000)
  await embedded.orders.close()
  const reopen = async () => {
    embedded.orders = await openOrders(embedded.store, options)
  }
  assert.equal(await valuesRead(embedded.store, reopen, eventsKeyspace), 0)
  assert.equal((await embedded.orders.place(placement('a'))).duplicate, true)
  await embedded.orders.cancel({ instrument: 'BTC', id: 2 })
  await embedded.orders.archiveNow()
  assert.deepEqual(
    Array.from(archive.batches.values(), (orders) => orders.map(({ id }) => id)),
    [[1], [2]],
  )
})

test('client order ids stay unique through merges of the index that restarts interrupt, and a start reads none of them', async (t) => {
  const clock = new SimulatedClock()
  const options = {
    instruments,
    archive: { store: async () => {}, find: async () => undefined, close() {} },
    archiveIntervalMs: 3_600_000,
    clock,
  }
  const embedded = await Embedded.open(t, options, { clock })
  const batchOf = (round: number) => Array.from({ length: 5000 }, (_, i) => placement(`${round}-${i}`))
  const manifest = () =>
    JSON.parse(
      Buffer.from(Array.from(embedded.store.owner.range(indexKeyspace, { limit: 1 }), copyValue)[0]).toString(),
    )
  const restart = async () => {
    await embedded.orders.close()
    embedded.orders = await openOrders(embedded.store, options)
  }
  let interrupted = 0
  for (let round = 0; round < 20; round++) {
    const results = await embedded.orders.execute(batchOf(round))
    assert.ok(results.every((result) => result.error === undefined && !result.duplicate))
    await embedded.orders.cancelAll({ instrument: 'BTC' })
    if (round !== 3 && round !== 7) continue
    // The fourth run starts a merge, which writes two blocks and stops.
    const { owner } = embedded.store
    const write = owner.write.bind(owner)
    let stepsLeft = 2
    const stop = t.mock.method(owner, 'write', (changes: Parameters<typeof write>[0]) => {
      if (manifest().unfinished.length > 0 && stepsLeft-- <= 0) throw new Error('the process has stopped')
      write(changes)
    })
    await embedded.orders.cancelAll({ instrument: 'BTC' }).catch(() => interrupted++)
    stop.mock.restore()
    await restart()
  }
  await embedded.orders.archiveNow()
  await embedded.orders.cancelAll({ instrument: 'BTC' })
  const { runs, unfinished } = manifest()
  assert.deepEqual([interrupted, unfinished], [2, []])
  assert.ok(runs.length <= 6, `${runs.length} runs`)
  const keys = runs.reduce(
    (sum: number, { entries, lines }: Record<string, number>) =>
      sum + Math.ceil(entries / 2048) + Math.ceil(lines / 1024),
    1,
  )
  assert.equal(embedded.store.owner.count(indexKeyspace), keys)

  assert.ok((await valuesRead(embedded.store, restart)) < 20)
  const fresh = await valuesRead(embedded.store, () => embedded.orders.execute(batchOf(20)))
  assert.ok(fresh < 300, `${fresh} values for 5,000 new ids`)
  const repeats = Array.from({ length: 2000 }, (_, i) => placement(`${i % 20}-${(i * 7) % 5000}`))
  assert.ok((await embedded.orders.execute(repeats)).every((result) => result.error === undefined && result.duplicate))
})

test('client order ids with the same hash are different orders', async (t) => {
  const { orders } = await Embedded.open(t, { instruments })
  const random = new Random(1)
  // Among 200,000 hashes of 32 bits, about five pairs are equal.
  for (let round = 0; round < 20; round++) {
    const results = await orders.execute(
      Array.from({ length: 10_000 }, (_, i) => placement(`${random.uint32()}-${round}-${i}`)),
    )
    assert.ok(results.every((result) => result.error === undefined && !result.duplicate))
    if (round === 10) await orders.cancelAll({ user: 'ann' })
  }
})
