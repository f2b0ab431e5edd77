/**
 * Implements typed keyspaces: reads and writes through codecs, schema validation, counters and merges. `Store.keyspace`
 * creates these handles, and several may refer to the same keyspace.
 */

import { AsyncResource } from 'node:async_hooks'
import { warnOnce } from '@orbitkv/base'
import { isolated } from '@orbitkv/codecs'
import {
  type Change,
  ColdRecord,
  copyKey,
  copyValue,
  deleteChange,
  Loads,
  latest,
  putChange,
  type RecordView,
} from '@orbitkv/engine'
import { StoreBatch } from '../batch.ts'
import { storeErrors } from '../errors.ts'
import { kept } from '../kept-expiry.ts'
import { checkFunction, checkKnownOptions, checkOptionNames, optionNames } from '../options.ts'
import { toBytes, toCopiedBytes } from '../reader.ts'
import { StoreSnapshot } from '../snapshot.ts'
import { expectedRevision } from '../transactions/condition.ts'
import { StoreTransaction } from '../transactions/transaction.ts'
import { type ChangesOf, TypedTransaction } from '../transactions/typed-transaction.ts'
import type { Transaction } from '../transactions/types.ts'
import type { BatchBuilder, DeleteOptions, Durability, ExpiryOptions, Snapshot, Store, WriteOptions } from '../types.ts'
import { leaseOf, writeOptionNames } from '../write-options.ts'
import type { Write } from '../write-queue.ts'
import type {
  DatabaseKeyspace,
  IndexDefinition,
  KeyspaceDefinition,
  KeyspaceWatch,
  KeyspaceWatchOptions,
  MigrateOptions,
} from './database-types.ts'
import { DeclaredIndex, labelOf } from './declared-index.ts'
import { StoreIndexReader } from './index-reader.ts'
import type { KeyspaceHost, Keyspaces, NamedKeyspace } from './keyspaces.ts'
import { checkListing, clearAll } from './listing.ts'
import { migrateAll } from './migration.ts'
import { deepCopy, drops } from './parts.ts'
import {
  asStored,
  countLive,
  declaredIndex,
  decodedValue,
  isExpired,
  type Reading,
  type State,
  stateNow,
} from './reading.ts'
import { validated } from './schema.ts'
import { checkKeyspace, checkValueCodec, encodedValue, merged, sumOf } from './typed-codec.ts'
import { TypedReader } from './typed-reader.ts'
import { TypedWatch } from './typed-watch.ts'
import type {
  KeepExpiryOption,
  KeyspaceBatch,
  KeyspacePutOptions,
  KeyspaceReader,
  MergeOptions,
  TypedKeyspace,
  TypedRange,
} from './types.ts'
import { updated } from './update.ts'

/** Reads a keyspace and its indexes in the current state or at a snapshot. */
class StateReader<Key, Value, IndexName extends string>
  extends TypedReader<Key, Value>
  implements KeyspaceReader<Key, Value, IndexName>
{
  index(name: IndexName): StoreIndexReader<Key, Value> {
    return new StoreIndexReader(this.reading, declaredIndex(this.reading, name))
  }
}

interface Merging<Value> {
  readonly deletion: Change
  readonly durability: Durability
  readonly write: (deletion: Change, record: RecordView | undefined) => Promise<Value | undefined>
}

