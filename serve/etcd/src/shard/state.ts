/**
 * The store as etcd sees it: revisions, metadata, reads and writes.
 *
 * Invariant: an etcd revision is the store's revision plus a fixed base. Each etcd revision is therefore written as
 * exactly one batch. Everything else (leases, metadata, users) is written in housekeeping batches, which do not advance
 * the revision.
 */

import { assert, hasCode } from '@orbitkv/base'
import { type At, type Change, historySkipping, latest, published } from '@orbitkv/engine'
import type { RandomUint32, TimeSlice } from '@orbitkv/runtime'
import { historiesOf } from '@orbitkv/shard'
import type { ShardOwner, Store } from '@orbitkv/store'
import { etcdErrors } from '../errors.ts'
import type { KeyRange } from '../key-range.ts'
import { failures } from '../wire/failures.ts'
import type { KeyValue } from '../wire/kv.ts'
import {
  boundsOf,
  type DocumentName,
  documentChange,
  formatVersion,
  kvKeyspace,
  readDocument,
  readKey,
  readKeyValue,
} from './records.ts'

export type Alarm = 'NOSPACE' | 'CORRUPT'

export interface Metadata {
  readonly format: number
  /** The cluster id, as a decimal string. */
  readonly clusterId: string
  readonly tokenSecret: string
  readonly revisionBase: number
  /** -1 before the first compaction, as in etcd. */
  readonly compactRevision: number
  readonly alarms: readonly Alarm[]
}

export interface ScanOptions {
  readonly withValues: boolean
  readonly reverse?: boolean
  /** The revision to read at. 0 or absent means the newest. */
  readonly revision?: number
}

/** Reads keys, either from the store or through a transaction's pending changes. */
export interface KeyReader {
  scan(range: KeyRange, options: ScanOptions): Iterable<KeyValue>
  /** Counts the keys of a range. Given a `TimeSlice`, it may stop early and return the key to continue at as `next`. */
  count(range: KeyRange, revision: number, slice?: TimeSlice): { count: number; next?: Uint8Array }
}

/**
 * How many revisions back a count may use the index's ranks. Ranks give a count without a scan, but the result must be
 * corrected for every later change, so older revisions are scanned instead.
 */
const rankedRevisionsMax = 4096

export function isOutOfSpace(error: unknown): boolean {
  return hasCode(error, 'engine.full') || hasCode(error, 'engine.store_full') || hasCode(error, 'engine.index_full')
}

/** Returns a random positive int64. */
export function randomId(random: RandomUint32): bigint {
  return (BigInt(random() >>> 1) << 32n) | BigInt(random()) | 1n
}

export function randomHex(random: RandomUint32): string {
  return Buffer.from(Uint32Array.from({ length: 8 }, () => random()).buffer).toString('hex')
}

export function newMetadata(random: RandomUint32): Metadata {
  const identity = { clusterId: String(randomId(random)), tokenSecret: randomHex(random) }
  return { format: formatVersion, ...identity, revisionBase: 1, compactRevision: -1, alarms: [] }
}

export class State implements KeyReader {
  readonly owner: ShardOwner
  readonly clusterId: bigint
  /**
   * Which state is read: `latest` includes the leader's uncommitted writes, and `published` is committed and read-only.
   */
  readonly at: At
  /** Called after each new revision, and after each change to a JSON document (the metadata or the accounts). */
  onWrite: (what: 'keys' | 'document') => void = () => {}
  readonly #store: Store
  /** Shared with the State that `committed` returns. */
  readonly #shared: { metadata: Metadata; readonly hasRanks: boolean }

  /** Opens the leader's writable state, and initializes the store if it is empty. */
  static open(store: Store, random: RandomUint32): State {
    const stored = readDocument<Metadata>(store.owner, 'meta', latest)
    const state = State.#of(store, latest, stored ?? newMetadata(random))
    if (stored === undefined) state.updateMetadata({})
    return state
  }

  /** Opens any replica's committed state, with the metadata as of this call. Returns undefined for an empty store. */
  static ofReplica(store: Store): State | undefined {
    const stored = readDocument<Metadata>(store.owner, 'meta', published)
    return stored && State.#of(store, published, stored)
  }

