/** Shared by the keyspace readers: the state that they read, and the decoding of records. Internal to this package. */

import {
  type At,
  type Engine,
  type Keyspace,
  Loads,
  type missed,
  published,
  type Range,
  type RecordView,
} from '@orbitkv/engine'
import { storeErrors } from '../errors.ts'
import type { Pin } from '../history.ts'
import { expiryKeyspace } from '../keyspaces.ts'
import type { ReadMeter } from '../read-meter.ts'
import type { ReadyOptions } from './database-types.ts'
import { withDefaults } from './defaults.ts'
import type { NamedKeyspace } from './keyspaces.ts'
import { shown } from './schema.ts'
import { badRecord } from './typed-rules.ts'
import type { KeyspaceOptions, TypedEntry } from './types.ts'

/** The state of the store that a reader sees. */
export interface State {
  readonly at: At
  /** The time at which expiry is evaluated, in Unix milliseconds. */
  now(): number
  /** Throws if the state can no longer be read. */
  assertReadable(): void
  /** Keeps the present revision readable. Only a state that follows later writes has this method. */
  pin?(): Pin
  /** Fixes the state for one range. Only the live state has this method. */
  readonly hold?: ((live: State) => State) | undefined
  /** Ends a state that `hold` has returned. */
  release?(): void
}

type Codecs<Key, Value> = Pick<KeyspaceOptions<Key, Value>, 'key' | 'value' | 'schema'> & {
  readonly indexes?: Readonly<Record<string, object>> | undefined
}

/** A keyspace, or an index with the keyspace that it belongs to. */
interface Counted {
  readonly id: Keyspace
  readonly of?: Keyspace
}

export interface Reading<Key, Value> {
  readonly engine: Pick<Engine, 'get' | 'getAsync' | 'range' | 'rangeAsync'>
  readonly state: State
  readonly meter: ReadMeter
  readonly keyspace: NamedKeyspace
  readonly codecs: Codecs<Key, Value>
  /** Resolves once an index is built. */
  readonly build: (index: NamedKeyspace['indexes'][number], options: ReadyOptions) => Promise<void>
  /** The stored name of each index that the handle declares. */
  readonly indexNames: ReadonlyMap<string, string>
  /** Applies `countLive` to the committed state. It is undefined on an engine that would visit the range anyway. */
  readonly countLive: ((counted: Counted, range: Range) => number | undefined) | undefined
}

/** Finds an index by name. Throws `store.no_such_index` if the program has not declared it. */
export function declaredIndex(
  { keyspace, indexNames }: Pick<Reading<unknown, unknown>, 'keyspace' | 'indexNames'>,
  label: string,
): NamedKeyspace['indexes'][number] {
  const name = indexNames.get(label) ?? label
  const index =
    keyspace.indexes.find(({ record, declared }) => record.name === name && declared !== undefined) ??
    keyspace.dormant.get(name)
  if (index === undefined) throw storeErrors.no_such_index({ keyspace: keyspace.record.name, index: label })
  return index
}

/** A `State` that always reads the store's newest committed data. */
export function stateNow(state: Omit<State, 'at'>): State {
  return { ...state, at: published }
}

/** The state that one range reads. The range calls `release` when it ends. */
export function stateOfRange(state: State): State {
  return state.hold?.(state) ?? state
}

/** Counts at one revision. It fails if the store takes that revision away, as its limits on pins allow. */
export async function countAtOneRevision(state: State, count: (at: At) => Promise<number>): Promise<number> {
  state.assertReadable()
  const pin = state.pin?.()
  try {
    const counted = await count(pin?.revision ?? state.at)
    if (pin?.failure !== undefined) throw pin.failure
    return counted
  } finally {
    pin?.release()
  }
}

/**
 * Counts a range of a keyspace, or of one of its indexes, without visiting it. Returns undefined if a record of the keyspace
 * may have expired without having been deleted yet.
 */
export function countLive(
  source: Pick<Engine, 'range' | 'count'>,
  now: number,
  { id, of = id }: Counted,
  range: Range,
): number | undefined {
  // A key of the expiry index starts with a time and a keyspace.
  const lt = Buffer.alloc(8)
  lt.writeBigUInt64BE(BigInt(Math.floor(now) + 1))
  let due = 0
  for (const { bytes, keyStart } of source.range(expiryKeyspace, { lt, at: range.at ?? published })) {
    const keyspace = new DataView(bytes.buffer, bytes.byteOffset).getUint32(keyStart + lt.length)
    if (keyspace === of || ++due > recordsPerStepMax) return undefined
  }
  return source.count(id, range)
}

/** The number of records or index entries in a range, if that can be told at once. */
export function countInMemory(
  { state, countLive }: Pick<Reading<unknown, unknown>, 'state' | 'countLive'>,
  counted: Counted,
  range: Range,
  limit: number = Number.POSITIVE_INFINITY,
): number | undefined {
  if (countLive === undefined || state.at !== published) return undefined
  const count = readInMemory(() => countLive(counted, { ...range, at: published }))
  return typeof count === 'number' ? Math.min(count, limit) : undefined
}

/** The most records that an asynchronous read visits in one synchronous step. */
export const recordsPerStepMax = 256

/**
 * The quick way of an asynchronous read: runs its synchronous form, which needs no copies or promises. Returns `missed` if that
 * would wait for the disk, or if `read` gives up by returning `missed`. The caller then reads asynchronously.
 */
export function readInMemory<Result>(read: () => Result | typeof missed): Result | typeof missed {
  return new Loads().attempt(read)
}

export function isExpired(state: State, { expiresAt }: RecordView): boolean {
  return expiresAt !== 0 && expiresAt <= state.now()
}

type Decoding<Key, Value> = Pick<Reading<Key, Value>, 'keyspace' | 'codecs'>

export function typedEntry<Key, Value>(decoding: Decoding<Key, Value>, record: RecordView): TypedEntry<Key, Value> {
  const key = decodedKey(decoding, record.bytes, record.keyStart, record.keyBytes)
  return { key, value: decodedValue(decoding, key, record), revision: record.revision }
}

export function decodedKey<Key, Value>(
  { keyspace, codecs }: Decoding<Key, Value>,
  bytes: Uint8Array,
  start: number,
  length: number,
): Key {
  try {
    return codecs.key.decode(bytes, start, length)
  } catch (cause) {
    throw badRecord(keyspace.record.name, shown(bytes.subarray(start, start + length)), cause)
  }
}

/** Makes reads return records as they are stored, without defaults. */
export function asStored<Key, Value>(reading: Reading<Key, Value>): Reading<Key, Value> {
  return { ...reading, codecs: { key: reading.codecs.key, value: reading.codecs.value } }
}

export function decodedValue<Key, Value>(
  { keyspace, codecs }: Decoding<Key, Value>,
  key: Key,
  { bytes, valueStart, valueBytes }: Pick<RecordView, 'bytes' | 'valueStart' | 'valueBytes'>,
): Value {
  try {
    return withDefaults(codecs.value.decode(bytes, valueStart, valueBytes), codecs)
  } catch (cause) {
    throw badRecord(keyspace.record.name, shown(key), cause)
  }
}
