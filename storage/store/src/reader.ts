/**
 * The read methods shared by Store and Snapshot.
 *
 * Expired records are never returned. Each value is copied into a buffer of its own, or lent for the duration of a callback, so callers never keep a
 * reference to the engine's memory.
 */

import { markAsUntransferable } from 'node:worker_threads'
import { isBytes } from '@orbitkv/base'
import { copyBytes, encodeText, encodeTextInto, ownBytes, prefixEnd, utf8BytesPerCharMax } from '@orbitkv/bytes'
import { type At, type Engine, engineErrors, type Keyspace, type Range, type RecordView } from '@orbitkv/engine'
import { mappingFaults } from '@orbitkv/runtime'
import type { Cache } from './cache/cache.ts'
import { storeErrors } from './errors.ts'
import { isExpired, type State, stateOfRange } from './keyspaces/reading.ts'
import {
  checkArray,
  checkFunction,
  checkKnownOptions,
  checkOptionNames,
  checkWellFormed,
  optionNames,
} from './options.ts'
import { readMany } from './read-many.ts'
import { notMeasured, type ReadMeter } from './read-meter.ts'
import type { Bytes, Entry, RangeOptions, Reader } from './types.ts'

const scratch = new Uint8Array(32 * 1024)
/** The buffer that holds the key after a call to `keyEnd`. */
export let keySource: Uint8Array = scratch

/** Exposes a key as `keySource[0, end)` and returns `end`. Short strings are encoded without allocating. */
export function keyEnd(key: Bytes): number {
  if (typeof key === 'string') {
    checkWellFormed(key, 'a key')
    if (key.length * utf8BytesPerCharMax <= scratch.length) {
      keySource = scratch
      return encodeTextInto(key, scratch)
    }
    keySource = encodeText(key)
    return keySource.length
  }
  if (!isBytes(key)) {
    throw storeErrors.bad_argument({ name: 'a key', expected: 'a string or a Uint8Array', found: typeof key })
  }
  keySource = key
  return key.length
}

/** V8 keeps an array of up to 64 bytes in its heap, which is far cheaper than the buffer that `TextEncoder` allocates. */
const shortTextCharsMax = 64
const shortText = new Uint8Array(shortTextCharsMax * utf8BytesPerCharMax)

/** Converts a key or value to bytes. Strings are encoded, and bytes are returned without copying. */
export function toBytes(value: Bytes, name: string): Uint8Array {
  if (typeof value === 'string') {
    if (name !== 'a value') checkWellFormed(value, name)
    return value.length > shortTextCharsMax ? encodeText(value) : shortText.slice(0, encodeTextInto(value, shortText))
  }
  if (isBytes(value)) return value
  throw storeErrors.bad_argument({ name, expected: 'a string or a Uint8Array', found: typeof value })
}

/** Like `toBytes`, but copies. For bytes that are read after the call returns, when the caller may have reused its buffer. */
export function toOwnBytes(value: Bytes, name: string): Uint8Array {
  const bytes = toBytes(value, name)
  return typeof value === 'string' ? bytes : ownBytes(bytes)
}

/** Like `toOwnBytes`, but faster for many values, because small copies share their buffer. */
export function toCopiedBytes(value: Bytes, name: string): Uint8Array {
  return isBytes(value) && value.length <= slabValueBytesMax
    ? copySpan(value, 0, value.length)
    : toOwnBytes(value, name)
}

// The store's own small copies come from a shared slab, because a separate buffer costs several times as much as the copy.
// A program never gets one: whoever has a value can read its whole buffer, and `postMessage` sends all of it.
const slabBytes = 64 * 1024
const slabValueBytesMax = 4 * 1024
/** Up to this size, copying word by word is faster than creating a view and calling `set`. */
const wordsCopyBytesMax = 256
let slab = newSlab()
let slabView = new Uint8Array(slab)
let slabWords = new Uint32Array(slab)
let slabUsed = 0

