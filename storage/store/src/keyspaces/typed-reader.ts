/**
 * Typed reads of a keyspace, shared by stores, snapshots and transactions. Built-in codecs decode in place, without a copy.
 *
 * Invariant: expired records are never returned, and the engine's memory is exposed only inside the callback of `view`.
 */

import { type At, ColdRecord, copyKey, missed, published, type Range, type RecordView } from '@orbitkv/engine'
import { checkArray, checkFunction, checkKnownOptions, checkOptionNames, optionNames } from '../options.ts'
import { readMany } from '../read-many.ts'
import { notMeasured } from '../read-meter.ts'
import { keyEnd, keySource, toOwnBytes } from '../reader.ts'
import type { PageOptions, TypedPage } from './database-types.ts'
import { checkListing, countOf, listOf, pageOf, pageOptionNames } from './listing.ts'
import {
  countAtOneRevision,
  countInMemory,
  decodedValue,
  isExpired,
  type Reading,
  readInMemory,
  stateOfRange,
  typedEntry,
} from './reading.ts'
import { encodedBounds } from './typed-rules.ts'
import type { KeyspaceEntry, KeyspaceReads, TypedEntry, TypedRange } from './types.ts'

export class TypedReader<Key, Value> implements KeyspaceReads<Key, Value> {
  protected readonly reading: Reading<Key, Value>

  constructor(reading: Reading<Key, Value>) {
    this.reading = reading
  }

