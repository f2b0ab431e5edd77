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
  unlessCorrupt,
} from '@orbitkv/engine'
import type { Store } from '@orbitkv/store'
import { countUserKeys, keyspacesOf } from '@orbitkv/store'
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
  #keyspace: TargetKeyspace | undefined

  constructor(store: Store, valueBytesMax: number) {
    this.store = store
    this.label = store.path
    this.valueBytesMax = valueBytesMax
  }

  /** Makes `pages`, `count` and `write` use a typed keyspace. */
  select(keyspace: TargetKeyspace): void {
    this.#keyspace = keyspace
  }

  /** Whether the selected keyspace has a unique index of fields. */
  get hasUniqueFields(): boolean {
    const named = this.#keyspace && keyspacesOf(this.store.owner).named(this.#keyspace.name)
    return named?.indexes.some(({ record }) => record.unique && record.fields !== undefined) ?? false
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.store.owner.beginTurn()
    return this.#hasValue(key) ? this.store.getAsync(key) : undefined
  }

  async put(key: Uint8Array, value: Uint8Array, ttlMs?: number): Promise<number> {
    return this.store.put(key, value, ttlMs === undefined ? {} : { ttl: ttlMs })
  }

  async delete(keys: readonly Uint8Array[]): Promise<boolean[]> {
    const { owner } = this.store
    owner.beginTurn()
    const seen = new Set<string>()
    const existed = keys.map((key) => {
      const name = Buffer.from(key).toString('latin1')
      const first = !seen.has(name)
      seen.add(name)
      return first && this.#hasValue(key)
    })
    const changes = keys.filter((_, index) => existed[index]).map((key) => deleteChange(defaultKeyspace, key))
    if (changes.length > 0) await this.#commit(changes)
    return existed
  }

  async *pages(range: ScanRange): AsyncGenerator<readonly Entry[]> {
    // A damaged store may not know the time of its last revision, which a snapshot needs.
    const snapshot = unlessCorrupt(() => this.store.snapshot())
    try {
      yield* this.#pagesAt(snapshot?.revision ?? latest, range)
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
      if (isHiddenKey(key, range.prefix)) continue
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

  async write(entries: readonly Entry[]): Promise<WriteReport> {
    const { owner } = this.store
    owner.beginTurn()
    const keys = new Set<string>()
    const named = this.#keyspace
    const keyspace = named === undefined ? defaultKeyspace : owner.keyspaces.create(named.name, named.keyCodec)
    let replaced = 0
    const changes = entries.map(({ key, value, expiresAt }) => {
      if (!isOwnKey(key)) {
        const name = Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString('latin1')
        if (keys.has(name) || this.#hasValue(key, keyspace)) replaced++
        keys.add(name)
      }
      return putChange(isOwnKey(key) ? defaultKeyspace : keyspace, key, value, { expiresAt })
    })
    await this.#commit(changes)
    return { replaced }
  }

  async stats(): Promise<Readonly<Record<string, unknown>>> {
    const stats = this.store.stats()
    return { ...stats, keysLive: countUserKeys(this.store), recordsLive: stats.keysLive }
  }

  async close(): Promise<void> {
    await this.store.close()
  }

  /** Undefined for a typed keyspace that has no key on this shard. */
  get #keyspaceToRead(): number | undefined {
    return this.#keyspace === undefined ? defaultKeyspace : this.store.owner.keyspaces.find(this.#keyspace.name)?.id
  }

  /**
   * Whether the key holds a plain value. Throws `cli.collection` if it holds a collection: that record is only a
   * header, and deleting or replacing it through the `owner` interface would orphan the elements permanently.
   */
  #hasValue(key: Uint8Array, keyspace = defaultKeyspace): boolean {
    const record = this.store.owner.get(keyspace, key, 0, key.length)
    if (record !== undefined && record.tag !== plainTag) throw cliErrors.collection({ key: shortText(key) })
    return record !== undefined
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
