/**
 * Reads through an index, in the latest state, a snapshot or a transaction. The server merges the shards' entries and
 * sends each with its record.
 *
 * Invariant: as in the embedded store, an entry is returned only if its record produces it.
 */

import type { IndexKey, IndexKeyRange, PageCursor, TypedEntry, TypedPage } from '@orbitkv/store/typed-codec'
import {
  type ByteRange,
  checkListing,
  countOf,
  type DeclaredIndex,
  entryRange,
  exactly,
  indexEntry,
  type Positioned,
  pageOf,
} from '@orbitkv/store/typed-queries'
import { decodeBytes, toLatin1, warnOfIgnored } from '../encoding.ts'
import type { TypedReader } from '../keyspace.ts'
import { RemoteTransaction } from '../transaction.ts'
import type { Entry, ReadOptions } from '../types.ts'
import { readOptionNames, readOptionsOf } from './listing.ts'
import { type IndexEntry, indexesOf, type RemoteIndexes } from './remote-indexes.ts'

type Found = readonly [entry: Uint8Array, record: Entry]

export class IndexReader<Key, Value> {
  readonly #reader: TypedReader<Key, Value>
  readonly #indexes: RemoteIndexes
  readonly #index: DeclaredIndex

  constructor(reader: TypedReader<Key, Value>, name: string) {
    this.#reader = reader
    this.#indexes = indexesOf(reader.declaration)
    this.#index = this.#indexes.named(name)
  }

  ready(): Promise<void> {
    return this.#indexes.ready(this.#index)
  }

  async get(by: IndexKey, options: ReadOptions = {}): Promise<TypedEntry<Key, Value> | undefined> {
    for await (const [, entry] of this.#scan(exactly(by), 1, options)) return entry
    return undefined
  }

  async *range(options: IndexKeyRange & ReadOptions = {}): AsyncIterable<TypedEntry<Key, Value>> {
    warnOfIgnored(options, 'range')
    for await (const [, entry] of this.#scan(entryRange(options), options.limit ?? Infinity, options)) yield entry
  }

  count(options: IndexKeyRange & ReadOptions = {}): Promise<number> {
    checkListing(options, readOptionNames)
    return countOf(this.range(options))
  }

  page(options: IndexKeyRange & ReadOptions & PageCursor = {}): Promise<TypedPage<Key, Value>> {
    checkListing(options, [...readOptionNames, 'cursor'])
    return pageOf(entryRange(options), options, (range, limit) => this.#scan(range, limit, options))
  }

  async *#scan(range: ByteRange, limit: number, options: ReadOptions): AsyncIterable<Positioned<Key, Value>> {
    await this.#indexes.declare(options)
    if (limit === 0) return
    let count = 0
    for await (const [entry, record] of this.#withOwnWrites(range, this.#stored(range, limit, options))) {
      yield [entry, this.#reader.decodeEntry(record)]
      if (++count === limit) return
    }
  }

  async *#stored(range: ByteRange, expected: number, options: ReadOptions): AsyncIterable<Found> {
    const { raw, declaration } = this.#reader
    const { name, version } = this.#index.identity
    const entries = raw.in({ ...declaration.keyspace, index: { name, version } })
    for await (const found of entries.scan({ ...readOptionsOf(options), ...range }, expected)) {
      const { key: entry, keyOffset, value, revision } = found as IndexEntry
      const key = entry.subarray(keyOffset)
      const indexKey = toLatin1(entry.subarray(0, keyOffset - 1))
      if (this.#index.keysOf(key, value).some((one) => toLatin1(one) === indexKey))
        yield [entry, { key, value, revision }]
      else this.#index.warnOfChange()
    }
  }

  /** Replaces the stored entries of the records that a transaction has written. */
  async *#withOwnWrites({ gte, lt, reverse }: ByteRange, stored: AsyncIterable<Found>): AsyncIterable<Found> {
    const { raw } = this.#reader
    const operations = raw instanceof RemoteTransaction ? raw.operations : []
    const isBelow = (a: Uint8Array, b: Uint8Array): boolean => toLatin1(a) < toLatin1(b)
    const precedes = ([a]: Found, [b]: Found): boolean => (reverse ? isBelow(b, a) : isBelow(a, b))
    const written = new Set(operations.map(({ key }) => toLatin1(decodeBytes(key))))
    // Sorted so that the next entry is at the end of the array.
    const own = operations
      .filter(({ op }) => op === 'put')
      .map(({ key, value }) => ({ key: decodeBytes(key), value: decodeBytes(value), revision: 0 }))
      .flatMap((record) =>
        this.#index.keysOf(record.key, record.value).map((by): Found => [indexEntry(by, record.key), record]),
      )
      .filter(([entry]) => !(gte && isBelow(entry, gte)) && (!lt || isBelow(entry, lt)))
      .sort((a, b) => (precedes(a, b) ? 1 : -1))
    for await (const found of stored) {
      while (own.length > 0 && precedes(own.at(-1)!, found)) yield own.pop()!
      if (!written.has(toLatin1(found[1].key))) yield found
    }
    yield* own.reverse()
  }
}
