/** Implements `Owner` (types.ts), the low-level interface through which servers read and write a store. */

import type { OrbitError } from '@orbitkv/base'
import {
  type At,
  type Change,
  type CommittedBatch,
  type Engine,
  type Keyspace,
  Loads,
  latest,
  load,
  noTiering,
  published,
  type Range,
  type RecordView,
  type ScanStep,
} from '@orbitkv/engine'
import { noteProgress } from '@orbitkv/runtime'
import type { KeyspaceDirectory } from './keyspaces/keyspaces.ts'
import { copySpan } from './reader.ts'
import type { AckLevel } from './replication/types.ts'
import type { Transaction } from './transactions/types.ts'
import type { Durability, ShardOwner } from './types.ts'
import type { Uncommitted } from './uncommitted.ts'
import type { WritePath } from './write-path.ts'

/** How many samples `random` takes, skipping deleted and expired keys, before it falls back to the first live key. */
const randomTriesMax = 100

export class StoreOwner implements ShardOwner {
  readonly scansToCount: boolean
  readonly #writes: WritePath
  readonly #engine: Engine
  readonly #uncommitted: Uncommitted
  #now: number

  constructor(writes: WritePath) {
    this.#writes = writes
    this.#engine = writes.engine
    this.#uncommitted = writes.uncommitted
    this.scansToCount = writes.engine.capabilities.scansToCount === true
    this.#now = writes.now()
  }

  get keyspaces(): KeyspaceDirectory {
    return this.#writes.keyspaces
  }

  beginTurn(): void {
    this.#writes.assertOpen()
    this.#writes.queue.drain()
    this.#now = this.#writes.now()
  }

  now(): number {
    return this.#now
  }

  get leadMs(): number {
    return this.#writes.clock.leadMs
  }