/**
 * Allocates a slab. It is marked untransferable, because transferring one value to another thread would detach all the
 * others. It is not zeroed, which would cost as much as copying values into it.
 */
function newSlab(): ArrayBuffer {
  const buffer = Buffer.allocUnsafeSlow(slabBytes).buffer
  markAsUntransferable(buffer)
  return buffer
}

/** Returns a copy of a record's value, in a buffer of its own. */
export function copyOut({
  bytes,
  valueStart,
  valueBytes,
}: Pick<RecordView, 'bytes' | 'valueStart' | 'valueBytes'>): Uint8Array {
  return bytes.slice(valueStart, valueStart + valueBytes)
}

/**
 * Returns a copy of `bytes[start, start + length)` that may share its buffer. `words` is an optional 32-bit view of `bytes`, for faster copying.
 */
export function copySpan(bytes: Uint8Array, start: number, length: number, words?: Uint32Array): Uint8Array {
  if (length > slabValueBytesMax) return bytes.slice(start, start + length)
  const offset = copyToSlab(bytes, start, length, words)
  return new Uint8Array(slab, offset, length)
}

/** Copies `bytes[start, start + length)` into the shared slab, and returns the offset of the copy. */
function copyToSlab(bytes: Uint8Array, start: number, length: number, words: Uint32Array | undefined): number {
  const offset = allocateFromSlab(length)
  if (words !== undefined && length <= wordsCopyBytesMax && (start & 3) === 0) {
    const target = slabWords
    const end = (start + length + 3) >>> 2
    for (let from = start >>> 2, to = offset >>> 2; from < end; from++, to++) target[to] = words[from]
  } else copyBytes(slabView, offset, bytes, start, start + length)
  return offset
}

/** Reserves space in the slab and returns its offset, which is a multiple of 8. */
function allocateFromSlab(length: number): number {
  if (slabUsed + length > slabBytes) {
    slab = newSlab()
    slabView = new Uint8Array(slab)
    slabWords = new Uint32Array(slab)
    slabUsed = 0
  }
  const offset = slabUsed
  slabUsed = (offset + length + 7) & ~7
  return offset
}

/** Copies a record into an entry. Throws `engine.corrupt` if one of the record's pages is lost meanwhile. */
export function copyEntry(record: RecordView): Entry {
  const faults = mappingFaults[0]
  const { bytes, keyStart, keyBytes, revision } = record
  const entry = { key: bytes.slice(keyStart, keyStart + keyBytes), value: copyOut(record), revision }
  if (mappingFaults[0] !== faults) throwLost(keyStart)
  return entry
}

/** Like `copyEntry`, but into the slab. An adjacent key and value are copied in one operation. */
export function copySharedEntry(record: RecordView): Entry {
  const faults = mappingFaults[0]
  const { bytes, words, keyStart, keyBytes, valueStart, valueBytes, revision } = record
  const length = keyBytes + valueBytes
  const isJoined = valueStart === keyStart + keyBytes && length <= slabValueBytesMax
  const offset = isJoined ? copyToSlab(bytes, keyStart, length, words) : 0
  const key = isJoined ? new Uint8Array(slab, offset, keyBytes) : copySpan(bytes, keyStart, keyBytes)
  const value = isJoined
    ? new Uint8Array(slab, offset + keyBytes, valueBytes)
    : copySpan(bytes, valueStart, valueBytes, words)
  if (mappingFaults[0] !== faults) throwLost(keyStart)
  return { key, value, revision }
}

function throwLost(offset: number): never {
  throw engineErrors.corrupt({ file: 'a segment', offset, problem: 'it became unreadable during a read' })
}

export abstract class StoreReader implements Reader {
  protected readonly engine: Engine
  protected readonly keyspaceId: Keyspace
  /** The state that reads see. */
  protected readonly at: At

