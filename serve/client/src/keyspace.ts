/** Typed keyspaces. The client applies codecs and schemas as the embedded store does. */

import type { OrbitBatch, OrbitSnapshot, OrbitTransaction, Sealed } from '@orbitkv/store/database'
import type { RunningReads } from '@orbitkv/store/typed-queries'
import {
  argumentErrors,
  badRecord,
  checkKeyspace,
  encodedBounds,
  encodedValue,
  encodedWatch,
  isRestored,
  type KeepExpiryOption,
  type KeyspaceDefinition,
  type KeyspaceEntry,
  type MigrateOptions,
  type PageOptions,
  sealed,
  shown,
  type TypedPage,
  validated,
} from '@orbitkv/store/typed-rules'
import type { PackedOutcome } from '@orbitkv/wire'
import { AtomicBatch } from './atomic-batch.ts'
import { Declaration } from './declaration.ts'
import {
  bytesFrom,
  checkInteger,
  checkNames,
  checkOptions,
  deleteOperation,
  type NamedKeyspace,
  type Operation,
  putOperation,
  refuseOption,
  toBytes,
} from './encoding.ts'
import { clientErrors } from './errors.ts'
import { hashOf } from './key-turns.ts'
import type {
  Index,
  KeyspaceBatch,
  KeyspaceOptions,
  KeyspaceReader,
  KeyspaceTransaction,
  MergeOptions,
  TypedChange,
  TypedEntry,
  TypedKeyspace,
  TypedRange,
  TypedWatchOptions,
} from './keyspace-types.ts'
import type { IndexReader, LoadQueries } from './queries/index.ts'
import type { Merged, QueuedMerge } from './queries/merges.ts'
import type { RemoteTransaction } from './queries/transaction.ts'
import { Reads, type Remote, type RemoteReader, RemoteSnapshot } from './reader.ts'
import type {
  BatchBuilder,
  Bytes,
  CallOptions,
  DeleteOptions,
  Entry,
  PutOptions,
  RangeOptions,
  ReadOptions,
  Snapshot,
  Transaction,
  Watch,
  WriteOptions,
} from './types.ts'
import { watchChanges } from './watch.ts'
import { checkDelete, checkPut, RemoteWriter } from './writer.ts'

type Change<Value> = (value: Value | undefined) => Value | undefined

