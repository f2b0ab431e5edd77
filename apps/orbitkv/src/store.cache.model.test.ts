/**
 * Cache mode under random histories: writes, reads, leases, expiry, transactions, snapshots, restarts and power cuts.
 *
 * The checks: the size limit holds; every missing key was deleted, expired or evicted, as the watch reports, and an eviction
 * removes its newest value; leased keys are never evicted, nor keys without an expiry under `expiring`; the cache's counts
 * match the store; snapshots keep their data; and all of this survives a power cut.
 */

import assert from 'node:assert/strict'
import { describe } from 'node:test'
import { hasCode, Random, seedsFor } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import { injectMisses } from '@orbitkv/engine/suite'
import { type CacheKeys, type CachePolicy, cachedBytes, type Snapshot, type Watcher } from './index.ts'
import { entriesOf, type Setup, storeTest, turn } from './store-suite.ts'

const cacheBytesMax = 40 * cachedBytes(4, 60)
const names = Array.from({ length: 120 }, (_, i) => `k${i}`)

interface Written {
  readonly value: string
  readonly lease: number
  readonly expires: boolean
}

class History {
  readonly #setup: Setup
  readonly #random: Random
  readonly #keys: CacheKeys
  /** The keys that were written and are not known to be removed. */
  readonly #written = new Map<string, Written>()
  /** The state according to the watch's events so far. */
  readonly #shown = new Map<string, string>()
  readonly #snapshots: { snapshot: Snapshot; entries: [string, string][] }[] = []
  #watcher: Watcher | undefined
  #lease: number | undefined
  #writes = 0
  evictions = 0

  constructor(setup: Setup, random: Random, keys: CacheKeys) {
    this.#setup = setup
    this.#random = random
    this.#keys = keys
    this.#watch(1)
  }

