/**
 * Reads through an index, in the latest state, a snapshot or a transaction. The server merges the shards' entries and
 * sends each with its record.
 *
 * Invariant: as in the embedded store, an entry is returned only if its record produces it.
 */

import { hasCode } from '@orbitkv/base'
import type { IndexKey, IndexKeyRange, PageCursor, TypedEntry, TypedPage } from '@orbitkv/store/typed-codec'
import {
  type ByteRange,
  checkListing,
  countOf,
  type DeclaredIndex,
  EntryCheck,
  entryRange,
  exactly,
  type Positioned,
  pageOf,
} from '@orbitkv/store/typed-queries'
import { checkNames, toLatin1 } from '../encoding.ts'
import type { TypedReader } from '../keyspace.ts'
import { type PageOfRange, pageEntriesMax, type RemoteReader } from '../reader.ts'
import { RemoteTransaction } from '../transaction.ts'
import type { Entry, Page, RangeOptions, ReadBytes, ReadOptions } from '../types.ts'
import { isTrusted, noteMatch } from './index-state.ts'
import { atFixedRevisions, readOptionNames, readOptionsOf } from './listing.ts'
import { orderOf, withOwnWrites } from './own-writes.ts'
import { type IndexEntry, indexesOf, type RemoteIndexes, referenceOf } from './remote-indexes.ts'

export class IndexReader<Key, Value> {
  readonly #reader: TypedReader<Key, Value>
  readonly #indexes: RemoteIndexes
  readonly #index: DeclaredIndex

  constructor(reader: TypedReader<Key, Value>, name: string) {
    this.#reader = reader
    this.#indexes = indexesOf(reader.declaration)
    this.#index = this.#indexes.named(name)
  }

  async ready(): Promise<void> {
    try {
      await this.#indexes.ready(this.#index)
    } catch (error) {
      if (!hasCode(error, 'region.read_only')) throw error
      // A standby cannot build an index. This read fails unless every shard has the primary's finished one.
      await this.count({ limit: 1, consistency: 'eventual' })
    }
  }

  async get(by: IndexKey, options: ReadOptions = {}): Promise<TypedEntry<Key, Value> | undefined> {
    checkNames(options, 'get', this.#reader.isStrict)
    for await (const [, entry] of this.#scan(exactly(by), 1, options)) return entry
    return undefined
  }

  async *range(options: IndexKeyRange & ReadOptions = {}): AsyncIterable<TypedEntry<Key, Value>> {
    checkNames(options, 'range', this.#reader.isStrict)
    for await (const [, entry] of this.#scan(entryRange(options), options.limit ?? Infinity, options)) yield entry
  }

  async count(options: IndexKeyRange & ReadOptions = {}): Promise<number> {
    checkListing(options, readOptionNames, this.#reader.isStrict)
    await this.#indexes.prepareRead(this.#index, options)
    if (this.#reader.raw instanceof RemoteTransaction) return countOf(this.range(options))
    const { limit = Number.MAX_SAFE_INTEGER } = options
    return atFixedRevisions(this.#reader, (start) =>
      this.#count({ ...readOptionsOf(options), ...entryRange(options), ...start }, limit),
    )
  }

  /** Counts the entries that their records produce. A page needs no values if all its entries are trusted. */
  async #count(range: RangeOptions, limit: number): Promise<number> {
    const index = this.#index
    const { declaration } = this.#reader
    const check = new EntryCheck(index, 'fixed')
    let count = 0
    let reader = this.#entries as RemoteReader
    for (let { cursor } = range, isKnown = true, expected = limit; count < limit; expected *= 2) {
      const keysOnly: boolean = isKnown
      const page: PageOfRange = await reader.pageOfRange({
        ...range,
        cursor,
        limit: Math.min(expected, pageEntriesMax),
        keysOnly,
      })
      isKnown = page.entries.every((found) => isTrusted(declaration, index, found))
      if (keysOnly && !isKnown) continue
      for (const found of page.entries as readonly Entry[] as readonly IndexEntry[]) {
        if (isKnown || check.admits(found.key, found.key.subarray(found.keyOffset), false, found.value)) {
          if (!isKnown) noteMatch(declaration, index, found)
          if (++count === limit) return count
        } else index.warnOfChange()
      }
      cursor = page.cursor
      reader = page.reader
      if (!cursor) break
    }
    return count
  }

  page(options: IndexKeyRange & ReadOptions & PageCursor = {}): Promise<TypedPage<Key, Value>> {
    checkListing(options, [...readOptionNames, 'cursor'], this.#reader.isStrict)
    return pageOf(entryRange(options), options, (range, limit) => this.#scan(range, limit, options))
  }

  async *#scan(range: ByteRange, limit: number, options: ReadOptions): AsyncIterable<Positioned<Key, Value>> {
    const index = this.#index
    await this.#indexes.prepareRead(index, options)
    if (limit === 0) return
    const { raw } = this.#reader
    const tx = raw instanceof RemoteTransaction ? raw : undefined
    const { gte, lt, reverse } = range
    const interval = { gte: gte && toLatin1(gte), lt: lt && toLatin1(lt), reverse }
    const rest = tx && orderOf(tx, index).starts.restOf(range)
    const storedRange = { ...readOptionsOf(options), ...(rest?.range ?? range) }
    const isEnough = ({ entries }: Page): boolean => {
      const check = new EntryCheck(index, 'fixed')
      return (
        entries.length === limit &&
        (entries as IndexEntry[]).every(({ key, keyOffset, value }) =>
          check.admits(key, key.subarray(keyOffset), false, value),
        )
      )
    }
    const stored = this.#entries.scan(
      storedRange,
      limit,
      limit > pageEntriesMax ? undefined : isEnough,
    ) as AsyncIterable<Entry<ReadBytes>>
    const check = new EntryCheck(index, tx ? 'transaction' : this.#reader.isStrict ? 'fixed' : 'live')
    let count = 0
    for await (const found of tx ? withOwnWrites(tx, interval, stored, index) : stored) {
      const key = found.key.subarray((found as Entry as IndexEntry).keyOffset)
      const isOwn = tx?.writes.has(toLatin1(key)) === true
      if (found.revision > 0) rest?.note(found.key, isOwn)
      const record = isOwn ? tx?.ownEntry(toLatin1(key)) : { ...found, key }
      if (record && check.admits(found.key, key, isOwn, record.value)) {
        yield [found.key, this.#reader.decodeEntry(record)]
        if (++count === limit) return
      } else if (!isOwn) index.warnOfChange()
    }
  }

  get #entries(): TypedReader<Key, Value>['raw'] {
    const { raw, declaration } = this.#reader
    return raw.in({ ...declaration.keyspace, index: referenceOf(this.#index) })
  }
}