export class TypedReader<Key, Value>
  extends Reads<Key, Value, TypedRange<Key> & ReadOptions, TypedEntry<Key, Value>>
  implements KeyspaceReader<Key, Value, string>
{
  declare readonly '~sealed': 'keyspace'
  declare readonly name: string
  declare readonly declaration: Declaration
  declare readonly codecs: KeyspaceOptions<Key, Value>
  declare readonly raw: RemoteReader | RemoteTransaction
  declare protected readonly loadQueries: LoadQueries

  constructor(declaration: Declaration, codecs: KeyspaceOptions<Key, Value>, raw: RemoteReader | RemoteTransaction) {
    super()
    this.name = declaration.keyspace.name
    this.declaration = declaration
    this.codecs = codecs
    this.raw = raw
    this.loadQueries = declaration.remote.transport.loadQueries
  }

  index(name: string): Index<Key, Value> & Sealed<'index'> {
    if (!this.declaration.indexes.has(name)) throw argumentErrors.no_such_index({ keyspace: this.name, index: name })
    const load = async (): Promise<IndexReader<Key, Value>> => new (await this.loadQueries()).IndexReader(this, name)
    const get: Index<Key, Value>['get'] = (by, options) => this.#track(load().then((index) => index.get(by, options)))
    const entries: Index<Key, Value>['range'] = async function* (options) {
      yield* (await load()).range(options)
    }
    const range: typeof entries = (options) => this.#reads?.trackSteps(entries(options)) ?? entries(options)
    return sealed<Index<Key, Value>, 'index'>({
      get,
      getAsync: get,
      range,
      rangeAsync: range,
      count: (options) => this.#track(load().then((index) => index.count(options))),
      page: (options) => this.#track(load().then((index) => index.page(options))),
      ready: async (options) => (await load()).ready(options),
    })
  }

  get #reads(): RunningReads | undefined {
    return isTransaction(this.raw) ? this.raw.execution.reads : undefined
  }

  #track<Result>(read: Promise<Result>): Promise<Result> {
    return this.#reads?.track(read) ?? read
  }

  async get(key: Key, options?: ReadOptions): Promise<Value | undefined> {
    const encoded = this.codecs.key.encode(key)
    const bytes = await this.raw.get(encoded, options)
    const checking = bytes && this.codecChecked(encoded)
    if (checking !== undefined) await this.#track(checking)
    return bytes && this.decodeValue(key, bytes)
  }

  async getEntry(key: Key, options?: ReadOptions): Promise<KeyspaceEntry<Key, Value> | undefined> {
    const entry = await this.raw.getEntry(this.codecs.key.encode(key), options)
    const checking = entry && this.codecChecked(entry.key)
    if (checking !== undefined) await this.#track(checking)
    return entry && { ...entry, ...this.decodeEntry(entry) }
  }

  async has(key: Key, options?: ReadOptions): Promise<boolean> {
    return this.raw.has(this.codecs.key.encode(key), options)
  }

  async *range(options: TypedRange<Key> & ReadOptions = {}): AsyncIterable<TypedEntry<Key, Value>> {
    for await (const entry of this.raw.range(this.encodeRange(options))) {
      const checking = this.codecChecked(entry.key)
      if (checking !== undefined) await this.#track(checking)
      yield this.decodeEntry(entry)
    }
  }

  async count(options?: TypedRange<Key> & ReadOptions): Promise<number> {
    return this.#track(this.loadQueries().then((queries) => queries.count(this, options)))
  }

  async page(options?: TypedRange<Key> & ReadOptions & PageOptions<Key, Value>): Promise<TypedPage<Key, Value>> {
    return this.#track(this.loadQueries().then((queries) => queries.page(this, options)))
  }

  encodeRange(options: TypedRange<Key> & ReadOptions): RangeOptions {
    checkNames(options, 'range')
    const bounds = encodedBounds(this.codecs.key, options, toBytes)
    const { prefix: _prefix, gt: _gt, gte: _gte, lt: _lt, lte: _lte, ...rest } = options
    return { ...rest, ...bounds }
  }

  /** What a call must wait for before it decodes or writes a value, if anything. See `Declaration.checkCodec`. */
  codecChecked(key: Bytes, write?: CallOptions): Promise<void> | undefined {
    // The code that adds a schema's defaults is loaded with the queries.
    return write || !this.codecs.schema || this.loadQueries.loaded
      ? this.declaration.checkCodec(this.codecs.value.name, key, write)
      : this.loadQueries().then(() => this.codecChecked(key))
  }

  /** Whether a write needs no comparison of the value codec. */
  get isChecked(): boolean {
    return this.declaration.ofWrites.get(this.codecs.value.name) === null
  }

  decodeEntry(entry: Entry): TypedEntry<Key, Value> {
    const key = this.decodeKey(entry.key)
    return { key, value: this.decodeValue(key, entry.value), revision: entry.revision }
  }

  decodeValue(key: Key, bytes: Uint8Array): Value {
    try {
      const { value: codec, schema } = this.codecs
      const value = codec.decode(bytes, 0, bytes.length)
      return schema ? this.loadQueries.loaded!.withDefaults(value, this.codecs) : value
    } catch (cause) {
      throw badRecord(this.name, shown(key), cause)
    }
  }

  decodeKey(bytes: Uint8Array): Key {
    try {
      return this.codecs.key.decode(bytes, 0, bytes.length)
    } catch (cause) {
      throw badRecord(this.name, shown(bytes), cause)
    }
  }
}

export class RemoteKeyspace<Key, Value> extends TypedReader<Key, Value> implements TypedKeyspace<Key, Value, string> {
  readonly #remote: Remote
  readonly #keyspace: NamedKeyspace
  declare readonly raw: RemoteWriter

