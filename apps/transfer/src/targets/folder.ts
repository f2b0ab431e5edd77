/**
 * A data directory opened in this process. It uses the store's low-level `owner` interface, which exposes expiry times.
 * A read-only store follows its writer, so a scan reads from a snapshot.
 */

import { assert } from '@orbitkv/base'
import { shortText } from '@orbitkv/base/text'
import { prefixEnd } from '@orbitkv/bytes'
import {
  type Change,
  ColdRecord,
  copyKey,
  copyValue,
  deleteChange,
  latest,
  putChange,
  type Range,
  type RecordView,
  unlessCorrupt,
} from '@orbitkv/engine'
import type { Store } from '@orbitkv/store'
import { countUserKeys, keyspacesOf, suppliedUpdates } from '@orbitkv/store'
import { cliErrors } from '../errors.ts'
import type { Entry } from '../formats/mapping.ts'
import {
  isHiddenKey,
  isOwnKey,
  pageBytesMax,
  pageEntriesMax,
  type ScanRange,
  type Target,
  type TargetKeyspace,
  type WriteReport,
} from './target.ts'

/** The keyspace that holds both the keys of the embedded API and those of Redis database 0. */
const defaultKeyspace = 0
/** The record tag of a plain value. Other tags mark the header record of a Redis collection. */
const plainTag = 0
const noBytes = new Uint8Array(0)

export class FolderTarget implements Target {
  readonly label: string
  readonly valueBytesMax: number
  readonly store: Store
  keysLeftOut = 0
  readonly keyspace: TargetKeyspace | undefined
  /** The snapshot that every scan reads, if `pin` has taken one. */
  #pinned: ReturnType<Store['snapshot']> | undefined

  constructor(store: Store, valueBytesMax: number, keyspace?: TargetKeyspace) {
    this.store = store
    this.label = store.path
    this.valueBytesMax = valueBytesMax
    this.keyspace = keyspace
  }

  /** A target for a typed keyspace of the same store. Closing either closes both. */
  inKeyspace(keyspace: TargetKeyspace): FolderTarget {
    const target = new FolderTarget(this.store, this.valueBytesMax, keyspace)
    target.#pinned = this.#pinned
    return target
  }

  async all(): Promise<FolderTarget[]> {
    return [this]
  }

  /** Makes all scans read the present revision, also those of later results of `inKeyspace`. */
  pin(): void {
    this.#pinned = unlessCorrupt(() => this.store.snapshot())
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.store.owner.beginTurn()
    const record = this.#find(key, this.#keyspaceToRead)
    if (record instanceof ColdRecord) await record.fetch()
    return record && copyValue(record)
  }

  async hasAny(keys: readonly Uint8Array[]): Promise<boolean> {
    this.store.owner.beginTurn()
    const keyspace = this.#keyspaceToRead
    return keys.some((key) => this.#find(key, keyspace) !== undefined)
  }

  async put(key: Uint8Array, value: Uint8Array, ttlMs?: number): Promise<number> {
    if (this.keyspace === undefined) return this.store.put(key, value, ttlMs === undefined ? {} : { ttl: ttlMs })
    const { owner } = this.store
    owner.beginTurn()
    const expiresAt = ttlMs === undefined ? 0 : owner.now() + ttlMs
    await this.#commit([putChange(this.#keyspaceToWrite, key, value, { expiresAt })])
    return owner.revision
  }

  async delete(keys: readonly Uint8Array[]): Promise<boolean[]> {
    const { owner } = this.store
    owner.beginTurn()
    const keyspace = this.#keyspaceToRead
    const seen = new Set<string>()
    const existed = keys.map((key) => {
      const name = Buffer.from(key).toString('latin1')
      const first = !seen.has(name)
      seen.add(name)
      return first && this.#find(key, keyspace) !== undefined
    })
    const changes = keys.filter((_, index) => existed[index]).map((key) => deleteChange(keyspace!, key))
    if (changes.length > 0) await this.#commit(changes)
    return existed
  }

  async *pages(range: ScanRange): AsyncGenerator<readonly Entry[]> {
    // A damaged store may not know the time of its last revision, which a snapshot needs.
    const snapshot = this.#pinned ? undefined : unlessCorrupt(() => this.store.snapshot())
    try {
      yield* this.#pagesAt((this.#pinned ?? snapshot)?.revision ?? latest, range)
    } finally {
      snapshot?.close()
    }
  }

  async *#pagesAt(at: number, range: ScanRange): AsyncGenerator<readonly Entry[]> {
    const { limit = Number.POSITIVE_INFINITY, keysOnly = false } = range
    let page: Entry[] = []
    let pageBytes = 0
    let entries = 0
    const keyspace = this.#keyspaceToRead
    if (limit === 0 || keyspace === undefined) return
    this.store.owner.beginTurn()
    const now = this.store.owner.now()
    for (const record of this.store.owner.range(keyspace, { ...engineRange(range), at })) {
      // A read at a revision expires keys by the time of that revision.
      if (record.expiresAt !== 0 && record.expiresAt <= now) continue
      const key = copyKey(record)
      if (keyspace === defaultKeyspace && isHiddenKey(key, range.prefix)) continue
      if (record.tag !== plainTag && !keysOnly) {
        this.keysLeftOut++
        continue
      }
      if (!keysOnly && record instanceof ColdRecord) await record.fetch()
      const value = keysOnly ? noBytes : copyValue(record)
      page.push({ key, value, expiresAt: record.expiresAt, revision: record.revision })
      pageBytes += key.length + value.length
      entries++
      if (entries >= limit) break
      if (page.length < pageEntriesMax && pageBytes < pageBytesMax) continue
      yield page
      page = []
      pageBytes = 0
    }
    if (page.length > 0) yield page
  }

