/**
 * Reads through a secondary index: scans its entries and fetches their values at the same revision.
 *
 * Invariant: an entry is returned only if its value is live and still produces that entry. This hides stale entries, which
 * remain when a value expires, or is deleted while the index's function is not declared.
 */

import { compareKeys } from '@orbitkv/bytes'
import {
  type At,
  ColdRecord,
  copyKey,
  type Keyspace,
  missed,
  published,
  type Range,
  type RecordView,
} from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import { checkKnownOptions, checkOptionNames, optionNames } from '../options.ts'
import { notMeasured } from '../read-meter.ts'
import type { IndexKey, IndexKeyRange, PageOptions, ReadyOptions, TypedPage } from './database-types.ts'
import { labelOf } from './declared-index.ts'
import { withDefaults } from './defaults.ts'
import { EntryCheck } from './entry-check.ts'
import { noKeyspace } from './keyspaces.ts'
import { checkListing, checkReady, countOf, type Positioned, pageOf, pageOptionNames } from './listing.ts'
import { plainCopy } from './plain-copy.ts'
import {
  countAtOneRevision,
  countInMemory,
  decodedKey,
  decodedValue,
  isExpired,
  type Reading,
  readInMemory,
  recordsPerStepMax,
  type State,
  stateOfRange,
  typedEntry,
} from './reading.ts'
import { keyOfEntry, keyOffsetOf, type StoreIndex, storedEntryOf } from './store-index.ts'
import type { IndexReader, IndexReads, TypedEntry } from './types.ts'

/** An index entry and the primary key that it points to. */
export interface Found {
  readonly entry: Uint8Array
  readonly key: Uint8Array
}

function foundIn(record: RecordView): Found {
  return { entry: copyKey(record), key: keyOfEntry(record) }
}

/** What a transaction's writes mean for one range. */
export interface OwnWrites {
  /** The entries of its puts, which are not stored yet, in the order of the range. */
  readonly entries: Iterator<Found, undefined>
  /** The part of the range whose stored entries must be read, and passed to `noteStored`. */
  readonly storedRange: Range
  noteStored(found: Found): void
}

/** Merges a transaction's own index entries into the stored ones, in range order. */
class Merge {
  readonly storedRange: Range
  readonly #own: OwnWrites | undefined
  readonly #direction: 1 | -1
  #next: Found | undefined

  constructor(own: OwnWrites | undefined, range: Range) {
    this.storedRange = own?.storedRange ?? range
    this.#own = own
    this.#direction = range.reverse === true ? -1 : 1
    this.#next = own?.entries.next().value
  }

  /** Yields the transaction's entries that sort before `record`, and then `record`. Without one, yields the rest. */
  *upTo(record: RecordView | undefined): Generator<Found> {
    const stored = record && foundIn(record)
    if (stored !== undefined) this.#own?.noteStored(stored)
    for (; this.#next !== undefined; this.#next = this.#own?.entries.next().value) {
      const order = stored === undefined ? -1 : this.#direction * compareKeys(this.#next.entry, stored.entry)
      if (order > 0) break
      if (order < 0) yield this.#next
    }
    if (stored !== undefined) yield stored
  }
}

/** The index reads shared by stores, snapshots and transactions. */
export class EntryReader<Key, Value> implements IndexReads<Key, Value> {
  protected readonly reading: Reading<Key, Value>
  protected readonly storeIndex: StoreIndex

  constructor(reading: Reading<Key, Value>, index: StoreIndex) {
    this.reading = reading
    this.storeIndex = index
  }

  get(by: IndexKey, ignored?: never): TypedEntry<Key, Value> | undefined {
    checkOptionNames(ignored, [], 'get')
    for (const entry of this.#entries(this.storeIndex.functions.exactly(by), 1)) return entry
    return undefined
  }

  range(options: IndexKeyRange = {}): Iterable<TypedEntry<Key, Value>> {
    const limit = this.#limitOf(options)
    return this.#entries(this.storeIndex.functions.rangeOf(options), limit)
  }

  #limitOf(options: IndexKeyRange): number {
    checkKnownOptions(options, optionNames.range, 'range')
    return options.limit ?? Number.POSITIVE_INFINITY
  }

  /** Returns undefined outside a transaction, or if it has written nothing. */
  protected ownWrites(_range: Range): OwnWrites | undefined {
    return undefined
  }

  protected newCheck(_range: Range): EntryCheck {
    return new EntryCheck(this.storeIndex.functions)
  }

  async getAsync(by: IndexKey, ignored?: never): Promise<TypedEntry<Key, Value> | undefined> {
    checkOptionNames(ignored, [], 'getAsync')
    const range = this.storeIndex.functions.exactly(by)
    const cached = this.entriesInMemory(range, 1)
    if (cached !== undefined) return cached[0]?.[1]
    for await (const entry of this.entriesAsync(range, 1, (found) => found)) return entry
    return undefined
  }