  static #of(store: Store, at: At, metadata: Metadata): State {
    const { format, compactRevision } = metadata
    if (format !== formatVersion)
      throw etcdErrors.newer_format({ what: store.path, found: format, known: formatVersion })
    const { oldestRevision, backend } = store.stats()
    const state = new State(store, at, { metadata, hasRanks: backend === 'mmap' })
    // An offline compaction or a restore may have dropped history beyond the last Compact request.
    if (oldestRevision > 0 && state.fromStore(oldestRevision) > compactRevision) {
      state.hideHistory(state.fromStore(oldestRevision))
    }
    return state
  }

  private constructor(store: Store, at: At, shared: { metadata: Metadata; readonly hasRanks: boolean }) {
    this.owner = store.owner
    this.clusterId = BigInt(shared.metadata.clusterId)
    this.at = at
    this.#store = store
    this.#shared = shared
  }

  /** Returns a read-only view of the committed keys that shares this state's metadata. */
  committed(): State {
    return new State(this.#store, published, this.#shared)
  }

  /** Raises the compaction revision in memory only. The next `updateMetadata` stores it. */
  hideHistory(compactRevision: number): void {
    this.#shared.metadata = { ...this.metadata, compactRevision }
  }

  get metadata(): Metadata {
    return this.#shared.metadata
  }

  updateMetadata(changed: Partial<Metadata>): void {
    const next = { ...this.metadata, ...changed }
    this.writeDocument('meta', next)
    this.#shared.metadata = next
  }

  writeDocument(name: DocumentName, document: unknown): void {
    assert(this.at === latest, 'only the leader writes')
    this.owner.writeHousekeeping([documentChange(name, document)])
    this.onWrite('document')
  }

  /** Runs an optional write. It is skipped if the store is full or this is the committed state. */
  writeIfPossible(write: () => void): void {
    try {
      if (this.at === latest) write()
    } catch (error) {
      if (!isOutOfSpace(error)) throw error
    }
  }

  get revision(): number {
    return this.fromStore(this.at === latest ? this.owner.revision : this.#store.publishedRevision)
  }

  fromStore(storeRevision: number): number {
    return storeRevision + this.metadata.revisionBase
  }

  toStore(revision: number): number {
    return Math.max(0, revision - this.metadata.revisionBase)
  }

  assertReadable(revision: number): void {
    if (revision > this.revision) throw failures.futureRevision()
    if (revision < this.metadata.compactRevision || this.endOfGap(revision) !== undefined) throw failures.compacted()
  }

  /** The first revision of the history that has skipped this one, if there is such a history. */
  endOfGap(revision: number): number | undefined {
    const start = historySkipping(historiesOf(this.#store), this.toStore(revision))
    return start && this.fromStore(start.revision)
  }

  /** Appends the next revision. */
  write(changes: readonly Change[]): void {
    assert(this.at === latest, 'only the leader writes')
    this.owner.endBatch()
    this.owner.write(changes)
    this.onWrite('keys')
  }

  get(key: Uint8Array, withValue: boolean, revision = 0): KeyValue | undefined {
    const record = this.owner.get(kvKeyspace, key, 0, key.length, this.#at(revision))
    return record && readKeyValue(record, withValue)
  }

  *scan(range: KeyRange, { withValues, reverse = false, revision = 0 }: ScanOptions): Generator<KeyValue> {
    if (range.range_end.length === 0) {
      const kv = this.get(range.key, withValues, revision)
      if (kv !== undefined) yield kv
      return
    }
    for (const record of this.owner.range(kvKeyspace, { ...boundsOf(range), reverse, at: this.#at(revision) })) {
      yield readKeyValue(record, withValues)
    }
  }

  count(range: KeyRange, revision: number, slice?: TimeSlice): { count: number; next?: Uint8Array } {
    if (range.range_end.length === 0) return { count: this.get(range.key, false, revision) === undefined ? 0 : 1 }
    const bounds = { ...boundsOf(range), at: this.#at(revision) }
    const isQuick = this.#shared.hasRanks && (revision <= 0 || this.revision - revision <= rankedRevisionsMax)
    if (isQuick || slice === undefined) return { count: this.owner.count(kvKeyspace, bounds) }
    let count = 0
    for (const record of this.owner.range(kvKeyspace, bounds)) {
      if (slice.isOver(record.valueBytes) && count > 0) return { count, next: readKey(record) }
      count++
    }
    return { count }
  }

  #at(revision: number): number {
    return revision <= 0 || revision === this.revision ? this.at : this.toStore(revision)
  }
}