  async count(): Promise<number> {
    const keyspace = this.#keyspaceToRead
    if (keyspace === defaultKeyspace) return countUserKeys(this.store)
    return keyspace === undefined ? 0 : this.store.owner.count(keyspace)
  }

  /** An index with a function gets no entries, so it must have been marked as not built. */
  async write(entries: readonly Entry[]): Promise<WriteReport> {
    const { owner } = this.store
    owner.beginTurn()
    const keys = new Set<string>()
    const keyspace = this.#keyspaceToWrite
    const indexes = (this.keyspace && keyspacesOf(owner).named(this.keyspace.name)?.indexes) ?? []
    const unbuilt = indexes.filter(({ hasFunctions, record }) => !hasFunctions && record.builtAt === undefined)
    const updates = unbuilt.map(({ record: { name } }) => ({ name, before: [], after: [] }))
    let replaced = 0
    const changes = entries.map(({ key, value, expiresAt }) => {
      if (keyspace !== defaultKeyspace || !isOwnKey(key)) {
        const name = (Buffer.isBuffer(key) ? key : Buffer.from(key)).toString('latin1')
        if (keys.size === keys.add(name).size || this.#find(key, keyspace) !== undefined) replaced++
      }
      const change = putChange(keyspace, key, value, { expiresAt })
      if (updates.length > 0) suppliedUpdates.set(change, updates)
      return change
    })
    await this.#commit(changes)
    return { replaced }
  }

  writeAlone(entries: readonly Entry[]): Promise<WriteReport> {
    return this.write(entries)
  }

  async stats(): Promise<Readonly<Record<string, unknown>>> {
    const stats = this.store.stats()
    return { ...stats, keysLive: countUserKeys(this.store), recordsLive: stats.keysLive }
  }

  async close(): Promise<void> {
    this.#pinned?.close()
    await this.store.close()
  }

  /** Undefined for a typed keyspace that has no key on this shard. */
  get #keyspaceToRead(): number | undefined {
    return this.keyspace === undefined ? defaultKeyspace : this.store.owner.keyspaces.find(this.keyspace.name)?.id
  }

  get #keyspaceToWrite(): number {
    const { keyspace } = this
    return keyspace === undefined
      ? defaultKeyspace
      : this.store.owner.keyspaces.create(keyspace.name, keyspace.keyCodec)
  }

  /**
   * Finds a plain value. Throws `cli.collection` if the key holds a collection: that record is only a
   * header, and deleting or replacing it through the `owner` interface would orphan the elements permanently.
   */
  #find(key: Uint8Array, keyspace: number | undefined): RecordView | undefined {
    const record = keyspace === undefined ? undefined : this.store.owner.get(keyspace, key, 0, key.length)
    if (record !== undefined && record.tag !== plainTag) throw cliErrors.collection({ key: shortText(key) })
    return record
  }

  #commit(changes: readonly Change[]): Promise<void> {
    assert(changes.length > 0, 'a batch has changes')
    this.store.owner.write(changes)
    return new Promise((resolve, reject) => {
      this.store.owner.settle((error) => (error === undefined ? resolve() : reject(error)))
    })
  }
}

function engineRange({ prefix, gt, gte, lt, lte, reverse }: ScanRange): Range {
  const range: { -readonly [Name in keyof Range]: Range[Name] } = {}
  if (prefix !== undefined) {
    range.gte = prefix
    const end = prefixEnd(prefix)
    if (end !== undefined) range.lt = end
  }
  if (gt !== undefined) range.gt = gt
  if (gte !== undefined) range.gte = gte
  if (lt !== undefined) range.lt = lt
  if (lte !== undefined) range.lte = lte
  if (reverse === true) range.reverse = true
  return range
}
