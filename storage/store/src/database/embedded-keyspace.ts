/** The keyspaces, batches and transactions of an embedded database. embedded.ts creates them. */

import { hasCode, MiB } from '@orbitkv/base'
import type { Change } from '@orbitkv/engine'
import type { StoreBatch } from '../batch.ts'
import { storeErrors } from '../errors.ts'
import type {
  KeyLifetime,
  KeyspaceWatch,
  KeyspaceWatchOptions,
  MergeCondition,
  MergeLifetime,
  MigrateOptions,
  PageOptions,
  ReadyOptions,
  TypedPage,
} from '../keyspaces/database-types.ts'
import { sealed } from '../keyspaces/typed-rules.ts'
import type {
  IndexReads,
  KeepExpiryOption,
  KeyspaceEntry,
  KeyspaceReads,
  KeyspaceTransaction,
  TypedEntry,
  TypedKeyspace,
  TypedRange,
} from '../keyspaces/types.ts'
import { checkKnownOptions, checkOptionNames, optionNames } from '../options.ts'
import { RunningReads } from '../transactions/running-reads.ts'
import type { Transaction } from '../transactions/types.ts'
import type { Snapshot } from '../types.ts'
import type {
  OrbitBatch,
  OrbitDatabase,
  OrbitIndex,
  OrbitIndexReads,
  OrbitKeyspace,
  OrbitKeyspaceBatch,
  OrbitKeyspaceReads,
  OrbitKeyspaceTransaction,
  OrbitSnapshot,
  OrbitTransaction,
} from './types.ts'

/** A server's limit on the conditions of one request, and on its operations. */
const callsMax = 10_000
/** The keys and values of a batch or transaction. Even as base64, they fit in the body that a server accepts by default. */
const writtenBytesMax = 16 * MiB

const putOptions = [...optionNames.typedExpiry, 'ifRevision', 'ifAbsent']

function checkCount(size: number, unit: string): void {
  if (size > callsMax) throw storeErrors.transaction_too_large({ size, unit, max: callsMax })
}

export function checkBytes(changes: readonly Change[]): void {
  let size = 0
  for (const { keyStart, keyEnd, valueStart, valueEnd } of changes) size += keyEnd - keyStart + valueEnd - valueStart
  if (size > writtenBytesMax) throw storeErrors.transaction_too_large({ size, unit: 'bytes', max: writtenBytesMax })
}

/** One attempt of a transaction, with what it has used so far. */
export class Attempt implements OrbitTransaction {
  declare readonly '~sealed': 'transaction'
  readonly tx: Transaction
  readonly reads: RunningReads = new RunningReads()
  /** The failure of a put with `ifAbsent`. A client learns of it only after the put has returned, so it ends the attempt. */
  conflict: unknown
  #readCount: number
  #writeCount = 0

  constructor(tx: Transaction, isReadOnly: boolean | undefined) {
    this.tx = tx
    this.#readCount = isReadOnly ? Number.NEGATIVE_INFINITY : 0
  }