  protected readonly meter: ReadMeter
  /** The cache that reads are reported to. Set only in cache mode, and never for a snapshot. */
  protected cache: Cache | undefined
  readonly #state: State

  constructor(engine: Engine, keyspaceId: Keyspace, at: At, meter: ReadMeter) {
    this.engine = engine
    const hold: State['hold'] = (live) => this.holdForRange(live)
    this.#state = { at, now: () => this.now(), assertReadable: () => this.assertReadable(), hold }
    this.meter = meter
    this.keyspaceId = keyspaceId
    this.at = at
  }

  /** The time at which expiry is evaluated, in Unix milliseconds. */
  protected abstract now(): number
  /** Throws if the store or snapshot can no longer be read. */
  protected abstract assertReadable(): void
  /** The state that one range reads. */
  protected abstract holdForRange(state: State): State

  get(key: Bytes): Uint8Array | undefined {
    const startedMs = this.meter.begin()
    const faults = mappingFaults[0]
    const record = this.#find(key)
    const value = record === undefined ? undefined : copyOut(record)
    if (startedMs !== notMeasured) this.meter.end(startedMs)
    // If a page was lost during the copy, the next read verifies the record again and reports that.
    return mappingFaults[0] === faults ? value : this.get(key)
  }

  view<Result>(key: Bytes, use: (bytes: Uint8Array, offset: number, length: number) => Result): Result | undefined {
    checkFunction(use, 'the callback of view')
    const startedMs = this.meter.begin()
    const record = this.#find(key)
    if (startedMs !== notMeasured) this.meter.end(startedMs)
    return record === undefined ? undefined : use(record.bytes, record.valueStart, record.valueBytes)
  }

  async getAsync(key: Bytes, ignored?: never): Promise<Uint8Array | undefined> {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'getAsync')
    this.assertReadable()
    const end = keyEnd(key)
    const bytes = ownBytes(keySource, end)
    const faults = mappingFaults[0]
    const record = await this.engine.getAsync(this.keyspaceId, bytes, this.at)
    const exists = record !== undefined && !this.#isExpired(record)
    if (this.cache !== undefined) this.cache.recordRead(this.keyspaceId, bytes, 0, bytes.length, exists)
    const value = exists ? copyOut(record) : undefined
    return mappingFaults[0] === faults ? value : this.getAsync(bytes)
  }

  getMany(keys: readonly Bytes[]): (Uint8Array | undefined)[] {
    checkArray(keys, 'keys')
    const startedMs = this.meter.beginLong()
    const values = keys.map((key) => this.get(key))
    this.meter.end(startedMs)
    return values
  }

  has(key: Bytes): boolean {
    const startedMs = this.meter.begin()
    const exists = this.#find(key) !== undefined
    if (startedMs !== notMeasured) this.meter.end(startedMs)
    return exists
  }

  range(options: RangeOptions = {}): Iterable<Entry> {
    this.assertReadable()
    const range = toRange(options, this.at)
    return new Entries(this.#state, { engine: this.engine, keyspace: this.keyspaceId, range, meter: this.meter })
  }

  getManyAsync(keys: readonly Bytes[]): Promise<(Uint8Array | undefined)[]> {
    return readMany(keys, this.meter, (key) => this.getAsync(key))
  }

  async hasAsync(key: Bytes): Promise<boolean> {
    return (await this.getAsync(key)) !== undefined
  }

  async *rangeAsync(options: RangeOptions = {}): AsyncIterable<Entry> {
    this.assertReadable()
    const range = toRange(options, this.at)
    let left = options.limit ?? Number.POSITIVE_INFINITY
    if (left === 0) return
    const state = stateOfRange(this.#state)
    try {
      for await (const record of this.engine.rangeAsync(this.keyspaceId, { ...range, at: state.at })) {
        state.assertReadable()
        if (isExpired(state, record)) continue
        yield copyEntry(record)
        if (--left === 0) return
      }
      if (state !== this.#state) state.assertReadable()
    } finally {
      state.release?.()
    }
  }

  #find(key: Bytes): RecordView | undefined {
    this.assertReadable()
    const end = keyEnd(key)
    const record = this.engine.get(this.keyspaceId, keySource, 0, end, this.at)
    const exists = record !== undefined && !this.#isExpired(record)
    if (this.cache !== undefined) this.cache.recordRead(this.keyspaceId, keySource, 0, end, exists)
    return exists ? record : undefined
  }

  #isExpired(record: RecordView): boolean {
    const { expiresAt } = record
    return expiresAt !== 0 && expiresAt <= this.now()
  }
}

