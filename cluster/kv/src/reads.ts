/** Reads of one shard at one state. Results are copies; the header of a Redis collection is never returned as a value. */

import { KiB } from '@orbitkv/base'
import { copyBytes } from '@orbitkv/bytes'
import { type At, ColdRecord, copyKey, copyValue, Loads, latest, type RecordView } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import { countLive, type ShardOwner, type Store } from '@orbitkv/store'
import { kvErrors } from './errors.ts'
import { readableIndex, validEntries } from './indexes/entries.ts'
import { emptyKeyspace, keyspaceToRead } from './keyspaces.ts'
import { type Entry, type Get, type Keyed, type Page, replyBytesMax, type Scan, type Version } from './messages.ts'
import { ownsKey } from './ranges.ts'

/** By record tag; see docs/formats/redis-collections-v2.md. */
const typeNames = ['string', 'hash', 'list', 'set', 'zset', 'stream']
const slabBytesMax = 64 * KiB
/** Small replies share a slab of this size. A message to another thread copies all of it. */
const sharedSlabBytes = 4 * KiB
/** A scan may find far fewer entries than its limit, so it makes room for only so many at a time. */
const scannedValuesMax = 32
export const noBytes: Uint8Array = new Uint8Array(0)

export function typeOfTag(tag: number): string {
  return typeNames[tag] ?? 'collection'
}

export function refuseCollection(record: RecordView | undefined): void {
  if (record !== undefined && record.tag !== 0) throw kvErrors.wrong_type({ type: typeOfTag(record.tag) })
}

export function findRecord(owner: ShardOwner, { key, keyspace }: Keyed, at: At = latest): RecordView | undefined {
  return owner.get(keyspaceToRead(owner, keyspace), key, 0, key.length, at)
}

/** Converts a record that the caller has already found. Returns a promise only if the value is in cold storage. */
export function entryOf(
  get: Get,
  record: RecordView | undefined,
  values?: ValueSlab,
): Entry | undefined | Promise<Entry> {
  const { key, keysOnly, ifCached } = get
  refuseCollection(record)
  if (!(record instanceof ColdRecord) || keysOnly) return record && toEntry(key, record, keysOnly, values)
  // Outside the attempt, a value that is not cached fails this read alone.
  return ifCached ? Loads.outside(() => toEntry(key, record)) : record.fetch().then(() => toEntry(key, record))
}

/** Copies the values of one reply into a few buffers. A buffer for each would cost more than the rest of a read. */
export class ValueSlab {
  static readonly #shared = new ValueSlab(0)
  readonly #valueCount: number
  #valuesLeft: number
  #buffer: ArrayBuffer | undefined
  #bytesLeft = 0

  constructor(valueCount: number) {
    this.#valuesLeft = this.#valueCount = valueCount
  }