  get(key: Key, ignored?: never): Value | undefined {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'get')
    const { meter } = this.reading
    const startedMs = meter.begin()
    const record = this.#find(key)
    const value = record && decodedValue(this.reading, key, record)
    if (startedMs !== notMeasured) meter.end(startedMs)
    return value
  }

  getEntry(key: Key, ignored?: never): KeyspaceEntry<Key, Value> | undefined {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'getEntry')
    const { meter } = this.reading
    const startedMs = meter.begin()
    const record = this.#find(key)
    const entry = record && this.#entryOf(record)
    if (startedMs !== notMeasured) meter.end(startedMs)
    return entry
  }

  view<Result>(key: Key, use: (bytes: Uint8Array, offset: number, length: number) => Result): Result | undefined {
    checkFunction(use, 'the callback of view')
    const { meter } = this.reading
    const startedMs = meter.begin()
    const record = this.#find(key)
    if (startedMs !== notMeasured) meter.end(startedMs)
    return record && use(record.bytes, record.valueStart, record.valueBytes)
  }

  async getAsync(key: Key, ignored?: never): Promise<Value | undefined> {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'getAsync')
    const value = this.#findInMemory(key, (record) => decodedValue(this.reading, key, record))
    if (value !== missed) return value
    const record = await this.#findAsync(key)
    return record && decodedValue(this.reading, key, record)
  }

  async getEntryAsync(key: Key): Promise<KeyspaceEntry<Key, Value> | undefined> {
    const record = await this.#findAsync(key)
    return record && this.#entryOf(record)
  }

  getMany(keys: readonly Key[]): (Value | undefined)[] {
    checkArray(keys, 'keys')
    const { meter } = this.reading
    const startedMs = meter.beginLong()
    const values = keys.map((key) => this.get(key))
    meter.end(startedMs)
    return values
  }

  has(key: Key): boolean {
    const { meter } = this.reading
    const startedMs = meter.begin()
    const exists = this.#find(key) !== undefined
    if (startedMs !== notMeasured) meter.end(startedMs)
    return exists
  }

  *range(options: TypedRange<Key> = {}): Iterable<TypedEntry<Key, Value>> {
    const { engine, keyspace, meter } = this.reading
    this.reading.state.assertReadable()
    const range = this.toRange(options)
    let left = options.limit ?? Number.POSITIVE_INFINITY
    if (left === 0) return
    const state = stateOfRange(this.reading.state)
    range.at = state.at
    try {
      let startedMs = meter.begin()
      for (const record of engine.range(keyspace.record.id, range)) {
        if (isExpired(state, record)) continue
        const entry = typedEntry(this.reading, record)
        if (startedMs !== notMeasured) meter.end(startedMs)
        yield entry
        if (--left === 0) return
        state.assertReadable()
        startedMs = meter.begin()
      }
      if (startedMs !== notMeasured) meter.end(startedMs)
    } finally {
      state.release?.()
    }
  }

  getManyAsync(keys: readonly Key[]): Promise<(Value | undefined)[]> {
    return readMany(keys, this.reading.meter, (key) => this.getAsync(key))
  }

  async hasAsync(key: Key): Promise<boolean> {
    return (await this.#findAsync(key)) !== undefined
  }

  rangeAsync(options: TypedRange<Key> = {}): AsyncIterable<TypedEntry<Key, Value>> {
    return this.scan(
      () => this.toRange(options),
      (record) => typedEntry(this.reading, record),
    )
  }

  async count(options: TypedRange<Key> = {}): Promise<number> {
    checkListing(options, [])
    const range = this.toRange(options)
    const { state, keyspace } = this.reading
    state.assertReadable()
    const counted = countInMemory(this.reading, keyspace.record, range, options.limit)
    if (counted !== undefined) return counted
    return countAtOneRevision(state, (at) =>
      countOf(
        this.scan(
          () => ({ ...range, at }),
          () => undefined,
        ),
      ),
    )
  }

  async page(options: TypedRange<Key> & PageOptions<Key, Value> = {}): Promise<TypedPage<Key, Value>> {
    checkListing(options, pageOptionNames)
    const { cursor: _cursor, filter: _filter, ...whole } = options
    const bounds = this.toRange(whole)
    return pageOf(
      listOf(this.reading.keyspace.record.name, this.reading.codecs.key, options),
      bounds,
      options,
      (range, expected) =>
        this.scan(
          () => ({ ...range, expected }),
          (record) => [copyKey(record), typedEntry(this.reading, record)] as const,
        ),
    )
  }

  /** Converts the live records of a range, up to its `expected` number. The range is made when the iteration starts. */
  protected async *scan<Item>(rangeOf: () => Range, toItem: (record: RecordView) => Item): AsyncIterable<Item> {
    const { engine, state: live, keyspace } = this.reading
    live.assertReadable()
    const range = rangeOf()
    let left = range.expected ?? Number.POSITIVE_INFINITY
    if (left === 0) return
    // A count has fixed its revision already.
    const state = range.at === published ? stateOfRange(live) : live
    try {
      for await (const record of engine.rangeAsync(
        keyspace.record.id,
        state === live ? range : { ...range, at: state.at },
      )) {
        state.assertReadable()
        if (isExpired(state, record)) continue
        yield toItem(record)
        if (--left === 0) return
      }
      if (state !== live) state.assertReadable()
    } finally {
      state.release?.()
    }
  }

  #find(key: Key): RecordView | undefined {
    const { engine, state, keyspace, codecs } = this.reading
    state.assertReadable()
    const end = keyEnd(codecs.key.encode(key))
    const record = engine.get(keyspace.record.id, keySource, 0, end, state.at)
    return record === undefined || isExpired(state, record) ? undefined : record
  }

  #findInMemory<Result>(key: Key, use: (record: RecordView) => Result): Result | undefined | typeof missed {
    return readInMemory(() => {
      const record = this.#find(key)
      return record instanceof ColdRecord ? missed : record && use(record)
    })
  }

  async #findAsync(key: Key): Promise<RecordView | undefined> {
    const { engine, state, keyspace, codecs } = this.reading
    state.assertReadable()
    const record = await engine.getAsync(keyspace.record.id, toOwnBytes(codecs.key.encode(key), 'a key'), state.at)
    return record === undefined || isExpired(state, record) ? undefined : record
  }

  #entryOf(record: RecordView): KeyspaceEntry<Key, Value> {
    return { ...typedEntry(this.reading, record), ...(record.expiresAt !== 0 && { expiresAt: record.expiresAt }) }
  }

  protected toRange(options: TypedRange<Key>): Range & { at: At } {
    checkKnownOptions(options, optionNames.range, 'range')
    const { codecs, state } = this.reading
    const bounds = encodedBounds(codecs.key, options, toOwnBytes)
    const { reverse, limit } = options
    return { ...bounds, at: state.at, reverse: reverse === true, ...(limit !== undefined && { expected: limit }) }
  }
}
