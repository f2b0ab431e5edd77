/**
 * OrbitKV as an abstract-level database. Each OrbitLevel opens one embedded store and uses its default keyspace.
 *
 * Every operation reads its key and value arguments before it returns. Iterators and explicit snapshots use snapshots
 * of the store, so they never see later writes.
 */

import { hasCode } from '@orbitkv/base'
import { keyAfter } from '@orbitkv/bytes'
import { deleteRangeChange } from '@orbitkv/engine'
import { type AbstractDatabaseOptions, AbstractLevel } from 'abstract-level'
import {
  type Bytes,
  type Durability,
  type OpenOptions,
  open,
  openConfig,
  type RangeOptions,
  type Reader,
  type Store,
} from 'orbitkv'
import { OrbitChainedBatch } from './chained-batch.ts'
import { levelErrors } from './errors.ts'
import { type Format, fromBytes, toBytes } from './formats.ts'
import { boundsOf, type IteratorOptions, OrbitIterator } from './iterator.ts'
import { OrbitSnapshot } from './snapshot.ts'

/** The keyspace of raw keys, as in the `orbitkv` package. */
const defaultKeyspace = 0
/** Keys per batch when `clear` cannot use a range delete. */
const clearKeysPerBatch = 1000
/**
 * The options of `open` and of classic-level, which would be ignored. Others are left alone, because abstract-level passes
 * them to hooks and plug-ins.
 */
const storeOptions = [...Object.keys(openConfig.settings), 'readOnly', 'share', 'waitForLock', 'tiering']
const misplacedOptions = [
  ...storeOptions,
  ...['multithreading', 'compression', 'cacheSize', 'writeBufferSize'],
  ...['blockSize', 'maxOpenFiles', 'blockRestartInterval', 'maxFileSize'],
]

function refuseMisplaced(options: object | undefined): void {
  const misplaced = misplacedOptions.find((name) => Object(options)[name] !== undefined)
  if (misplaced === undefined) return
  const remedy = storeOptions.includes(misplaced) ? "the options of its store belong in 'store'" : 'leave it out'
  throw new TypeError(`OrbitLevel has no option '${misplaced}'; ${remedy}`)
}

export interface OrbitLevelOptions<Key = string, Value = string> extends AbstractDatabaseOptions<Key, Value> {
  /** Options for the underlying store, as for `open` in the `orbitkv` package. */
  readonly store?: Omit<OpenOptions, 'createIfMissing'>
}

/** Options of put, del, batch and clear. */
export interface OrbitWriteOptions {
  /** As in classic-level: true waits for an fdatasync, false only for the write. Default: the store's durability. */
  readonly sync?: boolean
}

interface OpeningOptions {
  readonly createIfMissing: boolean
  readonly errorIfExists: boolean
  readonly store?: Omit<OpenOptions, 'createIfMissing'>
}

interface ReadOptions {
  readonly valueEncoding: Format
  readonly snapshot?: OrbitSnapshot
}

type Operation = { readonly key: Bytes } & ({ readonly type: 'put'; readonly value: Bytes } | { readonly type: 'del' })

interface ClearOptions extends RangeOptions, OrbitWriteOptions {
  readonly snapshot?: OrbitSnapshot
}

export class OrbitLevel<Key = string, Value = string> extends AbstractLevel<Bytes, Key, Value> {
  readonly location: string
  #store: Store | undefined

  /** Creates a database in the directory `location`. It opens by itself, and has the methods of `abstract-level`. */
  constructor(location: string, options?: OrbitLevelOptions<Key, Value>) {
    if (typeof location !== 'string' || location === '') {
      throw new TypeError("The first argument 'location' must be a non-empty string")
    }
    refuseMisplaced(options)
    const manifest = {
      encodings: { buffer: true, utf8: true, view: true },
      seek: true,
      has: true,
      getSync: true,
      createIfMissing: true,
      errorIfExists: true,
      explicitSnapshots: true,
      implicitSnapshots: true,
      permanence: options?.store?.backend !== 'memory',
      streams: true,
    }
    super(manifest, options)
    this.location = location
  }