  get #store() {
    return this.#setup.store
  }

  #watch(from: number): void {
    this.#watcher = this.#store.watcher(0, { from, previous: true, bufferBytes: 1e9 }, () => {})
  }

  // ---- operations

  async step(): Promise<void> {
    const random = this.#random
    const dice = random.below(100)
    if (dice < 50) await this.#write(random.pick([1, 1, 1, 5, 30]))
    else if (dice < 75) for (let i = 0; i < 20; i++) this.#store.get(random.pick(names))
    else if (dice < 80) await this.#transact()
    else if (dice < 85) this.#pin()
    else if (dice < 90) await this.#setup.clock.advanceAwaiting(random.pick([1, 100, 3000]))
    else if (dice < 93) await this.#restart()
    else if (dice < 96) await this.#cut()
    else if (dice < 98) await this.#replaceLease()
    else await this.#store.compact()
    await this.check()
  }

  async #write(changes: number): Promise<void> {
    const { made, done } = this.#begin(changes)
    if (await this.#isTaken(done)) this.#recordWrite(made)
  }

  /** Starts committing a random batch. Returns the new state of each key that it changes, and the commit's promise. */
  #begin(changes: number): { made: Map<string, Written | undefined>; done: Promise<unknown> } {
    const random = this.#random
    const batch = this.#store.batch()
    const made = new Map<string, Written | undefined>()
    for (let i = 0; i < changes; i++) {
      const key = random.pick(names)
      if (random.chance(12)) {
        batch.delete(key)
        made.set(key, undefined)
        continue
      }
      const value = `${this.#writes++} `.padEnd(random.chance(20) ? random.below(3000) : random.below(60), '.')
      const lease = random.chance(15) ? (this.#lease ?? 0) : 0
      const expires = random.chance(3)
      batch.put(key, value, { ...(lease === 0 ? {} : { lease }), ...(expires ? { ttl: random.between(1, 9000) } : {}) })
      made.set(key, { value, lease, expires })
    }
    return { made, done: batch.commit() }
  }

  /** Awaits a write. Returns false if it was refused with `store.cache_full`, in which case nothing has changed. */
  async #isTaken(writing: Promise<unknown>): Promise<boolean> {
    try {
      await writing
      return true
    } catch (error) {
      assert.ok(hasCode(error, 'store.cache_full'), String(error))
      return false
    }
  }

  async #transact(): Promise<void> {
    const key = this.#random.pick(names)
    const value = `transacted ${this.#writes++}`
    const done = this.#store.transact((tx) => {
      tx.get(this.#random.pick(names))
      tx.put(key, value)
    })
    if (await this.#isTaken(done)) this.#recordWrite(new Map([[key, { value, lease: 0, expires: false }]]))
  }

  /** Applies a successful write to the model. */
  #recordWrite(made: ReadonlyMap<string, Written | undefined>): void {
    for (const [key, written] of made)
      written === undefined ? this.#written.delete(key) : this.#written.set(key, written)
  }

  #pin(): void {
    if (this.#snapshots.length === 3) (this.#snapshots.shift() as { snapshot: Snapshot }).snapshot.close()
    const snapshot = this.#store.snapshot()
    this.#snapshots.push({ snapshot, entries: entriesOf(snapshot) })
  }

  /**
   * Revokes the current lease, if any, and grants a new one. The store deletes the old lease's keys, so the model drops
   * them too.
   */
  async #replaceLease(): Promise<void> {
    const { leases } = this.#store
    if (this.#lease !== undefined) {
      await leases.revoke(this.#lease)
      for (const [key, { lease }] of this.#written) if (lease === this.#lease) this.#written.delete(key)
    }
    this.#lease = await leases.grant(1e9)
  }

  async #restart(): Promise<void> {
    this.#follow()
    const from = this.#store.stats().revision + 1
    this.#snapshots.length = 0
    await this.#setup.reopen()
    this.#watch(from)
  }

  async #cut(): Promise<void> {
    const random = this.#random
    this.#follow()
    const from = this.#store.stats().revision + 1
    this.#snapshots.length = 0
    const { made, done } = this.#begin(random.pick([1, 30]))
    const taken = this.#isTaken(done)
    for (let turns = random.below(8); turns > 0; turns--) await undefined
    this.#setup.disk.crash({ mode: random.pick(['random', 'prefix', 'drop-all', 'keep-all'] as const), random })
    const [, acknowledged] = await Promise.allSettled([this.#store.close(), taken])
    await this.#setup.open()
    const isThere = this.#store.stats().revision >= from
    assert.ok(isThere || acknowledged.status !== 'fulfilled' || !acknowledged.value, 'acknowledged writes survive')
    if (isThere) this.#recordWrite(made)
    assert.equal(this.#store.stats().details.readOnly, '', 'a power cut is not damage')
    this.#watch(from)
  }

  // ---- checks

  async check(): Promise<void> {
    for (let turns = 0; this.#store.stats().cache?.isCounted !== true; turns++) {
      assert.ok(turns < 1000, 'the existing keys are eventually counted')
      await turn()
    }
    // Evictions triggered by the initial count may not be committed yet.
    await this.#store.flush()
    this.#follow()
    const entries = entriesOf(this.#store)
    const { cache } = this.#store.stats()
    assert.ok(cache !== undefined)
    assert.equal(cache.failure, '')
    assert.ok(cache.bytes <= cacheBytesMax, `${cache.bytes} bytes of ${cacheBytesMax}`)
    assert.deepEqual(
      entries,
      [...this.#shown].sort(([a], [b]) => (a < b ? -1 : 1)),
      'the watch has reported every change',
    )
    assert.equal(cache.entries, entries.length)
    assert.equal(
      cache.bytes,
      entries.reduce((sum, [key, value]) => sum + cachedBytes(key.length, value.length), 0),
    )
    assert.deepEqual(
      entries,
      [...this.#written].map(([key, { value }]) => [key, value] as const).sort(([a], [b]) => (a < b ? -1 : 1)),
      'every missing key was deleted, expired or evicted',
    )
    for (const { snapshot, entries: pinned } of this.#snapshots) assert.deepEqual(entriesOf(snapshot), pinned)
  }

  /** Consumes the watch's events. Each must be consistent with the key's previous state. */
  #follow(): void {
    for (let event = this.#watcher?.take(); event !== undefined; event = this.#watcher?.take()) {
      if (event.kind === 'progress') continue
      const key = decodeText(event.key)
      if (event.kind === 'put') {
        this.#shown.set(key, decodeText(event.value))
        continue
      }
      const value = event.previous && decodeText(event.previous.value)
      assert.equal(value, this.#shown.get(key), `the newest value of ${key} is evicted`)
      this.#shown.delete(key)
      const written = this.#written.get(key)
      // A later write may have recreated the key, which the watch reports later.
      if (written === undefined || written.value !== value) continue
      if (event.kind === 'evict') {
        this.evictions++
        assert.equal(written.lease, 0, `${key} has a lease, and was evicted`)
        assert.ok(written.expires || this.#keys === 'all', `${key} does not expire, and was evicted`)
      }
      if (event.kind === 'expire') assert.ok(written.expires)
      if (event.kind !== 'delete') this.#written.delete(key)
    }
  }
}

const cases: readonly [CachePolicy, CacheKeys][] = [
  ['lru', 'all'],
  ['lru', 'expiring'],
  ['lfu', 'all'],
  ['ttl', 'all'],
  ['ttl', 'expiring'],
  ['w-tinylfu', 'all'],
  ['none', 'all'],
]

describe('a cache against a model', () => {
  for (const [cachePolicy, cacheKeys] of cases) {
    for (const seed of seedsFor(`store-cache-${cachePolicy}-${cacheKeys}`, { kept: [], fresh: 2 })) {
      storeTest(
        `${cachePolicy}, ${cacheKeys} keys, seed ${seed}`,
        async (setup) => {
          if (seed % 2 === 1) injectMisses(setup.store, { seed })
          const history = new History(setup, new Random(seed), cacheKeys)
          for (let step = 0; step < 250; step++) await history.step()
          assert.equal(history.evictions > 0, cachePolicy !== 'none', `${history.evictions} evictions`)
        },
        { settings: { cacheBytesMax, cachePolicy, cacheKeys } },
      )
    }
  }
})