  constructor(remote: Remote, name: string, options: KeyspaceDefinition<Key, Value, string>) {
    checkKeyspace(name, options)
    const keyspace = { name, keyCodec: options.key.name }
    const known = remote.declarations.get(name)
    const declaration = known?.keyspace.keyCodec === keyspace.keyCodec ? known : new Declaration(remote, keyspace)
    for (const index of Object.keys(options.indexes ?? {})) {
      declaration.indexes.set(index, options as never)
      declaration.isIndexed = true
    }
    // A handle with a wrong key codec must not displace the indexes of the right one.
    if (!known?.indexes.size || declaration.indexes.size > 0) remote.declarations.set(name, declaration)
    super(declaration, options, new RemoteWriter(remote, { keyspace }))
    this.#remote = remote
    this.#keyspace = keyspace
  }

  async put(key: Key, value: Value, options: PutOptions & KeepExpiryOption = {}): Promise<number> {
    const [encodedKey, encoded, passing] = this.encode(key, value)
    const ifRevision = checkPut(options, 'a typed put')
    const { ttl, lease } = options
    const keepExpiry = options.keepExpiry || undefined
    const keyspace = this.#keyspace
    if (this.isChecked && !this.declaration.isIndexed && !passing) {
      const operation = {
        op: 'put',
        keyspace,
        key: encodedKey,
        value: encoded,
        ttl,
        lease,
        ifRevision,
        keepExpiry,
      } as const
      return await this.#remote.batcher.run(operation, options)
    }
    const operation = { ...putOperation(keyspace, encodedKey, encoded), ttl, lease, keepExpiry, passing }
    return (await this.#writeIndexed(operation, ifRevision, options)).revision
  }

  async delete(key: Key, options: DeleteOptions = {}): Promise<boolean> {
    const encoded = this.codecs.key.encode(key)
    if (!this.declaration.isIndexed) return this.raw.delete(encoded, options)
    const operation = deleteOperation(this.#keyspace, encoded)
    return (await this.#writeIndexed(operation, checkDelete(options), options)).deleted === 1
  }

  #writeIndexed(operation: Operation, ifRevision: number | undefined, options: WriteOptions): Promise<PackedOutcome> {
    const remote = this.#remote
    const write = async (given: WriteOptions): Promise<PackedOutcome> => {
      if (operation.op === 'put') await this.codecChecked(operation.key, given)
      return await (await this.loadQueries()).writeOne(remote, operation, ifRevision, given)
    }
    const hashes = [hashOf(this.#keyspace, operation.key)]
    const kind = this.declaration.indexes.size > 0 || operation.passing ? 'indexed' : 'batch'
    return remote.turns.run(kind, hashes, write, options, remote.transport.timeoutOf(options))
  }

  async clear(options?: TypedRange<Key>): Promise<number> {
    return (await this.loadQueries()).clear(this, options)
  }

  async migrate<Old>(change: (value: Old, key: Key) => Value | undefined, options?: MigrateOptions): Promise<number> {
    return (await this.loadQueries()).migrate(this, change, options)
  }

  async dropIndex(name: string): Promise<void> {
    return (await this.loadQueries()).indexesOf(this.declaration).drop(name)
  }

  batch(
    shared: BatchBuilder | OrbitBatch = new AtomicBatch(this.#remote),
  ): KeyspaceBatch<Key, Value> & Sealed<'writes'> {
    if (!(shared instanceof AtomicBatch))
      throw clientErrors.bad_argument({ name: 'batch', expected: 'one of client.batch()' })
    const view: KeyspaceBatch<Key, Value> = {
      put: (key, value, options) => {
        const [encodedKey, encoded, passing] = this.encode(key, value)
        shared.putIn(this.#keyspace, encodedKey, encoded, options, passing)
        if (!this.isChecked || passing) shared.checks.push((given) => this.codecChecked(encodedKey, given))
        return view
      },
      delete: (key, ignored?: never) => shared.deleteIn(this.#keyspace, this.codecs.key.encode(key), ignored) && view,
      get size() {
        return shared.size
      },
      commit: (options) => shared.commit(options),
    }
    return sealed(view)
  }

  async merge(key: Key, change: Change<Value>, options: MergeOptions = {}): Promise<Value | undefined> {
    if (typeof change !== 'function') throw clientErrors.bad_argument({ name: 'change', expected: 'a function' })
    const { transport, turns } = this.#remote
    const merge = this.#mergeOf(key, change, options)
    const hash = hashOf(this.#keyspace, merge.bytes)
    const last = turns.last.get(hash)?.merge
    if (last !== undefined) last.next = merge
    const run = async (given: MergeOptions): Promise<Merged> => {
      await this.codecChecked(merge.bytes, given)
      return await (await this.loadQueries()).merge(merge, given)
    }
    return (await turns.run('merge', [hash], run, options, transport.timeoutOf(options), { merge })).value as Value
  }

  async increment(key: Key, by?: Value & (number | bigint), options: MergeOptions = {}): Promise<Value> {
    // A merge runs only once the queries have loaded, and takes its turn meanwhile.
    const add = (value: Value | undefined): Value =>
      this.loadQueries.loaded!.sumOf(this.name, this.codecs.value, key, value, by) as Value
    const adding = this.loadQueries.loaded?.increment(this.#mergeOf(key, add, options), by)
    return ((adding && (await adding)) ?? (await this.merge(key, add, options))) as Value
  }

  watch(options: TypedWatchOptions<Key> = {}): Watch<TypedChange<Key, Value>> {
    checkNames(options, 'watch')
    const { key: _key, prefix: _prefix, range: _range, ...rest } = options
    const raw = { ...rest, ...encodedWatch(this.codecs.key, options, toBytes) }
    return watchChanges(this.#remote.transport, raw, this.#keyspace, async (change) => {
      await this.codecChecked(change.key)
      const key = this.decodeKey(change.key)
      return change.kind === 'put' ? { ...change, key, value: this.decodeValue(key, change.value) } : { ...change, key }
    })
  }

  at(snapshot: Snapshot | OrbitSnapshot): TypedReader<Key, Value> {
    if (!(snapshot instanceof RemoteSnapshot))
      throw clientErrors.bad_argument({ name: 'snapshot', expected: 'one of client.snapshot()' })
    return new TypedReader(this.declaration, this.codecs, snapshot.in(this.#keyspace))
  }

  in(tx: Transaction | OrbitTransaction): KeyspaceTransaction<Key, Value, string> & TypedReader<Key, Value> {
    if (!isTransaction(tx)) throw clientErrors.bad_argument({ name: 'tx', expected: 'that of client.transact()' })
    return this.loadQueries.loaded!.keyspaceIn(this, tx.in(this.#keyspace))
  }

  #mergeOf(key: Key, change: Change<Value>, options: MergeOptions): QueuedMerge {
    checkOptions(options)
    checkInteger('lease', options.lease, 0)
    checkInteger('ifRevision', options.ifRevision, 0)
    refuseOption(options, 'idempotencyKey', 'each attempt of a merge is a different write')
    checkNames(options, 'merge')
    const bytes = bytesFrom(toBytes(this.codecs.key.encode(key), 'key'))
    return { handle: this, key, bytes, change, options } as QueuedMerge
  }

  encode(key: Key, value: Value): [key: Bytes, value: Bytes, passing: Operation['passing']] {
    const { key: codec, schema } = this.codecs
    const output = schema ? validated(schema, this.name, key, value) : value
    return [codec.encode(key), this.encodeValue(key, output), schema && this.#passing(key, value, output)]
  }

  #passing(key: Key, value: Value, output: Value): Operation['passing'] {
    const { loaded } = this.loadQueries
    if (loaded) return loaded.passing(this, key, value, output)
    // The caller may change its value before the code has loaded. A copy would lose a class or a function.
    try {
      const copy = structuredClone(value)
      if (isRestored(value, copy)) value = copy
    } catch {}
    return () => this.#passing(key, value, output)?.()
  }

  encodeValue(key: Key, value: Value): Bytes {
    return encodedValue(this.name, this.codecs.value, key, value)
  }
}

/** The class itself is loaded only with the first transaction. */
function isTransaction(given: unknown): given is RemoteTransaction {
  return Object(given).execution?.remote !== undefined
}