  rangeAsync(options: IndexKeyRange = {}): AsyncIterable<TypedEntry<Key, Value>> {
    const limit = this.#limitOf(options)
    return this.entriesAsync(this.storeIndex.functions.rangeOf(options), limit, (found) => found)
  }

  async count(options: IndexKeyRange = {}): Promise<number> {
    checkListing(options, [])
    return countOf(this.rangeAsync(options))
  }

  async page(options: IndexKeyRange & PageOptions<Key, Value> = {}): Promise<TypedPage<Key, Value>> {
    checkListing(options, pageOptionNames)
    return pageOf(
      this.storeIndex.functions.listOf(options),
      this.storeIndex.functions.rangeOf(options),
      options,
      (range, limit, used) =>
        this.entriesInMemory(range, limit, used) ??
        this.entriesAsync(range, limit, (found, entry) => [entry, found] as const),
    )
  }

  *#entries(range: Range, limit: number): Iterable<TypedEntry<Key, Value>> {
    const { engine, keyspace, meter } = this.reading
    let left = limit
    this.assertReadable()
    if (left === 0) return
    const state = stateOfRange(this.reading.state)
    try {
      const check = this.newCheck(range)
      const { id } = this.storeIndex.record
      let startedMs = meter.begin()
      for (const { entry, key } of this.#found(range, state)) {
        const record = engine.get(keyspace.record.id, key, 0, key.length, state.at)
        const found = this.#typed(state, check, entry, key, record)
        if (found === undefined) continue
        if (startedMs !== notMeasured) meter.end(startedMs)
        yield found
        if (--left === 0) return
        this.assertReadable(id, state)
        startedMs = meter.begin()
      }
      if (startedMs !== notMeasured) meter.end(startedMs)
    } finally {
      state.release?.()
    }
  }

  *#found(range: Range, state: State): Iterable<Found> {
    const own = this.ownWrites(range)
    const merge = own && new Merge(own, range)
    const stored = { ...(merge?.storedRange ?? range), at: state.at }
    for (const record of this.reading.engine.range(this.storeIndex.record.id, stored)) {
      if (merge === undefined) yield foundIn(record)
      else yield* merge.upTo(record)
    }
    if (merge !== undefined) yield* merge.upTo(undefined)
  }

  /** The first entries of a range, or undefined unless they are few and in memory. No write can run during this step. */
  protected entriesInMemory(range: Range, limit: number, used: number = limit): Positioned<Key, Value>[] | undefined {
    if (limit > recordsPerStepMax) return undefined
    const { engine, keyspace, state } = this.reading
    const entries = readInMemory(() => {
      this.assertReadable()
      const { id, fields } = this.storeIndex.record
      const check = fields ? undefined : new EntryCheck(this.storeIndex.functions)
      const entries: Positioned<Key, Value>[] = []
      let visited = 0
      for (const stored of engine.range(id, { ...range, at: state.at, expected: limit })) {
        const entry = copyKey(stored)
        const keyStart = keyOffsetOf(stored)
        const record = engine.get(keyspace.record.id, entry, keyStart, entry.length, state.at)
        if (record instanceof ColdRecord || ++visited > recordsPerStepMax) return missed
        if (!this.isLive(record)) continue
        // The entries of an index of fields need no check, so one that only shows that there are more is not decoded.
        const found = check
          ? this.#typed(state, check, entry, entry.slice(keyStart), record)
          : entries.length < used
            ? typedEntry(this.reading, record)
            : entries[0][1]
        if (found !== undefined && entries.push([entry, found]) === limit) break
      }
      return entries
    })
    return entries === missed ? undefined : entries
  }

  protected async *entriesAsync<Item>(
    range: Range,
    limit: number,
    toItem: (found: TypedEntry<Key, Value>, entry: Uint8Array) => Item,
  ): AsyncIterable<Item> {
    const { engine, keyspace } = this.reading
    let left = limit
    this.assertReadable()
    if (left === 0) return
    const state = stateOfRange(this.reading.state)
    try {
      const check = this.newCheck(range)
      for await (const { entry, key } of this.#foundAsync(range, state)) {
        const record = await engine.getAsync(keyspace.record.id, key, state.at)
        this.assertReadable(noKeyspace, state)
        const found = this.#typed(state, check, entry, key, record)
        if (found === undefined) continue
        yield toItem(found, entry)
        if (--left === 0) return
      }
    } finally {
      state.release?.()
    }
  }

  async *#foundAsync(range: Range, state: State): AsyncIterable<Found> {
    const { engine } = this.reading
    const { id } = this.storeIndex.record
    const merge = new Merge(this.ownWrites(range), range)
    for await (const record of engine.rangeAsync(id, { ...merge.storedRange, at: state.at })) yield* merge.upTo(record)
    if (this.reading.state.at === published) this.assertReadable(id, state)
    yield* merge.upTo(undefined)
  }

  /** Decodes the key and value that an index entry points to, or returns undefined if the entry is stale. */
  #typed(
    state: State,
    check: EntryCheck,
    entry: Uint8Array,
    key: Uint8Array,
    record: RecordView | undefined,
  ): TypedEntry<Key, Value> | undefined {
    if (!this.isLive(record, state)) return undefined
    const { bytes, valueStart, valueBytes, revision } = record
    const { codecs } = this.reading
    try {
      const value = withDefaults(codecs.value.decode(bytes, valueStart, valueBytes), codecs)
      const copy = this.storeIndex.record.fields ? value : plainCopy(value, valueBytes)
      if (check.admits(entry, key, revision === 0, bytes, valueStart, valueBytes, copy))
        return { key: codecs.key.decode(key, 0, key.length), value, revision }
    } catch {
      // The check below reports the failure with its context.
    }
    // The stored bytes have the last word, since a copy lacks what only a program's own codec can make, such as a getter.
    if (!check.admits(entry, key, revision === 0, bytes, valueStart, valueBytes)) return undefined
    const decoded = decodedKey(this.reading, key, 0, key.length)
    return { key: decoded, value: decodedValue(this.reading, decoded, { bytes, valueStart, valueBytes }), revision }
  }

  /** Whether an entry's record exists. If it does not, the entry is noted for deletion. */
  protected isLive(record: RecordView | undefined, state: State = this.reading.state): record is RecordView {
    if (record === undefined && this.reading.state.at === published) this.storeIndex.noteStaleEntry()
    return record !== undefined && !isExpired(state, record)
  }

  /** Dropping an index ends a live scan of it early, so a scan passes the id with which it began, and its own state. */
  protected assertReadable(scannedId: Keyspace = noKeyspace, scanned: State = this.reading.state): void {
    const { state, keyspace } = this.reading
    scanned.assertReadable()
    const { record, failure } = this.storeIndex
    const details = { keyspace: keyspace.record.name, index: labelOf(record) }
    if (keyspace.dormant.has(record.name))
      throw failure ?? storeErrors.index_building({ ...details, state: 'was dropped; to rebuild it' })
    if (!keyspace.indexes.includes(this.storeIndex)) throw storeErrors.no_such_index(details)
    if (failure !== undefined) throw failure
    this.storeIndex.assertUnchanged()
    if (record.builtAt === undefined) {
      const unmatched = 'is missing or declared differently in the writer; once they agree'
      throw storeErrors.index_building({ ...details, state: record.id === noKeyspace ? unmatched : 'is being built' })
    }
    if (state.at === published && scannedId !== noKeyspace && scannedId !== record.id)
      throw storeErrors.index_building({ ...details, state: 'was rebuilt during this read; to read it again' })
    if (state.at >= 0 && state.at < record.builtAt) {
      throw storeErrors.index_not_then({ ...details, built: record.builtAt, asked: state.at })
    }
  }
}