export class StoreKeyspace<Key, Value, IndexName extends string>
  extends StateReader<Key, Value, IndexName>
  implements TypedKeyspace<Key, Value, IndexName>, DatabaseKeyspace<Key, Value, IndexName>
{
  readonly name: string
  readonly #options: Reading<Key, Value>['codecs']
  /** Reads records without defaults. */
  readonly #stored: Reading<Key, Value>
  readonly #store: Pick<Store, 'watcher'>
  readonly #keyspaces: Keyspaces
  readonly #host: KeyspaceHost
  readonly #keyspace: NamedKeyspace
  /** The latest state, including uncommitted writes. Deletes and merges read this state. */
  readonly #newest: State

  constructor(
    keyspaces: Keyspaces,
    store: Pick<Store, 'watcher'>,
    name: string,
    given: KeyspaceDefinition<Key, Value, IndexName>,
  ) {
    const { host } = keyspaces
    keyspaces.assertReadable()
    checkKeyspace(name, given)
    const options = {
      key: isolated(given.key),
      value: isolated(given.value),
      ...(given.schema && { schema: given.schema, indexes: given.indexes }),
    }
    const indexes = Object.entries(given.indexes ?? {}) as [string, IndexDefinition<never, unknown>][]
    const declared = indexes.map(([indexName, index]) => new DeclaredIndex(name, options, indexName, index))
    const keyspace = keyspaces.open(name, options.key.name, declared)
    let checked: string | undefined
    // Another handle or process may be the first to write the keyspace.
    const checkCodec = (): void => {
      const { valueCodec } = keyspace.record
      if (valueCodec === checked) return
      checkValueCodec(name, valueCodec, options.value.name)
      checked = valueCodec
    }
    checkCodec()
    const state = stateNow({
      now: () => host.now(),
      assertReadable() {
        keyspaces.assertReadable()
        checkCodec()
      },
      pin: () => host.history.pin(host.engine.publishedRevision, 'snapshot', 'count'),
      hold: (live) => host.history.ranges.hold(live),
    })
    super({
      engine: host.engine,
      meter: host.meter,
      state,
      keyspace,
      codecs: options,
      build: (index, ready) => keyspaces.build(keyspace, index, ready),
      indexNames: new Map(declared.map(({ identity }) => [labelOf(identity), identity.name])),
      countLive: host.engine.capabilities.scansToCount
        ? undefined
        : (counted, range) => countLive(host.engine, host.now(), counted, range),
    })
    this.name = name
    this.#options = options
    this.#stored = asStored(this.reading)
    this.#store = store
    this.#keyspaces = keyspaces
    this.#host = host
    this.#keyspace = keyspace
    this.#newest = { ...state, at: latest }
  }

  at(snapshot: Snapshot): StateReader<Key, Value, IndexName> {
    if (!(snapshot instanceof StoreSnapshot) || !snapshot.belongsTo(this.#host.engine)) {
      throw storeErrors.bad_argument({ name: 'snapshot', expected: 'a snapshot of this store', found: typeof snapshot })
    }
    this.reading.state.assertReadable()
    const state = { at: snapshot.revision, now: () => snapshot.now(), assertReadable: () => snapshot.assertReadable() }
    return new StateReader({ ...this.reading, state })
  }

  in(tx: Transaction): TypedTransaction<Key, Value, IndexName> {
    if (!(tx instanceof StoreTransaction) || !tx.belongsTo(this.#host.engine)) {
      throw storeErrors.bad_argument({ name: 'tx', expected: 'a transaction of this store', found: typeof tx })
    }
    this.reading.state.assertReadable()
    return new TypedTransaction(this.reading, tx, this.#changes)
  }

  watch(options: KeyspaceWatchOptions<Key> = {}): KeyspaceWatch<Key, Value> {
    return new TypedWatch(this.#store, this.reading, options)
  }

  // ---- writing

  async clear(options: TypedRange<Key> = {}): Promise<number> {
    checkListing(options, [], 'clear')
    const deletion = (key: Uint8Array): Change => deleteChange(this.#keyspace.record.id, key)
    return clearAll(
      this.scan(() => this.toRange(options), copyKey),
      (keys) => this.#host.commit(keys.map(deletion), {}),
    )
  }

  async put(key: Key, value: Value, options: KeyspacePutOptions = {}): Promise<number> {
    checkKnownOptions(options, writeOptionNames.typedPut, 'put')
    const { change, over } = this.#changes.put(key, value, options)
    const expected = expectedRevision(options)
    if (over === undefined) return this.#host.commit([change], options, expected)
    const durability = this.#host.durabilityOf(options)
    return this.#host.inTurn([change], durability, async () => this.#host.commit([over()], { durability }, expected))
  }

  async delete(key: Key, options: DeleteOptions = {}): Promise<boolean> {
    this.#keyspaces.assertReadable()
    checkKnownOptions(options, writeOptionNames.delete, 'delete')
    return this.#host.remove(this.#deleteChange(key), options)
  }

  batch(shared?: BatchBuilder): KeyspaceBatch<Key, Value> {
    this.#keyspaces.assertReadable()
    const { engine } = this.#host
    if (shared !== undefined && !(shared instanceof StoreBatch && shared.belongsTo(engine))) {
      throw storeErrors.bad_argument({ name: 'batch', expected: 'a batch created by this store', found: typeof shared })
    }
    return new TypedBatch(shared ?? new StoreBatch(this.#host), this.#changes)
  }

  async merge(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    options: MergeOptions = {},
  ): Promise<Value | undefined> {
    const { deletion, durability, write } = this.#merging(key, change, options)
    // The function may use variables that the caller changes next, so it runs now, even if that waits for the disk.
    if (!this.#host.transactions.runsAlone) this.#host.queue.drain()
    const record = Loads.outside(() => this.#newestOf(deletion))
    if (!(record instanceof ColdRecord)) return write(deletion, record)
    // Nothing can wait for the cold tier without returning first.
    return this.#host.inTurn([deletion], durability, AsyncResource.bind(this.#reading(write)))
  }

  async increment(key: Key, by?: Value & (number | bigint), options: MergeOptions = {}): Promise<Value> {
    const add = (value: Value | undefined): Value => sumOf(this.name, this.#options.value, key, value, by) as Value
    const { deletion, durability, write } = this.#merging(key, add, options)
    return (await this.#host.inTurn([deletion], durability, this.#reading(write))) as Value
  }

  migrate<Old = Value>(change: (value: Old, key: Key) => Value | undefined, options?: MigrateOptions): Promise<number> {
    return migrateAll(this, new TypedReader(this.#stored), change, options)
  }

  /** Checks the arguments of a merge, and returns the function that writes its result. */
  #merging(key: Key, change: (value: Value | undefined) => Value | undefined, options: MergeOptions): Merging<Value> {
    this.reading.state.assertReadable()
    checkKnownOptions(options, writeOptionNames.merge, 'merge')
    checkFunction(change, 'change')
    const unnamed = options.ttl === null ? 0 : undefined
    const expiry = this.#host.expiry(options.ttl ?? undefined) || unnamed
    const givenLease = options.lease === undefined ? unnamed : leaseOf(options)
    const expected = expectedRevision(options)
    const writing = { durability: this.#host.durabilityOf(options) }
    let result: { readonly revision: number | undefined; readonly value: Value | undefined } | undefined
    const write: Merging<Value>['write'] = async (deletion, record) => {
      const live = record !== undefined && !isExpired(this.#newest, record) ? record : undefined
      const found = live?.revision ?? 0
      if (expected !== undefined && expected !== found) {
        // The revision may be that of a write which is not committed yet.
        await this.#host.settle(writing)
        throw storeErrors.conflict({ found, expected })
      }
      const lifetime = { expiresAt: expiry ?? live?.expiresAt ?? 0, lease: givenLease ?? live?.lease ?? 0 }
      // A queued write may miss after the function has run. The function runs again only if the key has expired since.
      if (result === undefined || result.revision !== live?.revision) {
        const revision = live?.revision
        result = { revision, value: this.#merged(key, change, live) }
      }
      const after = result.value
      if (after !== undefined) {
        await this.#host.commit(
          [putChange(deletion.keyspace, deletion.key, this.#encoded(key, after), lifetime)],
          writing,
        )
      } else if (live !== undefined) await this.#host.commit([deletion], writing)
      else await this.#host.settle(writing)
      const pause = this.#host.transactions.giveWay(deletion)
      if (pause !== undefined) await pause
      return after
    }
    return { deletion: this.#deleteChange(key), durability: writing.durability, write }
  }

  #merged(
    key: Key,
    change: (value: Value | undefined) => Value | undefined,
    live: RecordView | undefined,
  ): Value | undefined {
    // A cold value must miss here, where the write can still wait for it.
    const stored = live && { bytes: live.bytes, valueStart: live.valueStart, valueBytes: live.valueBytes }
    const { schema } = this.#options
    // The function may read the store, which can reuse the record's memory.
    const own = schema && live ? { bytes: copyValue(live), valueStart: 0, valueBytes: live.valueBytes } : stored
    const read = (): Value | undefined => own && decodedValue(this.#stored, key, own)
    return Loads.outside(() => this.#keyspaces.merging(() => merged(change, read, schema, this.name, key)))
  }

  /** Makes a merge a write of the queue, which reads its record in its turn. */
  #reading(write: Merging<Value>['write']): Write<Value | undefined> {
    return async ([deletion]) => write(deletion, this.#newestOf(deletion))
  }

  #newestOf({ keyspace, key, keyEnd }: Change): RecordView | undefined {
    return this.#host.engine.get(keyspace, key, 0, keyEnd, latest)
  }

  dropIndex(name: string): Promise<void> {
    const stored = this.reading.indexNames.get(name)
    return this.#keyspaces.drop(this.#keyspace, name, stored === name ? undefined : stored)
  }

  // ---- changes

  readonly #changes: ChangesOf<Key, Value> = {
    put: (key, value, options, bytesOf = toBytes) => {
      const { schema } = this.#options
      const output = schema === undefined ? value : validated(schema, this.name, key, value)
      if (!drops(value, output)) return { change: this.#changes.store(key, output, options, bytesOf) }
      const change = this.#changes.store(key, output, options, toCopiedBytes)
      const passed = deepCopy(value, output)
      const over = (record = this.#newestOf(change)): Change => {
        if (record === undefined || isExpired(this.#newest, record)) return change
        const stored = decodedValue(this.#stored, key, record)
        const whole = Loads.outside(() => updated(schema!, this.name, key, stored, passed, true)) as Value
        return putChange(change.keyspace, change.key, this.#encoded(key, whole, toCopiedBytes), change)
      }
      return { change, over }
    },
    store: (key, value, options, bytesOf = toBytes) => {
      const unnamed = options.keepExpiry ? kept : 0
      const expiresAt = this.#host.expiry(options.ttl) || unnamed
      const lifetime = { expiresAt, lease: options.lease === undefined ? unnamed : leaseOf(options) }
      const keyBytes = bytesOf(this.#options.key.encode(key), 'a key')
      return putChange(this.#keyspace.record.id, keyBytes, this.#encoded(key, value, bytesOf), lifetime)
    },
    delete: (key, bytesOf) => this.#deleteChange(key, bytesOf),
  }

  #warnOfDropped(): void {
    for (const { record } of this.#keyspace.dormant.values()) {
      const problem = `the index ${labelOf(record)} of ${this.name} was dropped, so writes neither update nor check it`
      warnOnce('ORBIT_INDEX_DROPPED', `${problem}; to rebuild it, await its ready()`)
    }
  }

  #encoded(key: Key, value: Value, bytesOf = toBytes): Uint8Array {
    if (this.#keyspace.dormant.size > 0) this.#warnOfDropped()
    const codec = this.#options.value
    checkValueCodec(this.name, this.#keyspace.record.valueCodec, codec.name)
    const encoded = bytesOf(encodedValue(this.name, codec, key, value), 'a value')
    this.#keyspaces.noteValueCodec(this.#keyspace, codec.name)
    return encoded
  }

  #deleteChange(key: Key, bytesOf = toBytes): Change {
    return deleteChange(this.#keyspace.record.id, bytesOf(this.#options.key.encode(key), 'a key'))
  }
}

class TypedBatch<Key, Value> implements KeyspaceBatch<Key, Value> {
  readonly #batch: StoreBatch
  readonly #changes: ChangesOf<Key, Value>

  constructor(batch: StoreBatch, changes: ChangesOf<Key, Value>) {
    this.#batch = batch
    this.#changes = changes
  }

  get size(): number {
    return this.#batch.size
  }

  put(key: Key, value: Value, options: ExpiryOptions & KeepExpiryOption = {}): this {
    checkKnownOptions(options, optionNames.typedExpiry, 'a put in a batch')
    const { change, over } = this.#changes.put(key, value, options, toCopiedBytes)
    this.#batch.add(change, over)
    return this
  }

  delete(key: Key, ignored?: never): this {
    checkOptionNames(ignored, [], 'a delete in a batch')
    this.#batch.add(this.#changes.delete(key, toCopiedBytes))
    return this
  }

  commit(options?: WriteOptions): Promise<number> {
    return this.#batch.commit(options)
  }
}