  /** The underlying store, for features that Level lacks, such as `stats`, `verify` and `compact`. */
  get store(): Store {
    if (this.#store === undefined) throw levelErrors.not_open({ location: this.location })
    return this.#store
  }

  async _open(options: OpeningOptions): Promise<void> {
    refuseMisplaced(options)
    const { createIfMissing, errorIfExists, store = {} } = options
    if (errorIfExists && (await this.#exists(store))) throw levelErrors.exists({ location: this.location })
    this.#store = await open(this.location, { ...store, createIfMissing })
  }

  /**
   * Checks whether a store exists by trying to open it. Nothing else can distinguish a store from an unrelated
   * directory, or from a store that is damaged or in use.
   */
  async #exists(store: Omit<OpenOptions, 'createIfMissing'>): Promise<boolean> {
    try {
      const found = await open(this.location, { ...store, createIfMissing: false })
      await found.close()
      return true
    } catch (error) {
      if (hasCode(error, 'disk.not_found')) return false
      throw error
    }
  }

  async _close(): Promise<void> {
    const store = this.#store
    this.#store = undefined
    await store?.close()
  }

  // ---- reading

  async _get(key: Bytes, options: ReadOptions): Promise<unknown> {
    const value = await this.#reader(options).getAsync(key)
    return value && fromBytes(value, options.valueEncoding)
  }

  _getSync(key: Bytes, options: ReadOptions): unknown {
    const value = this.#reader(options).get(key)
    return value && fromBytes(value, options.valueEncoding)
  }

  async _getMany(keys: readonly Bytes[], options: ReadOptions): Promise<unknown[]> {
    const values = await this.#reader(options).getManyAsync(keys)
    return values.map((value) => value && fromBytes(value, options.valueEncoding))
  }

  _has(key: Bytes, options: ReadOptions): Promise<boolean> {
    return this.#reader(options).hasAsync(key)
  }

  async _hasMany(keys: readonly Bytes[], options: ReadOptions): Promise<boolean[]> {
    const values = await this.#reader(options).getManyAsync(keys)
    return values.map((value) => value !== undefined)
  }

  _iterator(options: IteratorOptions): OrbitIterator<Key, Value> {
    return new OrbitIterator(this, options)
  }

  _snapshot(options: object): OrbitSnapshot {
    return new OrbitSnapshot(this.store.snapshot(), options)
  }

  #reader({ snapshot }: { readonly snapshot?: OrbitSnapshot }): Reader {
    return snapshot?.reader ?? this.store
  }

  // ---- writing

  async _put(key: Bytes, value: Bytes, options: OrbitWriteOptions): Promise<void> {
    await this.store.put(key, value, durabilityOf(options))
  }

  async _del(key: Bytes, options: OrbitWriteOptions): Promise<void> {
    await this.store.delete(key, durabilityOf(options))
  }

  async _batch(operations: readonly Operation[], options: OrbitWriteOptions): Promise<void> {
    const batch = this.store.batch()
    for (const operation of operations) {
      if (operation.type === 'put') batch.put(operation.key, operation.value)
      else batch.delete(operation.key)
    }
    await batch.commit(durabilityOf(options))
  }

  _chainedBatch(): OrbitChainedBatch<this, Key, Value, OrbitWriteOptions> {
    return new OrbitChainedBatch(this, () => this.store.batch(), durabilityOf)
  }

  async _clear(options: ClearOptions): Promise<void> {
    const { limit = -1, snapshot } = options
    if (limit < 0 && snapshot === undefined) await this.#clearRange(options)
    else await this.#clearKeys(options)
  }

  /** Clears the range with a single range delete. */
  #clearRange(options: ClearOptions): Promise<void> {
    const { gt, gte, lt, lte } = boundsOf(options)
    const first = gt === undefined ? toBytes(gte ?? '') : keyAfter(toBytes(gt))
    const end = lte === undefined ? (lt === undefined ? undefined : toBytes(lt)) : keyAfter(toBytes(lte))
    const { owner, mayHoldCollections } = this.store
    return new Promise((resolve, reject) => {
      owner.beginTurn()
      if (mayHoldCollections) this.#assertNoCollections(first, end)
      // A range delete treats an empty end as unbounded, but no key sorts before the empty key, so skip the write.
      if (end === undefined || end.length > 0) owner.write([deleteRangeChange(defaultKeyspace, first, end)])
      owner.settle((error) => (error === undefined ? resolve() : reject(error)), durabilityOf(options).durability)
    })
  }

  /** Throws if the range holds a Redis collection. A range delete would remove its key and orphan its elements. */
  #assertNoCollections(gte: Uint8Array, end: Uint8Array | undefined): void {
    const range = end === undefined ? { gte } : { gte, lt: end }
    for (const { tag, bytes, keyStart, keyBytes } of this.store.owner.range(defaultKeyspace, range)) {
      if (tag === 0) continue
      const key = JSON.stringify(Buffer.from(bytes.subarray(keyStart, keyStart + keyBytes)).toString())
      throw levelErrors.collections({ key })
    }
  }

  async #clearKeys(options: ClearOptions): Promise<void> {
    const { limit = -1, reverse = false } = options
    const range = { ...boundsOf(options), reverse, ...(limit < 0 ? {} : { limit }) }
    let batch = this.store.batch()
    for (const { key } of this.#reader(options).range(range)) {
      batch.delete(key)
      if (batch.size < clearKeysPerBatch) continue
      await batch.commit(durabilityOf(options))
      batch = this.store.batch()
    }
    await batch.commit(durabilityOf(options))
  }
}

function durabilityOf({ sync }: { readonly sync?: boolean | undefined }): { readonly durability?: Durability } {
  if (sync === undefined) return {}
  return { durability: sync ? 'always' : 'none' }
}