export class StoreIndexReader<Key, Value> extends EntryReader<Key, Value> implements IndexReader<Key, Value> {
  async ready(options: ReadyOptions = {}): Promise<void> {
    checkReady(options)
    return this.reading.build(this.storeIndex, options)
  }

  override async count(options: IndexKeyRange = {}): Promise<number> {
    checkListing(options, [])
    const range = this.storeIndex.functions.rangeOf(options)
    this.assertReadable()
    // An index of fields has no stale entries.
    const { record } = this.storeIndex
    const counted = record.fields && countInMemory(this.reading, record, range, options.limit)
    return counted ?? countAtOneRevision(this.reading.state, (at) => this.#count(range, options.limit, at))
  }

  async #count(range: Range, limit: number | undefined, at: At): Promise<number> {
    const { engine, state, keyspace } = this.reading
    const index = this.storeIndex
    // Entries can be counted without their values only if the declared function is known to have made them.
    const { isOfDeclaredFunction } = index
    let count = 0
    this.assertReadable()
    const { id } = index.record
    for await (const entry of engine.rangeAsync(id, { ...range, at })) {
      if (count === limit) break
      const stored = storedEntryOf(entry)
      const record = await engine.getAsync(keyspace.record.id, stored.key, at)
      this.assertReadable()
      if (!this.isLive(record)) continue
      if (isOfDeclaredFunction ? index.belongsTo(stored, record) : index.yields(stored.key, record, stored.entry))
        count++
    }
    if (state.at === published) this.assertReadable(id)
    return count
  }
}
