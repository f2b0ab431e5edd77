/**
 * Loading changes no result. The same calls, most of them not awaited, go to a store in memory and to one whose pages are
 * evicted and whose reads miss at random. Every call must have the same outcome, and so must the stores' histories.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import { deleteRangeChange } from '@orbitkv/engine'
import { injectMisses } from '@orbitkv/engine/suite'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type Durability, jsonOf, open, type Store, utf8, type WatchOptions } from './index.ts'
import { entriesOf, smallSegments } from './store-suite.ts'

const steps = 400

async function changesOf(store: Store, options: WatchOptions): Promise<unknown[]> {
  const events: unknown[] = []
  for await (const { kind, key, revision, previous } of store.watch({ ...options, from: 1, previous: true } as const)) {
    events.push([kind, decodeText(key), revision, previous?.revision, previous?.value.length])
    if (decodeText(key) === 'k9-end') break
  }
  return events
}

async function history(seed: number, isCold: boolean): Promise<{ outcomes: unknown[]; misses: number }> {
  const disk = new SimulatedDisk()
  const settings = { ...smallSegments, imageBytesMax: 0, durability: 'none', deferUnsyncedWrites: true } as const
  const store = await open('/store', { ...settings, disk, clock: new SimulatedClock() })
  const injected = injectMisses(store, { seed, share: isCold ? 0.2 : 0 })
  disk.readsAreResident = !isCold
  const indexes = { byValue: { by: (value: number) => value, unique: true } }
  const numbers = store.keyspace('numbers', { key: utf8, value: jsonOf<number>(), indexes })
  const random = new Random(seed)
  // Callers may reuse their buffers as soon as a call returns.
  const [key, value] = [Buffer.alloc(3), Buffer.alloc(400)]
  const someKey = (): Buffer => key.fill(`k${random.between(10, 99)}`)
  const someValue = (): Buffer => value.fill(random.between(65, 90))
  const someName = (): string => `n${random.below(20)}`
  const calls: (() => Promise<unknown>)[] = [
    () => store.put(someKey(), someValue()),
    () => store.put(someKey(), someValue(), { ttl: 1e9 }),
    () => store.put(someKey(), someValue(), { ifAbsent: true }),
    () => store.put(someKey(), someValue(), { lease: 404 }),
    () => store.delete(someKey()),
    () =>
      store
        .batch()
        .put(someKey(), someValue())
        .delete(`k${random.between(10, 99)}`)
        .commit(),
    () => numbers.put(someName(), random.below(30)),
    () => numbers.delete(someName()),
    () => numbers.increment(someName()),
  ]
  const barriers: (() => Promise<unknown>)[] = [
    () => numbers.merge(someName(), (number = 0) => number + value[0]),
    () => store.transact((tx) => tx.put(someKey(), tx.get(someKey()) ?? 'absent')),
    () => store.flush().then(() => entriesOf(store).length > 0),
    async () => store.owner.get(0, someKey(), 0, key.length)?.revision,
  ]
  const pending: Promise<unknown>[] = []
  await store.put('first', '1')
  for (let step = 0; step < steps; step++) {
    pending.push(
      random
        .pick(random.chance(25) ? barriers : calls)()
        .catch((error) => error.code ?? error),
    )
    if (random.chance(10)) disk.loadedPages.clear()
    if (random.chance(20)) await Promise.all(pending)
  }
  await store.put('k9-end', '1')
  const outcomes = await Promise.all(pending)
  disk.loadedPages.clear()
  for await (const entry of store.rangeAsync()) outcomes.push(entry)
  for await (const entry of numbers.index('byValue').rangeAsync()) outcomes.push(entry)
  outcomes.push(await changesOf(store, {}), await changesOf(store, { prefix: 'k9-' }))
  // Closing waits for the writes that were called before it.
  const last = store.put('k50', 'last')
  await store.close()
  return { outcomes: [...outcomes, await last], misses: injected.count }
}

for (const seed of seedsFor('store-loads', { kept: [], fresh: 4 })) {
  test(`a store that misses at random behaves like one in memory, seed ${seed}`, async () => {
    const [warm, cold] = [await history(seed, false), await history(seed, true)]
    assert.deepEqual(cold.outcomes, warm.outcomes)
    assert.ok(cold.misses > steps / 10, `${cold.misses} misses`)
  })
}

async function coldStore(t: TestContext, durability: Durability): Promise<Store> {
  const store = await open('/store', { disk: new SimulatedDisk(), clock: new SimulatedClock(), durability })
  t.after(() => store.close())
  await store.put('key', 'old')
  injectMisses(store, { seed: 1, share: 1 })
  return store
}

test('a cold write that needs no sync is visible after one microtask, although it is not awaited', async (t) => {
  const store = await coldStore(t, 'none')
  const numbers = store.keyspace('numbers', { key: utf8, value: jsonOf<number>() })
  await store.flush()
  void store.put('key', 'new')
  void store.batch().put('other', 'new').commit()
  void store.delete('other')
  void numbers.merge('count', (count = 0) => count + 1)
  assert.equal(decodeText(store.get('key')!), 'old')
  await null
  assert.deepEqual([decodeText(store.get('key')!), store.has('other'), numbers.get('count')], ['new', false, 1])
})

test('a compaction, a backup and a lease come after the cold writes that were called before them', async (t) => {
  const store = await coldStore(t, 'always')
  const calls = [
    () => store.compact(),
    () => store.compactTo(store.publishedRevision),
    () => store.holdFiles().then((hold) => hold.release()),
    () => store.leases.grant(1000),
  ]
  for (const call of calls) {
    const { publishedRevision } = store
    const written = store.put('key', 'new')
    assert.equal(store.stats().writesWaiting, 0, 'the write waits for the disk')
    const called = call()
    assert.ok(store.stats().writesWaiting > 0, String(call))
    assert.equal(await written, publishedRevision + 1)
    await called
  }
})

test('a watch reports each key of a large range delete once, however often it misses', async () => {
  const store = await open('/store', { disk: new SimulatedDisk(), clock: new SimulatedClock(), durability: 'none' })
  const keys = Array.from({ length: 3000 }, (_, i) => `k${String(i).padStart(4, '0')}`)
  const revision = await keys.reduce((batch, key) => batch.put(key, 'value'), store.batch()).commit()
  store.owner.write([deleteRangeChange(0, Buffer.from('k'))])
  await store.flush()
  const injected = injectMisses(store, { seed: 1, share: 0.02 })
  const deleted: string[] = []
  for await (const { key, last } of store.watch({ from: revision + 1 })) {
    deleted.push(decodeText(key))
    if (last) break
  }
  assert.deepEqual(deleted, keys)
  assert.ok(injected.count > 3, `${injected.count} misses`)
  await store.close()
})