  copy({ bytes, valueStart, valueBytes }: RecordView): Uint8Array {
    const expectedBytes = Math.max(valueBytes, Math.min(valueBytes * this.#valuesLeft, slabBytesMax))
    const isSmall = valueBytes > this.#bytesLeft && expectedBytes <= sharedSlabBytes / 2
    const copy = isSmall ? ValueSlab.#shared.#take(valueBytes, sharedSlabBytes) : this.#take(valueBytes, expectedBytes)
    copyBytes(copy, 0, bytes, valueStart, valueStart + valueBytes)
    // A scan has only an estimate, and goes on in buffers of that size.
    if (--this.#valuesLeft === 0) this.#valuesLeft = this.#valueCount
    return copy
  }

  #take(bytes: number, nextBufferBytes: number): Uint8Array {
    if (bytes > this.#bytesLeft) {
      this.#buffer = new ArrayBuffer(nextBufferBytes)
      this.#bytesLeft = nextBufferBytes
    }
    this.#bytesLeft -= bytes
    return new Uint8Array(this.#buffer!, this.#bytesLeft, bytes)
  }
}

/** Reads one page of a scan, omitting keys that the shard does not own or that have expired by `nowMs`. */
export function scanPage(shard: Shard, scan: Scan, at: At, nowMs = 0): Page {
  if (scan.limit === 0) return { entries: [], hasMore: false, count: countOf(shard, scan, at) }
  if (scan.index !== undefined) return indexPage(shard, scan, at, nowMs)
  const { range, reverse, limit, keyspace } = scan
  const { owner } = shard.store
  const entries: Entry[] = []
  const values = new ValueSlab(Math.min(limit, scannedValuesMax))
  let bytes = 0
  for (const record of owner.range(keyspaceToRead(owner, keyspace), { ...range, reverse, at, expected: limit + 1 })) {
    if (record.expiresAt !== 0 && record.expiresAt <= nowMs) continue
    if (!ownsKey(shard, record.bytes, record.keyStart, record.keyStart + record.keyBytes)) continue
    if (entries.length === limit || bytes >= replyBytesMax) return { entries, hasMore: true }
    const entry = scannedEntry(scan, copyKey(record), record, values)
    bytes += entry.key.length + entry.value.length
    entries.push(entry)
  }
  return { entries, hasMore: false }
}

function countOf({ store: { owner }, ownership }: Shard, { keyspace, index, range }: Scan, at: At): number | undefined {
  const id = keyspaceToRead(owner, keyspace)
  if (id === emptyKeyspace) return 0
  const counted = index && readableIndex(owner, keyspace!, index, at).record
  // An index of a function may have stale entries, and a shard that has been split may have other shards' records.
  if (owner.scansToCount || at >= 0 || ownership?.isSwept === false || (counted && !counted.fields)) return undefined
  return countLive(owner, owner.now(), counted ?? { id }, { ...range, at })
}

function indexPage(shard: Shard, scan: Scan, at: At, nowMs: number): Page {
  const entries: Entry[] = []
  const values = new ValueSlab(Math.min(scan.limit, scannedValuesMax))
  let bytes = 0
  for (const { entry, key, record } of validEntries(shard, scan, scan.limit + 1, at)) {
    if (record.expiresAt !== 0 && record.expiresAt <= nowMs) continue
    if (entries.length === scan.limit || bytes >= replyBytesMax) return { entries, hasMore: true }
    const { value, type, size, revision, expiresAt } = scannedEntry(scan, entry, record, values)
    bytes += entry.length + value.length
    entries.push({ key: entry, value, type, size, revision, expiresAt, keyOffset: entry.length - key.length })
  }
  return { entries, hasMore: false }
}

function scannedEntry({ keysOnly, ifCached }: Scan, key: Uint8Array, record: RecordView, values: ValueSlab): Entry {
  if (!ifCached || !(record instanceof ColdRecord)) return toEntry(key, record, keysOnly, values)
  // Outside the attempt, a value that is not cached fails this scan alone.
  return Loads.outside(() => toEntry(key, record, keysOnly, values))
}

/** The retained versions of a key as of the revision `at`, newest first, across its deletions. */
export function historyPage(store: Store, { key, keyspace: named }: Keyed, limit: number, at: number): Page<Version> {
  const { oldestRevision } = store.stats()
  const keyspace = keyspaceToRead(store.owner, named)
  const entries: Version[] = []
  let bytes = 0
  for (let found = store.owner.lastPut(keyspace, key, at); found !== undefined; ) {
    if (entries.length === limit || bytes >= replyBytesMax) return { entries, hasMore: true }
    const entry = { ...toEntry(key, found.record), ...(found.deletedIn && { deletedIn: found.deletedIn }) }
    const { revision } = entry
    bytes += entry.size
    entries.push(revision > oldestRevision ? { ...entry, time: stateAt(store, revision).time } : entry)
    found = revision > oldestRevision ? store.owner.lastPut(keyspace, key, revision - 1) : undefined
  }
  return { entries, hasMore: false }
}

/** Throws `engine.compacted` or `engine.not_yet` if the state cannot be read. */
export function stateAt(store: Store, at: number | Date): { readonly revision: number; readonly time: number } {
  const snapshot = store.snapshot({ at })
  snapshot.close()
  return snapshot
}

function toEntry(key: Uint8Array, record: RecordView, keysOnly = false, values?: ValueSlab): Entry {
  const { tag, revision, expiresAt } = record
  const size = tag === 0 ? record.valueBytes : 0
  const value = keysOnly || size === 0 ? noBytes : (values?.copy(record) ?? copyValue(record))
  return { key, value, type: typeOfTag(tag), size, revision, expiresAt }
}
