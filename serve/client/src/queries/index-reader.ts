/**
 * Reads through an index, in the latest state, a snapshot or a transaction. The server merges the shards' entries and
 * sends each with its record.
 *
 * Invariant: as in the embedded store, an entry is returned only if its record produces it.
 */

import { hasCode } from '@orbitkv/base'
import {
  type ByteRange,
  checkListing,
  checkReady,
  countOf,
  type DeclaredIndex,
  EntryCheck,
  type Positioned,
  pageOf,
  pageOptionNames,
} from '@orbitkv/store/typed-queries'
import type {
  IndexKey,
  IndexKeyRange,
  PageOptions,
  ReadyOptions,
  TypedEntry,
  TypedPage,
} from '@orbitkv/store/typed-rules'
import { bytesFrom, checkNames, toLatin1 } from '../encoding.ts'
import type { TypedReader } from '../keyspace.ts'
import { pageEntriesMax } from '../limits.ts'
import type { RemoteReader } from '../reader.ts'
import type { Entry, Page, RangeOptions, ReadOptions } from '../types.ts'
import { atFixedRevisions, countOnShards, readOptionNames, readOptionsOf } from './listing.ts'
import { orderOf, withOwnWrites } from './own-writes.ts'
import { pageOfRange, scan } from './ranges.ts'
import { type IndexEntry, indexesOf, type RemoteIndexes, referenceOf } from './remote-indexes.ts'
import { RemoteTransaction } from './transaction.ts'
import { storedIn } from './transaction-ranges.ts'

export class IndexReader<Key, Value> {
  readonly #reader: TypedReader<Key, Value>
  readonly #indexes: RemoteIndexes
  readonly #index: DeclaredIndex

  constructor(reader: TypedReader<Key, Value>, name: string) {
    this.#reader = reader
    this.#indexes = indexesOf(reader.declaration)
    this.#index = this.#indexes.seenBy(reader.codecs as never, name)
  }

  async ready(options: ReadyOptions = {}): Promise<void> {
    checkReady(options)
    try {
      await this.#indexes.ready(this.#index, options)
    } catch (error) {
      if (!hasCode(error, 'region.read_only')) throw error
      // A standby cannot build an index. This read fails unless every shard has the primary's finished one.
      await this.count({ limit: 1, consistency: 'eventual' })
    }
  }

