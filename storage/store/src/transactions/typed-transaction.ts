/** A typed keyspace inside a transaction, as returned by `TypedKeyspace.in`. */

import { fromLatin1, toLatin1 } from '@orbitkv/bytes/portable'
import type { Change, Keyspace, Range, RecordView } from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import { keepsLifetime, lifetimeAfter } from '../kept-expiry.ts'
import { sumOf } from '../keyspaces/counters.ts'
import type { MergeLifetime } from '../keyspaces/database-types.ts'
import { EntryCheck } from '../keyspaces/entry-check.ts'
import { EntryReader, type Found, type OwnWrites } from '../keyspaces/index-reader.ts'
import { lifetimeOfMerge, merged } from '../keyspaces/merged.ts'
import { asStored, declaredIndex, type Reading } from '../keyspaces/reading.ts'
import type { StoreIndex } from '../keyspaces/store-index.ts'
import { TypedReader } from '../keyspaces/typed-reader.ts'
import type { KeepExpiryOption, KeyspaceTransaction } from '../keyspaces/types.ts'
import { checkFunction, checkKnownOptions, checkOptionNames, optionNames } from '../options.ts'
import type { toBytes } from '../reader.ts'
import type { ExpiryOptions } from '../types.ts'
import type { StoreTransaction } from './transaction.ts'

const putOptionNames = [...optionNames.typedExpiry, 'ifAbsent']

interface Put {
  readonly change: Change
  /** Set if the schema has dropped fields. Returns the change that keeps those of a record, by default the key's newest. */
  readonly over?: (record?: RecordView) => Change
}

/** Encodes a keyspace's puts and deletes as changes. */
export interface ChangesOf<Key, Value> {
  put(key: Key, value: Value, options: ExpiryOptions & KeepExpiryOption, bytesOf?: typeof toBytes): Put
  /** Stores a value without passing it through the schema. */
  store(key: Key, value: Value, options: ExpiryOptions & KeepExpiryOption, bytesOf?: typeof toBytes): Change
  delete(key: Key, bytesOf?: typeof toBytes): Change
}

/** Index reads inside a transaction. They include its own writes, which have no stored entries yet. */
class TransactionIndex<Key, Value> extends EntryReader<Key, Value> {
  readonly #tx: StoreTransaction
  readonly #keyspace: Keyspace

  constructor(reading: Reading<Key, Value>, index: StoreIndex, tx: StoreTransaction) {
    super(reading, index)
    this.#tx = tx
    this.#keyspace = reading.keyspace.record.id
  }

  protected override newCheck(range: Range): EntryCheck {
    const { accessed } = this.#tx
    const places = accessed.writes === 0 ? undefined : accessed.orderOf(this.#keyspace, this.storeIndex).placesNow()
    const wasPlace = (entry: Uint8Array, key: Uint8Array): boolean =>
      places?.(toLatin1(entry), accessed.find(this.#keyspace, key, 0, key.length)) ?? true
    return new EntryCheck(this.storeIndex.functions, { range, wasPlace })
  }

  /** A transaction records each range that it starts, so it must not start one twice. */
  protected override entriesInMemory(): undefined {
    return undefined
  }

  protected override ownWrites(range: Range): OwnWrites | undefined {
    const { accessed } = this.#tx
    if (accessed.writes === 0) return undefined
    const rest = accessed.orderOf(this.#keyspace, this.storeIndex).starts.restOf(range)
    const noteStored = ({ entry, key }: Found): void => {
      const own = accessed.find(this.#keyspace, key, 0, key.length)
      rest.note(entry, own >= 0 && accessed.written(own) !== undefined)
    }
    return { entries: this.#ownEntries(range), storedRange: rest.range, noteStored }
  }

  *#ownEntries(range: Range): Generator<Found, undefined> {
    const { accessed } = this.#tx
    for (const [position, entry] of accessed.writesIn(this.#keyspace, range, this.storeIndex))
      yield { entry: fromLatin1(position), key: accessed.copyKey(entry) }
  }
}

export class TypedTransaction<Key, Value, IndexName extends string>
  extends TypedReader<Key, Value>
  implements KeyspaceTransaction<Key, Value, IndexName>
{
  readonly #tx: StoreTransaction
  readonly #changes: ChangesOf<Key, Value>

  constructor(reading: Reading<Key, Value>, tx: StoreTransaction, changes: ChangesOf<Key, Value>) {
    super({ ...reading, ...tx.reading })
    this.#tx = tx
    this.#changes = changes
  }

  put(key: Key, value: Value, options: ExpiryOptions & KeepExpiryOption & { readonly ifAbsent?: boolean } = {}): void {
    checkKnownOptions(options, putOptionNames, 'a put in a transaction')
    const { change, over } = this.#changes.put(key, value, options)
    if (options.ifAbsent && this.has(key)) {
      const { revision } = this.#tx.find(change.keyspace, change.key, 0, change.key.length)!
      throw storeErrors.conflict({ found: revision, expected: 0 })
    }
    const stored = over && this.has(key) && this.#tx.find(change.keyspace, change.key, 0, change.key.length)
    this.#write(stored ? over(stored) : change)
  }

  merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options: MergeLifetime = {},
  ): Value | undefined {
    checkKnownOptions(options, optionNames.expiry, 'a merge in a transaction')
    checkFunction(change, 'change')
    const { codecs, keyspace } = this.reading
    const stored = new TypedReader(asStored(this.reading))
    const value = merged(change, () => stored.get(key), codecs.schema, keyspace.record.name, key)
    if (value === undefined) this.delete(key)
    else this.#write(this.#changes.store(key, value, lifetimeOfMerge(options)))
    return value
  }

  increment(key: Key, by?: Value & (number | bigint), options?: ExpiryOptions): Value {
    const { codecs, keyspace } = this.reading
    return this.merge(
      key,
      (value) => sumOf(keyspace.record.name, codecs.value, key, value, by) as Value,
      options,
    ) as Value
  }

  #write(change: Change): void {
    const { keyspace, key: bytes, value: valueBytes } = change
    const { expiresAt, lease } = keepsLifetime(change)
      ? lifetimeAfter(change, this.#tx.find(keyspace, bytes, 0, bytes.length))
      : change
    this.#tx.write(keyspace, bytes, 0, bytes.length, valueBytes, expiresAt, lease)
  }

  index(name: IndexName): EntryReader<Key, Value> {
    return new TransactionIndex(this.reading, declaredIndex(this.reading, name), this.#tx)
  }

  delete(key: Key, ignored?: never): void {
    checkOptionNames(ignored, [], 'a delete in a transaction')
    const { keyspace, key: bytes } = this.#changes.delete(key)
    this.#tx.write(keyspace, bytes, 0, bytes.length, undefined, 0, 0)
  }
}