interface EntriesOptions {
  readonly engine: Engine
  readonly keyspace: Keyspace
  readonly range: OwnRange
  readonly meter: ReadMeter
}

/** The iterator that `range` returns. A class is a third faster than a generator. */
class Entries implements IterableIterator<Entry> {
  readonly #options: EntriesOptions
  #state: State
  #records: Iterator<RecordView> | undefined
  #left: number

  constructor(state: State, options: EntriesOptions) {
    this.#state = state
    this.#options = options
    this.#left = options.range.expected ?? Number.POSITIVE_INFINITY
  }

  /** A range takes its revision at its first step, so one that is never read holds nothing. */
  #begin(): Iterator<RecordView> {
    const { engine, keyspace, range } = this.#options
    this.#state = stateOfRange(this.#state)
    range.at = this.#state.at
    this.#records = engine.range(keyspace, range)[Symbol.iterator]()
    return this.#records
  }

  [Symbol.iterator](): this {
    return this
  }

  /** Kept short and with a single result object, so that V8 can inline it into the caller's loop and avoid the allocation. */
  next(): IteratorResult<Entry> {
    const value = this.#left === 0 ? undefined : this.#read()
    if (value === undefined) this.return()
    else this.#left--
    return { value, done: value === undefined } as IteratorResult<Entry>
  }

  #read(): Entry | undefined {
    const { meter } = this.#options
    this.#state.assertReadable()
    const records = this.#records ?? this.#begin()
    const startedMs = meter.begin()
    for (;;) {
      const { done, value: record } = records.next()
      if (!done && isExpired(this.#state, record)) continue
      const entry = done ? undefined : copyEntry(record)
      if (startedMs !== notMeasured) meter.end(startedMs)
      return entry
    }
  }

  return(): IteratorReturnResult<undefined> {
    this.#left = 0
    this.#records?.return?.()
    this.#state.release?.()
    return { value: undefined, done: true }
  }
}

const boundNames = ['gt', 'gte', 'lt', 'lte'] as const

type OwnRange = { -readonly [Name in keyof Range]: Range[Name] }

export function toRange(options: RangeOptions, at: At): OwnRange {
  checkKnownOptions(options, optionNames.range, 'range')
  const { prefix, reverse, limit } = options
  if (limit !== undefined && (!Number.isInteger(limit) || limit < 0)) {
    throw storeErrors.bad_range({ problem: `limit is ${limit}: it must be a non-negative integer` })
  }
  const range: OwnRange = { at, reverse: reverse === true }
  // Only a hint to the engine, because expired records do not count towards the limit.
  if (limit !== undefined) range.expected = limit
  for (const name of boundNames) {
    const bound = options[name]
    if (bound === undefined) continue
    if (prefix !== undefined) throw storeErrors.bad_range({ problem: `prefix and ${name} cannot both be given` })
    range[name] = toOwnBytes(bound, name)
  }
  if (range.gt && range.gte) throw storeErrors.bad_range({ problem: 'gt and gte cannot both be given' })
  if (range.lt && range.lte) throw storeErrors.bad_range({ problem: 'lt and lte cannot both be given' })
  if (prefix !== undefined) {
    range.gte = toOwnBytes(prefix, 'prefix')
    const end = prefixEnd(range.gte)
    if (end !== undefined) range.lt = end
  }
  return range
}