  async get(by: IndexKey, options: ReadOptions = {}): Promise<TypedEntry<Key, Value> | undefined> {
    checkNames(options, 'get')
    return (await this.#read(this.#index.exactly(by), 1, options))[0]?.[1]
  }

  async *range(options: IndexKeyRange & ReadOptions = {}): AsyncIterable<TypedEntry<Key, Value>> {
    checkNames(options, 'range')
    for await (const [, entry] of this.#scan(this.#index.rangeOf(options), options.limit ?? Infinity, options))
      yield entry
  }

  async count(options: IndexKeyRange & ReadOptions = {}): Promise<number> {
    checkListing(options, readOptionNames)
    await this.#indexes.prepareRead(this.#index, options)
    if (this.#reader.raw instanceof RemoteTransaction) return countOf(this.range(options))
    const { limit = Number.MAX_SAFE_INTEGER } = options
    const range = { ...readOptionsOf(options), ...this.#index.rangeOf(options) }
    const counted = this.#index.identity.fields && (await countOnShards(this.#entries, range, limit))
    return counted ?? atFixedRevisions(this.#reader, () => this.#count(range, limit))
  }

  /** Counts the entries that their records produce. A page needs no values if all its entries are trusted. */
  async #count(range: RangeOptions, limit: number): Promise<number> {
    const index = this.#index
    const check = new EntryCheck(index)
    let count = 0
    const reader = this.#entries as RemoteReader
    for (let { cursor } = range, isKnown = true, expected = limit; count < limit; expected *= 2) {
      const keysOnly: boolean = isKnown
      const page = await pageOfRange(reader, {
        ...range,
        cursor,
        limit: Math.min(expected, pageEntriesMax),
        keysOnly,
      })
      isKnown = page.entries.every((found) => this.#indexes.isTrusted(index, found))
      if (keysOnly && !isKnown) continue
      for (const found of page.entries as readonly Entry[] as readonly IndexEntry[]) {
        if (isKnown || check.admits(found.key, found.key.subarray(found.keyOffset), false, found.value)) {
          if (!isKnown) this.#indexes.noteMatch(index, found)
          if (++count === limit) return count
        } else throw this.#indexes.noteChange(index)
      }
      cursor = page.cursor
      if (!cursor) break
    }
    return count
  }

  page(options: IndexKeyRange & ReadOptions & PageOptions<Key, Value> = {}): Promise<TypedPage<Key, Value>> {
    checkListing(options, [...readOptionNames, ...pageOptionNames])
    return pageOf(this.#index.listOf(options), this.#index.rangeOf(options), options, (range, limit, used) =>
      this.#read(range, limit, options, used),
    )
  }

  /** Reads the first entries of a range. One request nearly always has them all, and needs none of the steps of a scan. */
  async #read(range: ByteRange, limit: number, options: ReadOptions, used = limit): Promise<Positioned<Key, Value>[]> {
    const found: Positioned<Key, Value>[] = []
    const reader = this.#entries
    if (!(reader instanceof RemoteTransaction) && limit <= pageEntriesMax) {
      const preparing = this.#indexes.prepareRead(this.#index, options)
      if (preparing !== undefined) await preparing
      const page = await reader.page({ ...readOptionsOf(options), ...range, limit })
      const first = page.entries[0] as Entry as IndexEntry | undefined
      const checking = first && this.#reader.codecChecked(first.key.subarray(first.keyOffset))
      if (checking !== undefined) await checking
      const check = new EntryCheck(this.#index)
      for (const stored of page.entries as readonly Entry[] as readonly IndexEntry[]) {
        const isUnused = found.length >= used && this.#index.identity.fields
        const entry = isUnused
          ? found[0][1]
          : this.#admit(check, stored.key, stored.key.slice(stored.keyOffset), stored, false)
        if (entry !== undefined) found.push([stored.key, entry])
      }
      if (page.cursor === undefined || found.length === limit) return found
      found.length = 0
    }
    for await (const one of this.#scan(range, limit, options)) found.push(one)
    return found
  }

  /** Decodes a record if it produces the index entry. The index function decodes its own value, which it may change. */
  #admit(
    check: EntryCheck,
    position: Uint8Array,
    key: Uint8Array,
    { value, revision }: Entry,
    isOwn: boolean,
  ): TypedEntry<Key, Value> | undefined {
    // It is a view of the reply, which a program's own codec could keep.
    const bytes = this.#index.identity.fields ? value : bytesFrom(value)
    if (check.admits(position, key, isOwn, bytes)) return this.#reader.decodeEntry({ key, value: bytes, revision })
    if (!isOwn) throw this.#indexes.noteChange(this.#index)
    return undefined
  }

  async *#scan(range: ByteRange, limit: number, options: ReadOptions): AsyncIterable<Positioned<Key, Value>> {
    const index = this.#index
    await this.#indexes.prepareRead(index, options)
    if (limit === 0) return
    const { raw } = this.#reader
    const tx = raw instanceof RemoteTransaction ? raw : undefined
    const { gte, lt, reverse } = range
    const interval = { gte: gte && toLatin1(gte), lt: lt && toLatin1(lt), reverse }
    const order = tx && orderOf(tx, index)
    const places = order?.placesNow()
    const rest = order?.starts.restOf(range)
    const storedRange = { ...readOptionsOf(options), ...(rest?.range ?? range) }
    const isEnough = ({ entries }: Page): boolean => {
      const check = new EntryCheck(index)
      return (
        entries.length === limit &&
        (entries as IndexEntry[]).every(({ key, keyOffset, value }) =>
          check.admits(key, key.subarray(keyOffset), false, value),
        )
      )
    }
    const entries = this.#entries
    const stored =
      entries instanceof RemoteTransaction
        ? storedIn(entries, storedRange, limit)
        : scan(entries, storedRange, limit, limit > pageEntriesMax ? undefined : isEnough)
    const wasPlace = (entry: Uint8Array, key: Uint8Array): boolean => places!(toLatin1(entry), toLatin1(key))
    const check = new EntryCheck(index, tx && { range, wasPlace })
    let count = 0
    for await (const found of tx ? withOwnWrites(tx, interval, stored, index) : stored) {
      const key = found.key.subarray((found as Entry as IndexEntry).keyOffset)
      const isOwn = tx?.writes.has(toLatin1(key)) === true
      if (found.revision > 0) rest?.note(found.key, isOwn)
      const record = isOwn ? await tx!.getEntry(key) : found
      const checking = this.#reader.codecChecked(key)
      if (checking !== undefined) await checking
      const entry = record && this.#admit(check, found.key, key, record, isOwn)
      if (entry === undefined) continue
      yield [found.key, entry]
      if (++count === limit) return
    }
  }

  get #entries(): TypedReader<Key, Value>['raw'] {
    const { raw, declaration } = this.#reader
    return raw.in({ ...declaration.keyspace, index: referenceOf(this.#index) })
  }
}
