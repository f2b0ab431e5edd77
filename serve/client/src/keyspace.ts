/** Typed keyspaces. The client applies codecs and schemas as the embedded store does; the server sees only bytes. */

import {
  argumentErrors,
  badRecord,
  checkKeyspace,
  encodedBounds,
  encodedValue,
  encodedWatch,
  isBuiltIn,
  type KeepExpiryOption,
  type KeyspaceDefinition,
  type KeyspaceEntry,
  keepsExpiry,
  type PageCursor,
  shown,
  sumOf,
  type TypedPage,
  validated,
} from '@orbitkv/store/typed-rules'
import type { PackedOutcome } from '@orbitkv/wire'
import { AtomicBatch } from './atomic-batch.ts'
import { Declaration } from './declaration.ts'
import {
  bytesFrom,
  checkExpiry,
  checkInteger,
  checkNames,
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
  ClientIndex,
  ClientKeyspace,
  KeyspaceBatch,
  KeyspaceOptions,
  KeyspaceReader,
  KeyspaceTransaction,
  MergeOptions,
  TypedChange,
  TypedEntry,
  TypedRange,
  TypedWatchOptions,
} from './keyspace-types.ts'
import { revisionWeight } from './limits.ts'
import type { IndexReader, LoadQueries } from './queries/index.ts'
import type { Merged, QueuedMerge } from './queries/merges.ts'
import { Reads, type Remote, type RemoteReader, RemoteSnapshot } from './reader.ts'
import { RemoteTransaction } from './transaction.ts'
import type {
  BatchBuilder,
  Bytes,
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
  implements KeyspaceReader<Key, Value>
{
  declare readonly name: string
  declare readonly declaration: Declaration
  declare readonly codecs: KeyspaceOptions<Key, Value>
  declare readonly raw: RemoteReader | RemoteTransaction
  declare readonly isStrict: boolean
  declare protected readonly loadQueries: LoadQueries

  constructor(declaration: Declaration, codecs: KeyspaceOptions<Key, Value>, raw: RemoteReader | RemoteTransaction) {
    super()
    this.name = declaration.keyspace.name
    this.declaration = declaration
    this.codecs = codecs
    this.raw = raw
    this.isStrict = declaration.remote.transport.isStrict
    this.loadQueries = declaration.remote.transport.loadQueries
  }

  index(name: string): ClientIndex<Key, Value> {
    if (!this.declaration.indexes.has(name)) throw argumentErrors.no_such_index({ keyspace: this.name, index: name })
    const load = async (): Promise<IndexReader<Key, Value>> => new (await this.loadQueries()).IndexReader(this, name)
    const get: ClientIndex<Key, Value>['get'] = async (by, options) => (await load()).get(by, options)
    const range: ClientIndex<Key, Value>['range'] = async function* (options) {
      yield* (await load()).range(options)
    }
    return {
      get,
      getAsync: get,
      range,
      rangeAsync: range,
      count: async (options) => (await load()).count(options),
      page: async (options) => (await load()).page(options),
      ready: async () => (await load()).ready(),
    }
  }

  async get(key: Key, options?: ReadOptions): Promise<Value | undefined> {
    const bytes = await this.raw.get(this.codecs.key.encode(key), options)
    return bytes && this.decodeValue(key, bytes)
  }

  async getEntry(key: Key, options?: ReadOptions): Promise<KeyspaceEntry<Key, Value> | undefined> {
    const entry = await this.raw.getEntry(this.codecs.key.encode(key), options)
    return entry && { ...entry, ...this.decodeEntry(entry) }
  }

  async has(key: Key, options?: ReadOptions): Promise<boolean> {
    return this.raw.has(this.codecs.key.encode(key), options)
  }

  async *range(options: TypedRange<Key> & ReadOptions = {}): AsyncIterable<TypedEntry<Key, Value>> {
    for await (const entry of this.raw.range(this.encodeRange(options))) yield this.decodeEntry(entry)
  }

  async count(options?: TypedRange<Key> & ReadOptions): Promise<number> {
    return (await this.loadQueries()).count(this, options)
  }

  async page(options?: TypedRange<Key> & ReadOptions & PageCursor): Promise<TypedPage<Key, Value>> {
    return (await this.loadQueries()).page(this, options)
  }

  encodeRange(options: TypedRange<Key> & ReadOptions): RangeOptions {
    checkNames(options, 'range', this.isStrict)
    const bounds = encodedBounds(this.codecs.key, options, toBytes)
    const { prefix: _prefix, gt: _gt, gte: _gte, lt: _lt, lte: _lte, ...rest } = options
    return { ...rest, ...bounds }
  }

  decodeEntry(entry: Entry): TypedEntry<Key, Value> {
    const key = this.decodeKey(entry.key)
    return { key, value: this.decodeValue(key, entry.value), revision: entry.revision }
  }

  decodeValue(key: Key, bytes: Uint8Array): Value {
    this.declaration.noteValueCodec(this.codecs.value.name, false)
    try {
      return this.codecs.value.decode(bytes, 0, bytes.length)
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

export class RemoteKeyspace<Key, Value> extends TypedReader<Key, Value> implements ClientKeyspace<Key, Value, string> {
  readonly #remote: Remote
  readonly #keyspace: NamedKeyspace
  readonly #raw: RemoteWriter

  constructor(remote: Remote, name: string, options: KeyspaceDefinition<Key, Value, string>) {
    checkKeyspace(name, options, remote.transport.isStrict)
    const keyspace = { name, keyCodec: options.key.name }
    const raw = new RemoteWriter(remote, { keyspace })
    const known = remote.declarations.get(name)
    const declaration =
      known?.keyspace.keyCodec === keyspace.keyCodec && known ? known : new Declaration(remote, keyspace)
    for (const index of Object.keys(options.indexes ?? {})) declaration.indexes.set(index, options as never)
    // A handle with a wrong key codec must not displace the indexes of the right one.
    if (!known?.indexes.size || declaration.indexes.size > 0) remote.declarations.set(name, declaration)
    super(declaration, options, raw)
    this.#remote = remote
    this.#keyspace = keyspace
    this.#raw = raw
  }

  async put(key: Key, value: Value, options: PutOptions & KeepExpiryOption = {}): Promise<number> {
    const [encodedKey, encoded] = this.#encode(key, value)
    const keepExpiry = keepsExpiry(options) || undefined
    const { transport, batcher } = this.#remote
    const ifRevision = checkPut(options, this.isStrict, 'a typed put')
    const { ttl, lease } = options
    const keyspace = this.#keyspace
    if (this.declaration.indexes.size === 0 && (!keepExpiry || transport.takesAllOperations)) {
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
      return await batcher.run(operation, options)
    }
    const operation = { ...putOperation(keyspace, encodedKey, encoded), ttl, lease, keepExpiry }
    return (await this.#writeIndexed(operation, ifRevision, options)).revision
  }

  async delete(key: Key, options: DeleteOptions = {}): Promise<boolean> {
    const encoded = this.codecs.key.encode(key)
    if (this.declaration.indexes.size === 0) return this.#raw.delete(encoded, options)
    const operation = deleteOperation(this.#keyspace, encoded)
    return (await this.#writeIndexed(operation, checkDelete(options, this.isStrict), options)).deleted === 1
  }

  #writeIndexed(operation: Operation, ifRevision: number | undefined, options: WriteOptions): Promise<PackedOutcome> {
    const remote = this.#remote
    const write = async (given: WriteOptions): Promise<PackedOutcome> =>
      await (await this.loadQueries()).writeOne(remote, operation, ifRevision, given)
    const hashes = [hashOf(this.#keyspace, operation.key)]
    return remote.turns.run('indexed', hashes, write, options, remote.transport.timeoutOf(options))
  }

  async clear(options?: TypedRange<Key>): Promise<number> {
    return (await this.loadQueries()).clear(this, options)
  }

  async dropIndex(name: string): Promise<void> {
    return (await this.loadQueries()).indexesOf(this.declaration).drop(name)
  }

  batch(shared: BatchBuilder = new AtomicBatch(this.#remote)): KeyspaceBatch<Key, Value> {
    if (!(shared instanceof AtomicBatch))
      throw clientErrors.bad_argument({ name: 'batch', expected: 'one of client.batch()' })
    const view: KeyspaceBatch<Key, Value> = {
      put: (key, value, options) => shared.putIn(this.#keyspace, ...this.#encode(key, value), options) && view,
      delete: (key, ignored?: never) => shared.deleteIn(this.#keyspace, this.codecs.key.encode(key), ignored) && view,
      get size() {
        return shared.size
      },
      commit: (options) => shared.commit(options),
    }
    return view
  }

  async merge(key: Key, change: Change<Value>, options: MergeOptions = {}): Promise<Value | undefined> {
    if (typeof change !== 'function') throw clientErrors.bad_argument({ name: 'change', expected: 'a function' })
    const { transport, turns } = this.#remote
    const merge = this.#mergeOf(key, change, options)
    const hash = hashOf(this.#keyspace, merge.bytes)
    const last = turns.last.get(hash)?.merge
    if (last !== undefined) last.next = merge
    const run = (given: MergeOptions): Promise<Merged> => this.#merge(merge, given)
    return (await turns.run('merge', [hash], run, options, transport.timeoutOf(options), { merge })).value as Value
  }

  async increment(key: Key, by?: Value & (number | bigint), options: MergeOptions = {}): Promise<Value> {
    const { transport, batcher, turns } = this.#remote
    const { value: codec, schema } = this.codecs
    const add = (value: Value | undefined): Value => sumOf(this.name, codec, key, value, by) as Value
    const step = by === undefined ? '' : typeof by === 'bigint' ? `${by}n` : Number.isFinite(by) ? `${by}` : undefined
    const isPlain = isBuiltIn(codec) && schema === undefined && this.declaration.indexes.size === 0
    const merge = this.#mergeOf(key, add, options)
    // Behind a merge, which may be giving way, it would hold up the commit of the transaction.
    const isFree = turns.last.get(hashOf(this.#keyspace, merge.bytes))?.kind !== 'merge'
    if (
      isPlain &&
      step !== undefined &&
      step.length < 32 &&
      transport.takesAllOperations &&
      transport.hasRoom &&
      isFree
    ) {
      const { ttl, lease } = options
      if (ttl !== undefined) checkExpiry({ ttl })
      this.declaration.noteValueCodec(codec.name, true)
      const value = `${codec.name} ${step}`
      const operation = { op: 'increment', keyspace: this.#keyspace, key: merge.bytes, value, ttl, lease } as const
      const sending = { alone: () => this.#merge(merge, options), weight: revisionWeight }
      const added = await batcher.run<PackedOutcome | Merged>(operation, options, sending)
      if ('value' in added) return added.value as Value
      const { found, failedCondition, isContested } = added
      // The shard has computed the same from this value, so this throws the reason of a refusal.
      const sum = add(found ? this.decodeValue(key, found.value) : undefined)
      if (isContested) await (await this.loadQueries()).giveWayInTurn(this.#remote, operation, options)
      if (failedCondition < 0) return sum
      this.encodeValue(key, sum)
    }
    return (await this.merge(key, add, options)) as Value
  }

  watch(options: TypedWatchOptions<Key> = {}): Watch<TypedChange<Key, Value>> {
    checkNames(options, 'watch', this.isStrict)
    const { key: _key, prefix: _prefix, range: _range, ...rest } = options
    const raw = { ...rest, ...encodedWatch(this.codecs.key, options, toBytes, this.isStrict) }
    return watchChanges(this.#remote.transport, raw, this.#keyspace, (change) => {
      const key = this.decodeKey(change.key)
      return change.kind === 'put' ? { ...change, key, value: this.decodeValue(key, change.value) } : { ...change, key }
    })
  }

  at(snapshot: Snapshot): TypedReader<Key, Value> {
    if (!(snapshot instanceof RemoteSnapshot))
      throw clientErrors.bad_argument({ name: 'snapshot', expected: 'one of client.snapshot()' })
    return new TypedReader(this.declaration, this.codecs, snapshot.in(this.#keyspace))
  }

  in(tx: Transaction): KeyspaceTransaction<Key, Value> & TypedReader<Key, Value> {
    if (!(tx instanceof RemoteTransaction))
      throw clientErrors.bad_argument({ name: 'tx', expected: 'that of client.transact()' })
    const raw = tx.in(this.#keyspace)
    const writes: Pick<KeyspaceTransaction<Key, Value>, 'put' | 'delete'> = {
      put: (key, value, options) => raw.put(...this.#encode(key, value), options),
      delete: (key, ignored?: never) => raw.delete(this.codecs.key.encode(key), ignored),
    }
    return Object.assign(new TypedReader(this.declaration, this.codecs, raw), writes)
  }

  #mergeOf(key: Key, change: Change<Value>, options: MergeOptions): QueuedMerge {
    checkInteger('lease', options.lease, 0)
    refuseOption(options, 'idempotencyKey', 'each attempt of a merge is a different write')
    checkNames(options, 'merge', this.isStrict)
    const bytes = bytesFrom(toBytes(this.codecs.key.encode(key), 'key'))
    this.#remote.transport.requireUpgraded('a typed keyspace')
    return { handle: this, key, bytes, change, options } as QueuedMerge
  }

  async #merge(merge: QueuedMerge, options: MergeOptions): Promise<Merged> {
    return await (await this.loadQueries()).merge(merge, options)
  }

  #encode(key: Key, value: Value): [key: Bytes, value: Bytes] {
    return [this.codecs.key.encode(key), this.encodeValue(key, this.validated(key, value))]
  }

  encodeValue(key: Key, value: Value): Bytes {
    this.declaration.noteValueCodec(this.codecs.value.name, true)
    return encodedValue(this.name, this.codecs.value, key, value, this.isStrict)
  }

  validated(key: Key, value: Value): Value {
    const { schema } = this.codecs
    return schema === undefined ? value : validated(schema, this.name, key, value)
  }
}
