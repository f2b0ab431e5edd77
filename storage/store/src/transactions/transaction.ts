/**
 * One attempt of a transaction: the reads and buffered writes of its function. transactions.ts commits them.
 *
 * Invariant: all reads see the state at `at`, evaluate expiry at the same `now`, and are recorded in `accessed` and
 * `#ranges`, so that `validate` can tell whether they would still return the same results.
 */

import { ownBytes } from '@orbitkv/bytes'
import {
  type At,
  copyKey,
  copyRecord,
  type Engine,
  type Keyspace,
  latest,
  type Range,
  type RecordView,
} from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import type { Reading } from '../keyspaces/reading.ts'
import { defaultKeyspace } from '../keyspaces.ts'
import { checkArray, checkFunction, checkKnownOptions, checkOptionNames, optionNames } from '../options.ts'
import { readMany } from '../read-many.ts'
import { notMeasured, type ReadMeter } from '../read-meter.ts'
import { copyOut, keyEnd, keySource, toBytes, toRange } from '../reader.ts'
import type { Bytes, Entry, ExpiryOptions, RangeOptions } from '../types.ts'
import { leaseOf } from '../write-options.ts'
import { OwnWriteMerge } from './own-write-merge.ts'
import { RangeRead } from './range-read.ts'
import type { ReadWriteSet } from './read-write-set.ts'
import { type Transaction, transactionLimits } from './types.ts'

/** The part of the store that a transaction uses. */
export interface TransactionSource {
  readonly engine: Engine
  readonly meter: ReadMeter
  /** Converts a time to live into an expiry time. Throws if it is invalid. */
  expiry(ttl: number | undefined): number
  /** Throws once the store is closed. */
  assertOpen(): void
}

export interface StoreTransactionOptions {
  readonly source: TransactionSource
  /** The set that will record the attempt's reads and writes. It must be empty. */
  readonly accessed: ReadWriteSet
  /** The newest committed revision when the attempt starts. */
  readonly base: number
  /** The state to read: `base`, or `latest` if no other write can happen between the attempt's reads and its commit. */
  readonly at: At
  readonly now: number
  readonly readOnly: boolean
}

type TransactionReading = Pick<Reading<unknown, unknown>, 'engine' | 'state'>

export class StoreTransaction implements Transaction {
  readonly base: number
  at: At
  readonly accessed: ReadWriteSet
  readonly #source: TransactionSource
  readonly #now: number
  readonly #readOnly: boolean
  #ranges: RangeRead[] | undefined
  /** Whether the attempt read a record with an expiry. If so, the passing of time alone can invalidate its reads. */
  #sawExpiry = false
  #isEnded = false
  #conflictLane = -1

  constructor({ source, accessed, base, at, now, readOnly }: StoreTransactionOptions) {
    this.#source = source
    this.accessed = accessed
    this.base = base
    this.at = at
    this.#now = now
    this.#readOnly = readOnly
  }

  // ---- public interface