  get(keyspace: Keyspace, key: Uint8Array, start: number, end: number, at?: At): RecordView | undefined {
    if (Loads.mayGather && this.#engine.gatherMiss?.(keyspace, key, start, end) === true) return undefined
    const state = this.#stateOf(at)
    let record: RecordView | undefined
    try {
      record = this.#engine.get(keyspace, key, start, end, state)
    } catch (error) {
      if (Loads.isProbing && Loads.gathers(error)) return undefined
      throw error
    }
    noteProgress(1 + ((record?.valueBytes ?? 0) >>> 10))
    if (state === latest) {
      if (record === undefined) this.#uncommitted.trackMiss(keyspace, key, start, end)
      else this.#uncommitted.trackRecord(keyspace, record)
    }
    const exists = record !== undefined && !this.#isExpired(record, at)
    const { cache } = this.#writes
    if (cache !== undefined) cache.recordRead(keyspace, key, start, end, exists)
    return exists ? record : undefined
  }

  versionOf(keyspace: Keyspace, key: Uint8Array, start: number, end: number): number {
    const live = this.get(keyspace, key, start, end)
    if (live !== undefined) return 3 * live.revision
    const expired = Loads.hasMissed ? undefined : this.#engine.get(keyspace, key, start, end, latest)
    if (expired !== undefined) return 3 * expired.revision + 2
    return 3 * this.#uncommitted.deletionOf(keyspace, key, start, end) + 1
  }

  deletedAt(keyspace: Keyspace, key: Uint8Array): number | undefined {
    return this.#engine.deletedAt?.(keyspace, key)
  }

  lastPut(keyspace: Keyspace, key: Uint8Array, at: number): ReturnType<ShardOwner['lastPut']> {
    const engine = this.#engine
    for (let state = this.#stateOf(at), deletedIn: number | undefined; ; state = deletedIn - 1) {
      const record = engine.get(keyspace, key, 0, key.length, state)
      noteProgress(1 + ((record?.valueBytes ?? 0) >>> 10))
      if (record !== undefined) return { record, deletedIn }
      deletedIn = engine.deletedAt?.(keyspace, key, state)
      if (deletedIn === undefined || deletedIn <= this.#writes.history.oldestRevision) return undefined
    }
  }

  get replacedKeys(): Engine['replacedKeys'] {
    return this.#engine.replacedKeys?.bind(this.#engine)
  }

  prefetch(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): void {
    this.#engine.prefetch(keyspace, bytes, spans, count)
  }

  warm(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Promise<void> | undefined {
    return this.load(keyspace, key, start, end)
  }

  get mayMiss(): boolean {
    return this.#engine.mayMiss
  }

  load(keyspace: Keyspace, key: Uint8Array, start: number, end: number): Promise<void> | undefined {
    return this.mayMiss ? this.loadKeys(keyspace, key, Uint32Array.of(start, end), 1) : undefined
  }

  loadKeys(keyspace: Keyspace, bytes: Uint8Array, spans: Uint32Array, count: number): Promise<void> | undefined {
    if (!this.mayMiss) return undefined
    const at = this.#stateOf()
    const read = (key: Uint8Array): unknown => this.#engine.get(keyspace, key, 0, key.length, at)
    // The caller may reuse its buffers while the keys load.
    const keys = Array.from({ length: count }, (_, i) => copySpan(bytes, spans[2 * i], spans[2 * i + 1] - spans[2 * i]))
    return load(count, (index) => read(keys[index]))
  }

  *range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    let left = range.limit ?? Number.POSITIVE_INFINITY
    if (left <= 0) return
    // Expired records do not count towards the limit, so the engine gets the limit only as a hint.
    const { limit, ...bounds } = range
    const hint = limit !== undefined && (this.scansToCount || this.mayMiss) ? { expected: limit } : undefined
    let now: number | undefined
    const at = this.#stateOf(range.at)
    if (at === latest && range.offset) this.#uncommitted.trackKeyspace(keyspace)
    else if (at === latest) this.#uncommitted.trackScan(keyspace)
    for (const record of this.#engine.range(keyspace, { ...bounds, ...hint, at })) {
      noteProgress()
      if (at === latest) this.#uncommitted.trackRecord(keyspace, record)
      if (record.expiresAt !== 0) {
        now ??= this.#timeOf(range.at)
        if (record.expiresAt <= now) continue
      }
      yield record
      if (--left <= 0) return
    }
  }

  scanFiles(keyspace: Keyspace): ScanStep | undefined {
    this.#writes.queue.drain()
    return this.#engine.scanFiles?.(keyspace)
  }

  count(keyspace: Keyspace, range: Range = {}): number {
    const at = this.#stateOf(range.at)
    if (at === latest) this.#uncommitted.trackKeyspace(keyspace)
    return this.#engine.count(keyspace, { ...range, at })
  }

  random(keyspace: Keyspace, source?: { uint32(): number }): RecordView | undefined {
    // Samples come from the latest state, but a follower must not return uncommitted records.
    const revisionMax = this.#newestRevision
    this.#uncommitted.trackKeyspace(keyspace)
    for (let tries = 0; tries < randomTriesMax; tries++) {
      const record = this.#engine.sample(keyspace, (source?.uint32() ?? this.#writes.randomUint32()) / 2 ** 32)
      if (record !== undefined && record.revision <= revisionMax && !this.#isExpired(record)) return record
    }
    for (const record of this.range(keyspace, { limit: 1 })) return record
    return undefined
  }

  write(changes: readonly Change[], mayJoin = false): void {
    this.#writes.queue.drain()
    this.#writes.append(changes, this.#now, mayJoin ? 'join' : 'extend')
  }

  writeWith(changes: readonly Change[], run: (tx: Transaction) => unknown): void {
    this.#writes.transactions.appendWith(changes, run)
  }

  writeHousekeeping(changes: readonly Change[]): void {
    this.#writes.appendHousekeeping(changes)
  }

  writeLog(): void {
    this.#writes.endBatch()
    this.#writes.gate.writeLog()
  }

  resetTime(): boolean {
    const isDone = this.#writes.resetTime()
    this.beginTurn()
    return isDone
  }

  startHistory(revision: number): void {
    this.#writes.queue.drain()
    this.#writes.startHistory(revision)
  }

  catchUpWithExpiry(): void {
    this.#writes.queue.drain()
    this.#writes.catchUpWithExpiry()
  }

  changes(afterRevision: number): IterableIterator<CommittedBatch> {
    return this.#engine.changes(this.#engine.placeAt(afterRevision).position)
  }

  get revision(): number {
    const revision = this.#newestRevision
    if (revision > this.#engine.publishedRevision) this.#uncommitted.accesses++
    return revision
  }

  get #newestRevision(): number {
    return this.#writes.gate.role === 'leader' ? this.#engine.appendedRevision : this.#engine.publishedRevision
  }

  get lastRefusal(): OrbitError | undefined {
    return this.#writes.lastRefusal
  }

  endBatch(): void {
    this.#writes.endBatch()
  }

  get hasColdTier(): boolean {
    return (this.#engine.tiering ?? noTiering) !== noTiering
  }

  get settled(): boolean {
    return this.#writes.gate.settled
  }

  get uncommittedAccesses(): number {
    return this.#uncommitted.accesses
  }

  get isCurrent(): boolean {
    return this.#writes.gate.isCurrent
  }

  holdReads(): void {
    this.#uncommitted.holdReads()
  }

  holdLaterReplies(): () => void {
    this.#writes.queue.drain()
    this.endBatch()
    return this.#writes.gate.holdLaterReplies()
  }

  settle(done: (error?: Error) => void, durability?: Durability, level?: AckLevel): void {
    this.#writes.queue.drain()
    this.#writes.settleReplies(done, durability, level)
  }

  /**
   * Resolves `at` to the state to read. A request for the newest state reads uncommitted writes on a leader, but only
   * committed ones on a follower.
   */
  #stateOf(at: At = latest): At {
    this.#writes.queue.drain()
    if (at !== latest && (at <= this.#engine.publishedRevision || at !== this.#newestRevision)) return at
    return this.#writes.gate.role === 'leader' ? latest : published
  }

  /**
   * The time at which expiry is evaluated: the timestamp of `at` if that is a committed revision, and otherwise now.
   */
  #timeOf(at: At = latest): number {
    return at >= 0 && at <= this.#engine.publishedRevision ? this.#engine.timeAt(at) : this.#now
  }

  #isExpired({ expiresAt }: RecordView, at?: At): boolean {
    return expiresAt !== 0 && expiresAt <= this.#timeOf(at)
  }
}
