/** On a real disk whose pages have been evicted, the asynchronous calls of a store make its thread read nothing. */

import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { KiB, Random } from '@orbitkv/base'
import { Segment } from '@orbitkv/log'
import { realDisk, threadDiskReads } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { jsonOf, open, type Store, utf8 } from './index.ts'

const keys = 3000
/** The thread may also fault on the pages of Node's own program. Each kind of call needs at least ten pages of the store. */
const strayFaultsMax = 3
/** The keys share a long prefix, so that the ordered index must compare some of them in their files. */
const keyOf = (number: number): string => `user:${'0'.repeat(20)}:${(number * 7919) % keys}:profile`
const numbersFrom = (first: number, count: number): number[] => Array.from({ length: count }, (_, i) => first + 13 * i)
const usersOf = (store: Store) =>
  store.keyspace('users', {
    key: utf8,
    value: jsonOf<string>(),
    indexes: { byStart: { by: (text: string) => text.slice(0, 8) } },
  })

async function fill(store: Store): Promise<{ revision: number; lease: number }> {
  const random = new Random(1)
  const users = usersOf(store)
  const lease = await store.leases.grant(3_600_000)
  for (let from = 0; from < keys; from += 50) {
    const batch = store.batch()
    for (let number = from; number < from + 50; number++) {
      batch.put(keyOf(number), random.bytes(1000), number % 100 === 99 ? { lease } : {})
      if (number % 10 === 0) users.batch(batch).put(`user ${number}`, String(number).padEnd(500))
    }
    await batch.commit()
    if (from === keys / 2) await store.compact()
  }
  const revision = store.publishedRevision
  for (const number of numbersFrom(0, 200))
    await (number % 2 ? store.put(keyOf(number), 'new') : store.delete(keyOf(number)))
  // Later writes push those above out of the newest segment, which stays in memory.
  for (let i = 0; i < 10; i++) await store.put('filler', random.bytes(60 * KiB))
  return { revision, lease }
}

/** Makes ten calls in turn, with numbers whose keys are on different pages. */
async function tenTimes(call: (number: number) => Promise<unknown>): Promise<void> {
  for (const number of numbersFrom(0, 10)) await call(number)
}

async function take(items: AsyncIterable<unknown>, count: number): Promise<void> {
  let left = count
  for await (const _ of items) if (--left === 0) return
  assert.fail(`${left} items are missing`)
}

test('asynchronous calls on cold data read nothing from disk on the event loop', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'orbit-cold-'))
  const mapFile = t.mock.method(Segment.prototype, 'mapFile')
  const settings = { segmentBytes: 256 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }
  const writes = { durability: 'none', deferUnsyncedWrites: true } as const
  // The clock stands still, so that no background work reads the disk.
  const store = await open(path, { ...settings, ...writes, backend: 'mmap', clock: new SimulatedClock() })
  t.after(() => store.close().then(() => rmSync(path, { recursive: true })))
  const { revision, lease } = await fill(store)
  const users = usersOf(store)
  const snapshot = store.snapshot({ revision })

  async function evict(): Promise<void> {
    await store.flush()
    for (const { this: segment } of mapFile.mock.calls as { this: Segment }[]) {
      if (segment.mapping !== undefined && segment.bytes.length > 0) segment.mapping.advise('page-out')
    }
    for (const entry of readdirSync(path, { recursive: true, withFileTypes: true }).filter((one) => one.isFile())) {
      if (entry.name === 'lock') continue
      const file = realDisk().open(join(entry.parentPath, entry.name), 'read')
      await file.dropCached(0, file.size())
      file.close()
    }
  }

  async function faultsOf(run: () => unknown): Promise<number> {
    await evict()
    const before = threadDiskReads().faults
    await run()
    return threadDiskReads().faults - before
  }

  if ((await faultsOf(() => store.getMany(numbersFrom(1, 100).map(keyOf)))) < 50) {
    return t.skip('this system does not evict pages on request, or does not count the faults of a thread')
  }
  // The store fitted in memory until now, and takes up to 64 reads to notice the faults.
  await store.getManyAsync(numbersFrom(1, 100).map(keyOf))
  const calls: Record<string, () => Promise<unknown>> = {
    getAsync: () => tenTimes((i) => store.getAsync(keyOf(1 + i))),
    getManyAsync: () => store.getManyAsync(numbersFrom(2, 200).map(keyOf)),
    rangeAsync: () => take(store.rangeAsync({ gte: keyOf(3) }), 500),
    'rangeAsync in reverse': () => take(store.rangeAsync({ reverse: true }), 500),
    'getManyAsync at an old revision': () => snapshot.getManyAsync(numbersFrom(0, 200).map(keyOf)),
    'rangeAsync at an old revision': () => take(snapshot.rangeAsync({ limit: 500 }), 500),
    'a range of an index': () => take(users.index('byStart').rangeAsync(), 50),
    watch: () => take(store.watch({ from: revision - 20, previous: true }), 1100),
    'a watch that matches little': () => take(store.watch({ from: revision - 20, prefix: 'filler' }), 1),
    put: () => Promise.all(numbersFrom(4, 100).map((number) => store.put(keyOf(number), 'x', { ttl: 1e9 }))),
    'put if absent': () =>
      tenTimes((i) => assert.rejects(store.put(keyOf(5 + i), 'x', { ifAbsent: true }), { code: 'store.conflict' })),
    delete: () => Promise.all(numbersFrom(6, 100).map((number) => store.delete(keyOf(number)))),
    batch: () =>
      numbersFrom(7, 100)
        .reduce((batch, number) => batch.put(keyOf(number), 'x'), store.batch())
        .commit(),
    'put with an index': () => tenTimes((i) => users.put(`user ${10 * i}`, 'changed')),
    'merge after getAsync': () =>
      tenTimes(async (i) => {
        await users.getAsync(`user ${10 * i + 50}`)
        await users.merge(`user ${10 * i + 50}`, (text) => `merged ${text}`)
      }),
    transact: () =>
      tenTimes((i) => store.transact(async (tx) => tx.put(keyOf(8 + i), (await tx.getAsync(keyOf(1009 + i))) ?? ''))),
    'revoke of a lease': () => store.leases.revoke(lease),
  }
  const faults: Record<string, number> = {}
  for (const [name, call] of Object.entries(calls)) faults[name] = await faultsOf(call)
  assert.deepEqual(
    Object.entries(faults).filter(([, count]) => count > strayFaultsMax),
    [],
  )
})