  countReads(count: number): void {
    this.#readCount += count
    checkCount(this.#readCount, 'reads')
  }

  countWrite(): void {
    this.reads.noteWrite()
    checkCount(++this.#writeCount, 'writes')
  }
}

export class EmbeddedBatch implements OrbitBatch {
  declare readonly '~sealed': 'batch'
  readonly target: StoreBatch

  constructor(target: StoreBatch) {
    this.target = target
  }

  get size(): number {
    return this.target.size
  }

  async commit(options = {}): Promise<number> {
    checkKnownOptions(options, [], 'commit')
    checkCount(this.size, 'writes')
    checkBytes(this.target.changes)
    return this.target.commit()
  }
}

/** Makes a call that fails by rejecting. An `async` method would cost three more microtasks. */
function checked<Result>(
  call: string,
  options: unknown,
  known: readonly string[],
  run: () => Promise<Result>,
): Promise<Result> {
  try {
    if (options !== undefined) checkKnownOptions(options, known, call)
    return run()
  } catch (error) {
    return Promise.reject(error)
  }
}

/** Makes a read, which an attempt counts and tracks. */
function read<Result>(
  attempt: Attempt | undefined,
  call: string,
  ignored: unknown,
  run: () => Promise<Result>,
  count = 1,
): Promise<Result> {
  return checked(
    call,
    ignored,
    [],
    attempt === undefined
      ? run
      : () => {
          attempt.countReads(count)
          return attempt.reads.track(run())
        },
  )
}

function scan<Item>(attempt: Attempt | undefined, range: AsyncIterable<Item>): AsyncIterable<Item> {
  attempt?.countReads(1)
  return attempt?.reads.trackSteps(range) ?? range
}

function indexOf<Value, Key>(index: IndexReads<Key, Value>, attempt?: Attempt): OrbitIndexReads<Value, Key> {
  return sealed<Omit<OrbitIndexReads<Value, Key>, '~sealed'>, 'index'>({
    get: (by, ignored?: never) => read(attempt, 'get', ignored, () => index.getAsync(by)),
    range: (options) => scan(attempt, index.rangeAsync(options)),
    count: (options) => read(attempt, 'count', undefined, () => index.count(options)),
    page: (options) => read(attempt, 'page', undefined, () => index.page(options)),
  })
}

type Source<Key, Value, IndexName> = KeyspaceReads<Key, Value> & { index(name: IndexName): IndexReads<Key, Value> }

class Reads<Value, Key, IndexName extends string> implements OrbitKeyspaceReads<Value, Key, IndexName> {
  declare readonly '~sealed': 'keyspace'
  readonly #source: Source<Key, Value, IndexName>
  readonly #attempt: Attempt | undefined

  constructor(source: Source<Key, Value, IndexName>, attempt?: Attempt) {
    this.#source = source
    this.#attempt = attempt
  }

  get(key: Key, ignored?: never): Promise<Value | undefined> {
    return read(this.#attempt, 'get', ignored, () => this.#source.getAsync(key))
  }

  getEntry(key: Key, ignored?: never): Promise<KeyspaceEntry<Key, Value> | undefined> {
    return read(this.#attempt, 'getEntry', ignored, () => this.#source.getEntryAsync(key))
  }

  getMany(keys: readonly Key[], ignored?: never): Promise<(Value | undefined)[]> {
    const count = Array.isArray(keys) ? keys.length : 1
    return read(this.#attempt, 'getMany', ignored, () => this.#source.getManyAsync(keys), count)
  }

  has(key: Key, ignored?: never): Promise<boolean> {
    return read(this.#attempt, 'has', ignored, () => this.#source.hasAsync(key))
  }

  range(options?: TypedRange<Key>): AsyncIterable<TypedEntry<Key, Value>> {
    return scan(this.#attempt, this.#source.rangeAsync(options))
  }

  count(options?: TypedRange<Key>): Promise<number> {
    return read(this.#attempt, 'count', undefined, () => this.#source.count(options))
  }

  page(options?: TypedRange<Key> & PageOptions<Key, Value>): Promise<TypedPage<Key, Value>> {
    return read(this.#attempt, 'page', undefined, () => this.#source.page(options))
  }

  index(name: IndexName): OrbitIndexReads<Value, Key> {
    return indexOf(this.#source.index(name), this.#attempt)
  }
}

/** Here and below, a write passes the input of the keyspace's schema as a value, and the keyspace validates it. */
class Buffered<Value, Key, IndexName extends string, Input>
  extends Reads<Value, Key, IndexName>
  implements OrbitKeyspaceTransaction<Value, Key, IndexName, Input>
{
  readonly #target: KeyspaceTransaction<Key, Value, IndexName>
  readonly #attempt: Attempt

  constructor(target: KeyspaceTransaction<Key, Value, IndexName>, attempt: Attempt) {
    super(target, attempt)
    this.#target = target
    this.#attempt = attempt
  }

  put(key: Key, value: Input, options?: KeyLifetime & KeepExpiryOption & { readonly ifAbsent?: boolean }): void {
    this.#attempt.countWrite()
    if (options?.ifAbsent) this.#attempt.countReads(1)
    try {
      this.#target.put(key, value as Input & Value, options)
    } catch (error) {
      if (!hasCode(error, 'store.conflict')) throw error
      this.#attempt.conflict ??= error
    }
  }

  merge(
    key: Key,
    change: (value: Value | undefined) => Input | undefined,
    options?: MergeLifetime,
  ): Promise<Value | undefined> {
    return this.#afterReading(key, () => this.#target.merge(key, change as () => (Input & Value) | undefined, options))
  }

  increment(key: Key, by?: Value & (number | bigint), options?: KeyLifetime): Promise<Value> {
    return this.#afterReading(key, () => this.#target.increment(key, by, options))
  }

  /** Loads a record without blocking, and then changes it in one step. */
  async #afterReading<Result>(key: Key, write: () => Result): Promise<Result> {
    await this.has(key)
    this.#attempt.countWrite()
    return write()
  }

  delete(key: Key, ignored?: never): void {
    checkOptionNames(ignored, [], 'a delete in a transaction')
    this.#attempt.countWrite()
    this.#target.delete(key)
  }
}

export class EmbeddedKeyspace<Value, Key, IndexName extends string, Input>
  extends Reads<Value, Key, IndexName>
  implements OrbitKeyspace<Value, Key, IndexName, Input>
{
  readonly name: string
  readonly #target: TypedKeyspace<Key, Value, IndexName>
  readonly #database: OrbitDatabase

  constructor(target: TypedKeyspace<Key, Value, IndexName>, database: OrbitDatabase) {
    super(target)
    this.name = target.name
    this.#target = target
    this.#database = database
  }

  override index(name: IndexName): OrbitIndex<Value, Key> {
    const index = this.#target.index(name)
    const ready = (options?: ReadyOptions): Promise<void> => index.ready(options)
    return Object.assign(indexOf(index), { ready })
  }

  put(key: Key, value: Input, options?: KeyLifetime & KeepExpiryOption): Promise<number> {
    return checked('put', options, putOptions, () => this.#target.put(key, value as Input & Value, options))
  }

  delete(key: Key, options?: { readonly ifRevision?: number }): Promise<boolean> {
    return checked('delete', options, ['ifRevision'], () => this.#target.delete(key, options))
  }

  merge(
    key: Key,
    change: (value: Value | undefined) => Input | undefined,
    options?: MergeLifetime & MergeCondition,
  ): Promise<Value | undefined> {
    const changeValue = change as (value: Value | undefined) => (Input & Value) | undefined
    return checked('merge', options, optionNames.update, () => this.#target.merge(key, changeValue, options))
  }

  increment(key: Key, by?: Value & (number | bigint), options?: KeyLifetime): Promise<Value> {
    return checked('increment', options, optionNames.update, () => this.#target.increment(key, by, options))
  }

  migrate<Old = Value>(change: (value: Old, key: Key) => Input | undefined, options?: MigrateOptions): Promise<number> {
    return this.#target.migrate(change as (value: Old, key: Key) => (Input & Value) | undefined, options)
  }

  clear(options?: TypedRange<Key>): Promise<number> {
    return this.#target.clear(options)
  }

  watch(options?: KeyspaceWatchOptions<Key>): KeyspaceWatch<Key, Value> {
    return this.#target.watch(options)
  }

  batch(shared: OrbitBatch = this.#database.batch()): OrbitKeyspaceBatch<Input, Key> {
    if (!(shared instanceof EmbeddedBatch))
      throw storeErrors.bad_argument({ name: 'batch', expected: 'a batch of this database', found: typeof shared })
    const target = this.#target.batch(shared.target)
    const writes: OrbitKeyspaceBatch<Input, Key> = sealed({
      put: (key: Key, value: Input, options?: KeyLifetime) =>
        target.put(key, value as Input & Value, options) && writes,
      delete(key: Key, ignored?: never) {
        checkOptionNames(ignored, [], 'a delete in a batch')
        return target.delete(key) && writes
      },
      get size() {
        return shared.size
      },
      commit: (ignored?: never) => shared.commit(ignored),
    })
    return writes
  }

  at(snapshot: OrbitSnapshot): OrbitKeyspaceReads<Value, Key, IndexName> {
    return new Reads(this.#target.at(snapshot as OrbitSnapshot & Snapshot))
  }

  in(attempt: OrbitTransaction): OrbitKeyspaceTransaction<Value, Key, IndexName, Input> {
    if (!(attempt instanceof Attempt))
      throw storeErrors.bad_argument({ name: 'tx', expected: 'a transaction of this database', found: typeof attempt })
    return new Buffered(this.#target.in(attempt.tx), attempt)
  }

  dropIndex(name: string, ignored?: never): Promise<void> {
    return checked('dropIndex', ignored, [], () => this.#target.dropIndex(name))
  }
}
