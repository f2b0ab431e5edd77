/** Typed keyspaces. The client applies codecs and schemas as the embedded store does; the server sees only bytes. */

import { portableClock as clock } from '@orbitkv/runtime/portable'
import {
  badRecord,
  checkKeyspace,
  encodedBounds,
  encodedValue,
  merged,
  shown,
  sumOf,
  validated,
} from '@orbitkv/store/typed-codec'
import { AtomicBatch } from './atomic-batch.ts'
import { scopeOf } from './batcher.ts'
import {
  checkInteger,
  deleteOperation,
  encodeBytes,
  type NamedKeyspace,
  putOperation,
  refuseOption,
  toBytes,
  toLatin1,
} from './encoding.ts'
import { clientErrors } from './errors.ts'
import type {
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
import { type Remote, RemoteSnapshot } from './reader.ts'
import { backoffMs } from './retry.ts'
import { conflictAfter, RemoteTransaction, writeAtomically } from './transaction.ts'
import type {
  BatchBuilder,
  Bytes,
  DeleteOptions,
  PutOptions,
  Reader,
  ReadOptions,
  Snapshot,
  Transaction,
  Watch,
} from './types.ts'
import { watchChanges } from './watch.ts'
import { RemoteWriter } from './writer.ts'

type Change<Value> = (value: Value | undefined) => Value | undefined

class TypedReader<Key, Value> implements KeyspaceReader<Key, Value> {
  readonly name: string
  protected readonly codecs: KeyspaceOptions<Key, Value>
  readonly #raw: Reader

  constructor(name: string, codecs: KeyspaceOptions<Key, Value>, raw: Reader) {
    this.name = name
    this.codecs = codecs
    this.#raw = raw
  }

  async get(key: Key, options?: ReadOptions): Promise<Value | undefined> {
    const bytes = await this.#raw.get(this.codecs.key.encode(key), options)
    return bytes && this.decodeValue(key, bytes)
  }

  async getMany(keys: readonly Key[], options?: ReadOptions): Promise<(Value | undefined)[]> {
    if (!Array.isArray(keys)) throw clientErrors.bad_argument({ name: 'keys', expected: 'an array' })
    return Promise.all(keys.map((key) => this.get(key, options)))
  }

  async has(key: Key, options?: ReadOptions): Promise<boolean> {
    return this.#raw.has(this.codecs.key.encode(key), options)
  }

  async *range(options: TypedRange<Key> & ReadOptions = {}): AsyncIterable<TypedEntry<Key, Value>> {
    const bounds = encodedBounds(this.codecs.key, options, toBytes)
    const { prefix: _prefix, gt: _gt, gte: _gte, lt: _lt, lte: _lte, ...rest } = options
    for await (const entry of this.#raw.range({ ...rest, ...bounds })) {
      const key = this.decodeKey(entry.key)
      yield { key, value: this.decodeValue(key, entry.value), revision: entry.revision }
    }
  }

  readonly getAsync: KeyspaceReader<Key, Value>['get'] = (key, options) => this.get(key, options)
  readonly getManyAsync: KeyspaceReader<Key, Value>['getMany'] = (keys, options) => this.getMany(keys, options)
  readonly hasAsync: KeyspaceReader<Key, Value>['has'] = (key, options) => this.has(key, options)
  readonly rangeAsync: KeyspaceReader<Key, Value>['range'] = (options) => this.range(options)

  protected decodeValue(key: Key, bytes: Uint8Array): Value {
    try {
      return this.codecs.value.decode(bytes, 0, bytes.length)
    } catch (cause) {
      throw badRecord(this.name, shown(key), cause)
    }
  }

  protected decodeKey(bytes: Uint8Array): Key {
    try {
      return this.codecs.key.decode(bytes, 0, bytes.length)
    } catch (cause) {
      throw badRecord(this.name, shown(bytes), cause)
    }
  }
}

export class RemoteKeyspace<Key, Value> extends TypedReader<Key, Value> implements TypedKeyspace<Key, Value> {
  readonly #remote: Remote
  readonly #keyspace: NamedKeyspace
  readonly #raw: RemoteWriter
  /**
   * The most recently queued merge of each key. This client runs the merges of a key one at a time, so that they do not
   * conflict with each other.
   */
  readonly #merges = new Map<string, Promise<unknown>>()

  constructor(remote: Remote, name: string, options: KeyspaceOptions<Key, Value>) {
    checkKeyspace(name, options)
    refuseOption(options, 'indexes', 'only an embedded store can maintain them')
    const keyspace = { name, keyCodec: options.key.name }
    const raw = new RemoteWriter(remote, scopeOf(keyspace))
    super(name, options, raw)
    this.#remote = remote
    this.#keyspace = keyspace
    this.#raw = raw
  }

  async put(key: Key, value: Value, options?: PutOptions): Promise<number> {
    return this.#raw.put(...this.#encode(key, value), options)
  }

  async delete(key: Key, options?: DeleteOptions): Promise<boolean> {
    return this.#raw.delete(this.codecs.key.encode(key), options)
  }

  batch(shared: BatchBuilder = new AtomicBatch(this.#remote)): KeyspaceBatch<Key, Value> {
    if (!(shared instanceof AtomicBatch))
      throw clientErrors.bad_argument({ name: 'batch', expected: 'one of client.batch()' })
    const view: KeyspaceBatch<Key, Value> = {
      put: (key, value, options) => shared.putIn(this.#keyspace, ...this.#encode(key, value), options) && view,
      delete: (key) => shared.deleteIn(this.#keyspace, this.codecs.key.encode(key)) && view,
      get size() {
        return shared.size
      },
      commit: (options) => shared.commit(options),
    }
    return view
  }

  async merge(key: Key, change: Change<Value>, options: MergeOptions = {}): Promise<Value | undefined> {
    if (typeof change !== 'function') throw clientErrors.bad_argument({ name: 'change', expected: 'a function' })
    checkInteger('lease', options.lease, 0)
    refuseOption(options, 'idempotencyKey', 'each attempt of a merge is a different write')
    const { transport } = this.#remote
    const bytes = new Uint8Array(toBytes(this.codecs.key.encode(key), 'key'))
    const name = toLatin1(bytes)
    const run = (): Promise<Value | undefined> => this.#merge(key, bytes, change, options)
    transport.requireUpgraded('a typed keyspace')
    const merging = this.#merges.get(name)?.then(run, run) ?? run()
    this.#merges.set(name, merging)
    return merging.finally(() => this.#merges.get(name) === merging && this.#merges.delete(name))
  }

  async increment(key: Key, by?: Value & (number | bigint), options?: MergeOptions): Promise<Value> {
    return (await this.merge(
      key,
      (value) => sumOf(this.name, this.codecs.value, key, value, by) as Value,
      options,
    )) as Value
  }

  watch({ key, prefix, range, ...options }: TypedWatchOptions<Key> = {}): Watch<TypedChange<Key, Value>> {
    const bounds = encodedBounds(this.codecs.key, { ...range, ...(prefix !== undefined && { prefix }) }, toBytes)
    const raw = { ...options, range: bounds, ...(key !== undefined && { key: this.codecs.key.encode(key) }) }
    return watchChanges(this.#remote.transport, raw, this.#keyspace, (change) => {
      const key = this.decodeKey(change.key)
      return change.kind === 'put' ? { ...change, key, value: this.decodeValue(key, change.value) } : { ...change, key }
    })
  }

  at(snapshot: Snapshot): KeyspaceReader<Key, Value> {
    if (!(snapshot instanceof RemoteSnapshot))
      throw clientErrors.bad_argument({ name: 'snapshot', expected: 'one of client.snapshot()' })
    return new TypedReader(this.name, this.codecs, snapshot.in(this.#keyspace))
  }

  in(tx: Transaction): KeyspaceTransaction<Key, Value> {
    if (!(tx instanceof RemoteTransaction))
      throw clientErrors.bad_argument({ name: 'tx', expected: 'that of client.transact()' })
    const raw = tx.in(this.#keyspace)
    const writes: Pick<KeyspaceTransaction<Key, Value>, 'put' | 'delete'> = {
      put: (key, value, options) => raw.put(...this.#encode(key, value), options),
      delete: (key) => raw.delete(this.codecs.key.encode(key)),
    }
    return Object.assign(new TypedReader(this.name, this.codecs, raw), writes)
  }

  /** Reads, changes and conditionally writes the value, retrying after conflicts until the timeout has passed. */
  async #merge(key: Key, bytes: Uint8Array, change: Change<Value>, options: MergeOptions): Promise<Value | undefined> {
    const keyspace = this.#keyspace
    const { ttl, lease, ...call } = options
    const deadlineMs = clock.monotonic() + this.#remote.transport.timeoutOf(options)
    for (let attempts = 1; ; attempts++) {
      const entry = await this.#raw.getEntry(bytes, { ...call, consistency: 'strong' })
      const made = merged(change, entry && this.decodeValue(key, entry.value))
      const value = made === undefined ? undefined : this.#validated(key, made)
      const operation =
        value === undefined
          ? deleteOperation(keyspace, bytes)
          : {
              ...putOperation(keyspace, bytes, this.#encodeValue(key, value), ttl === undefined ? {} : { ttl }),
              lease,
              keepExpiry: true,
            }
      const conditions = [{ keyspace, key: encodeBytes(bytes, 'key'), revision: entry?.revision ?? 0 }]
      if ((await writeAtomically(this.#remote, { conditions, operations: [operation] }, call)) !== undefined)
        return value
      if (clock.monotonic() >= deadlineMs) throw conflictAfter(attempts)
      await clock.sleep(backoffMs(attempts))
    }
  }

  #encode(key: Key, value: Value): [key: Bytes, value: Bytes] {
    return [this.codecs.key.encode(key), this.#encodeValue(key, this.#validated(key, value))]
  }

  #encodeValue(key: Key, value: Value): Bytes {
    return encodedValue(this.name, this.codecs.value, key, value)
  }

  #validated(key: Key, value: Value): Value {
    const { schema } = this.codecs
    return schema === undefined ? value : validated(schema, this.name, key, value)
  }
}