  get(key: Bytes, ignored?: never): Uint8Array | undefined {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'get')
    const { meter } = this.#source
    const startedMs = meter.begin()
    const record = this.#find(key)
    const value = record === undefined ? undefined : copyOut(record)
    if (startedMs !== notMeasured) meter.end(startedMs)
    return value
  }

  view<Result>(key: Bytes, use: (bytes: Uint8Array, offset: number, length: number) => Result): Result | undefined {
    checkFunction(use, 'the callback of view')
    const { meter } = this.#source
    const startedMs = meter.begin()
    const record = this.#find(key)
    if (startedMs !== notMeasured) meter.end(startedMs)
    return record === undefined ? undefined : use(record.bytes, record.valueStart, record.valueBytes)
  }

  async getAsync(key: Bytes, ignored?: never): Promise<Uint8Array | undefined> {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'getAsync')
    const end = keyEnd(key)
    const record = await this.findAsync(defaultKeyspace, ownBytes(keySource, end))
    return record === undefined ? undefined : copyOut(record)
  }

  getMany(keys: readonly Bytes[]): (Uint8Array | undefined)[] {
    checkArray(keys, 'keys')
    const { meter } = this.#source
    const startedMs = meter.beginLong()
    const values = keys.map((key) => this.get(key))
    meter.end(startedMs)
    return values
  }

  getManyAsync(keys: readonly Bytes[]): Promise<(Uint8Array | undefined)[]> {
    return readMany(keys, this.#source.meter, (key) => this.getAsync(key))
  }

  has(key: Bytes): boolean {
    const { meter } = this.#source
    const startedMs = meter.begin()
    const exists = this.#find(key) !== undefined
    if (startedMs !== notMeasured) meter.end(startedMs)
    return exists
  }

  async hasAsync(key: Bytes): Promise<boolean> {
    return (await this.getAsync(key)) !== undefined
  }

  *range(options: RangeOptions = {}): Iterable<Entry> {
    const range = toRange(options, this.at)
    let left = options.limit ?? Number.POSITIVE_INFINITY
    this.#assertReadable()
    if (left === 0) return
    const { meter } = this.#source
    let startedMs = meter.begin()
    for (const record of this.records(defaultKeyspace, range)) {
      const entry = entryOf(record)
      if (startedMs !== notMeasured) meter.end(startedMs)
      yield entry
      if (--left === 0) return
      startedMs = meter.begin()
    }
    if (startedMs !== notMeasured) meter.end(startedMs)
  }

  async *rangeAsync(options: RangeOptions = {}): AsyncIterable<Entry> {
    const range = toRange(options, this.at)
    let left = options.limit ?? Number.POSITIVE_INFINITY
    this.#assertReadable()
    if (left === 0) return
    for await (const record of this.recordsAsync(defaultKeyspace, range)) {
      yield entryOf(record)
      if (--left === 0) return
    }
  }

  put(key: Bytes, value: Bytes, options: ExpiryOptions = {}): void {
    checkKnownOptions(options, optionNames.expiry, 'a put in a transaction')
    const valueBytes = toBytes(value, 'a value')
    const expiresAt = this.#source.expiry(options.ttl)
    const end = keyEnd(key)
    this.write(defaultKeyspace, keySource, 0, end, valueBytes, expiresAt, leaseOf(options))
  }

  delete(key: Bytes, ignored?: never): void {
    checkOptionNames(ignored, [], 'a delete in a transaction')
    const end = keyEnd(key)
    this.write(defaultKeyspace, keySource, 0, end, undefined, 0, 0)
  }

  // ---- records of any keyspace

  #find(key: Bytes): RecordView | undefined {
    const end = keyEnd(key)
    return this.find(defaultKeyspace, keySource, 0, end)
  }

  /** The record that the transaction sees, preferring its own write. Valid until the next call. */
  find(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    this.#assertReadable()
    const { accessed } = this
    const entry = this.#readOnly ? -1 : accessed.entry(keyspace, key, start, end)
    if (accessed.writes > 0) {
      const own = accessed.written(entry)
      if (own !== undefined) return own === 'deleted' ? undefined : own
    }
    return this.#recordRead(entry, this.#source.engine.get(keyspace, key, start, end, this.at))
  }

  /** Like `find`, but reads from disk without blocking the event loop. The caller owns the record. */
  async findAsync(keyspace: Keyspace, key: Uint8Array): Promise<RecordView | undefined> {
    // The latest state changes with every write, so read it synchronously, before another write can run.
    if (this.at === latest) {
      const record = this.find(keyspace, key, 0, key.length)
      return record === undefined ? undefined : copyRecord(record)
    }
    this.#assertReadable()
    const { accessed } = this
    const entry = this.#readOnly ? -1 : accessed.entry(keyspace, key, 0, key.length)
    const own = accessed.writes > 0 ? accessed.written(entry) : undefined
    if (own !== undefined) return own === 'deleted' ? undefined : copyRecord(own)
    const record = await this.#source.engine.getAsync(keyspace, key, this.at)
    this.#assertUsable()
    return this.#recordRead(entry, record)
  }

  /** Records a read. Returns the record, or undefined if it has expired. */
  #recordRead(entry: number, record: RecordView | undefined): RecordView | undefined {
    let isLive = record !== undefined
    if (record !== undefined && record.expiresAt !== 0) {
      this.#sawExpiry = true
      isLive = record.expiresAt > this.#now
    }
    if (!this.#readOnly) this.accessed.recordRead(entry, isLive)
    return isLive ? record : undefined
  }

  /**
   * Iterates over a range, including the transaction's own writes. Each record is valid until the next step. The bounds must
   * not be modified, because validation scans the range again.
   */
  *records(keyspace: Keyspace, range: Range): Generator<RecordView, void, void> {
    this.#assertReadable()
    const pinnedRange = { ...range, at: this.at }
    const cursor = this.#source.engine.range(keyspace, pinnedRange)[Symbol.iterator]()
    const read = new RangeRead(keyspace, pinnedRange, cursor)
    if (!this.#readOnly) this.#recordRange(read)
    const merge = new OwnWriteMerge(this.accessed, keyspace, pinnedRange)
    try {
      for (;;) {
        let record = this.#nextLive(cursor, read)
        let isCopied = false
        for (let own = merge.before(record); own !== undefined; own = merge.before(record)) {
          // Other writes may run during the yield and invalidate the engine's record, so copy it first.
          if (record !== undefined && !isCopied) record = copyRecord(record)
          isCopied = true
          yield own
          this.#assertUsable()
        }
        if (record === undefined) return
        const seen = merge.resolve(record)
        if (seen !== undefined) yield seen
      }
    } finally {
      read.close()
    }
  }

  /** Like `records`, but reads from disk without blocking the event loop. The caller owns the records. */
  async *recordsAsync(keyspace: Keyspace, range: Range): AsyncGenerator<RecordView, void, void> {
    // A scan of the latest state cannot span awaits, because other writes would interleave. Yield once first: by then
    // `Transactions` has moved this attempt to revision `base`, or marked it as conflicting so that it runs again.
    if (this.at === latest) await undefined
    this.#assertReadable()
    const pinnedRange = { ...range, at: this.at }
    const read = new RangeRead(keyspace, pinnedRange)
    if (!this.#readOnly) this.#recordRange(read)
    const merge = new OwnWriteMerge(this.accessed, keyspace, pinnedRange)
    for await (const record of this.#source.engine.rangeAsync(keyspace, pinnedRange)) {
      this.#assertReadable()
      if (!this.#recordIfLive(record, read)) continue
      for (let own = merge.before(record); own !== undefined; own = merge.before(record)) {
        yield copyRecord(own)
        this.#assertUsable()
      }
      const seen = merge.resolve(record)
      if (seen === undefined) continue
      yield seen === record ? record : copyRecord(seen)
      this.#assertUsable()
    }
    this.#assertUsable()
    read.markEnd()
    for (let own = merge.before(undefined); own !== undefined; own = merge.before(undefined)) {
      yield copyRecord(own)
      this.#assertUsable()
    }
  }

  /** Buffers a put, or a delete if `value` is undefined. The bytes are copied before it returns. */
  write(
    keyspace: Keyspace,
    key: Uint8Array,
    start: number,
    end: number,
    value: Uint8Array | undefined,
    expiresAt: number,
    lease: number,
  ): void {
    this.#assertUsable()
    if (this.#readOnly) throw storeErrors.transaction_read_only()
    const { accessed } = this
    const entry = accessed.entry(keyspace, key, start, end)
    if (value === undefined) accessed.delete(entry)
    else accessed.put(entry, value, expiresAt, lease)
  }

  #recordRange(read: RangeRead): void {
    this.#ranges ??= []
    const { rangesMax } = transactionLimits
    if (this.#ranges.length >= rangesMax) {
      throw storeErrors.transaction_too_large({ size: rangesMax + 1, unit: 'ranges', max: rangesMax })
    }
    this.#ranges.push(read)
  }

  #nextLive(cursor: Iterator<RecordView>, read: RangeRead): RecordView | undefined {
    for (;;) {
      this.#assertReadable()
      const step = cursor.next()
      if (step.done === true) {
        read.markEnd()
        return undefined
      }
      if (this.#recordIfLive(step.value, read)) return step.value
    }
  }

  /** Records the read of a range entry. Returns false if it has expired. */
  #recordIfLive(record: RecordView, read: RangeRead): boolean {
    if (record.expiresAt !== 0) {
      this.#sawExpiry = true
      if (record.expiresAt <= this.#now) return false
    }
    if (!this.#readOnly) {
      read.add(record)
      this.accessed.countRead()
    }
    return true
  }

  #assertUsable(): void {
    if (this.#isEnded) throw storeErrors.transaction_ended()
    if (this.#conflictLane >= 0) throw storeErrors.transaction_conflict({ attempts: 1 })
    this.#source.assertOpen()
  }

  #assertReadable(): void {
    this.#assertUsable()
    const { at } = this
    const { oldestRevision } = this.#source.engine
    if (at !== latest && at < oldestRevision) {
      throw storeErrors.transaction_too_old({ revision: at, oldest: oldestRevision })
    }
  }

  belongsTo(engine: Engine): boolean {
    return this.#source.engine === engine
  }

  /** Adapts the transaction for the readers of a typed keyspace. */
  get reading(): TransactionReading {
    return {
      engine: {
        get: (keyspace, key, start, end) => this.find(keyspace, key, start, end),
        getAsync: (keyspace, key) => this.findAsync(keyspace, key),
        range: (keyspace, range) => this.records(keyspace, range),
        rangeAsync: (keyspace, range) => this.recordsAsync(keyspace, range),
      },
      state: { at: this.at, now: () => this.#now, assertReadable: () => this.#assertReadable() },
    }
  }

  // ---- for transactions.ts

  get isWriting(): boolean {
    return this.accessed.writes > 0
  }

  get hasOpenRange(): boolean {
    return this.#ranges?.some(({ isOpen }) => isOpen) === true
  }

  /** The ids of the retry queues of the ranges that it has read. */
  get rangeLanes(): number[] {
    return this.#ranges?.map(({ lane }) => lane) ?? []
  }

  /** The id of the retry queue (transactions.ts) for this attempt's conflict, or -1 if it has none. */
  get conflictLane(): number {
    return this.#conflictLane
  }

  /** Marks the attempt as conflicting. Further reads and writes throw. */
  markConflict(lane: number): void {
    this.#conflictLane = lane
  }

  /** Ends the attempt. Further reads and writes throw. */
  end(): void {
    this.#isEnded = true
    if (this.#ranges !== undefined) for (const read of this.#ranges) read.close()
  }

  /**
   * Checks whether the attempt's reads would still return the same results at time `now`. Returns -1 if so, and the
   * transaction can commit. Otherwise returns the id of the retry queue (transactions.ts) for a read that has changed.
   * `unsound` skips some checks, so that tests can prove that they detect the anomalies.
   */
  validate(now: number, unsound?: 'keys' | 'ranges'): number {
    const { accessed, base } = this
    const { engine } = this.#source
    if (engine.appendedRevision === base && !this.#sawExpiry) return -1
    const entry = accessed.findInvalidRead((keyspace, bytes, start, end, wasPresent) => {
      const record = engine.get(keyspace, bytes, start, end, latest)
      if (record === undefined || (record.expiresAt !== 0 && record.expiresAt <= now)) return !wasPresent
      return wasPresent && record.revision <= base
    })
    if (entry >= 0 && unsound !== 'keys') return accessed.laneOf(entry)
    if (this.#ranges === undefined || unsound === 'ranges') return -1
    for (const read of this.#ranges) {
      const lane = read.conflict(engine, base, now)
      if (lane >= 0) return lane
    }
    return -1
  }

  /** The id of the retry queue of the first range that has changed, if any has. */
  changedRangeLane(now: number): number | undefined {
    return this.#ranges?.find((read) => read.conflict(this.#source.engine, this.base, now) >= 0)?.lane
  }
}

function entryOf(record: RecordView): Entry {
  return { key: copyKey(record), value: copyOut(record), revision: record.revision }
}
