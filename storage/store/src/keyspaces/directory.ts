/**
 * The keyspace directory: the engine id and the indexes of each named keyspace, stored in an internal keyspace. keyspaces.ts
 * loads and updates it.
 *
 * A record's key is the tuple `['keyspace', id]` or `['index', id]`, and its value is JSON. Ids are never reused: a dropped
 * index keeps its record, so an id means the same index at every revision.
 */

import { hasCode } from '@orbitkv/base'
import { decodeTuple, encodeTuple, jsonOf } from '@orbitkv/codecs'
import { type At, type Change, type Engine, type Keyspace, putChange, type RecordView } from '@orbitkv/engine'
import { directoryKeyspace, namedKeyspaceMin } from '../keyspaces.ts'
import { toBytes } from '../reader.ts'
import type { Owner } from '../types.ts'
import type { IndexIdentity } from './declared-index.ts'

export interface KeyspaceRecord {
  readonly id: Keyspace
  readonly name: string
  /** The name of its key codec. */
  readonly keyCodec: string
  /** The name of its value codec, once a writer has stated it. */
  readonly valueCodec?: string | undefined
}

export interface IndexRecord extends IndexIdentity {
  /** The id of the keyspace that holds this index's entries. */
  readonly id: Keyspace
  /** The keyspace that it indexes. */
  readonly of: Keyspace
  /** The hash of the function that built the index, or that was last checked against it. */
  readonly source?: number
  /** The first revision at which the index is complete. Absent during the build. */
  readonly builtAt?: number
  /** During the build, the last key processed, in hex. */
  readonly cursor?: string
  /** Like `cursor`, for a build by a client, which checks uniqueness only at its end. */
  readonly filledTo?: string
  /** Of an index of fields, the number of records that its build has read. */
  readonly scanned?: number
  /** Of a unique index of fields, set once the built entries of all shards have been found to have no duplicate. */
  readonly isChecked?: boolean
  readonly isDropped?: boolean
}

export interface Directory {
  readonly keyspaces: readonly KeyspaceRecord[]
  /** The indexes that have not been dropped. */
  readonly indexes: readonly IndexRecord[]
  /** The dropped indexes, oldest first. */
  readonly dropped: readonly IndexRecord[]
  /** The lowest id that was never assigned. */
  readonly nextId: Keyspace
  /** The error, if a directory record could not be read. A keyspace that is not listed may then exist after all. */
  readonly damage?: unknown
}

type Stored<Record> = Omit<Record, 'id'>
const codec = jsonOf<Stored<KeyspaceRecord> | Stored<IndexRecord>>()

export function readDirectory(engine: Engine, at: At): Directory {
  const keyspaces: KeyspaceRecord[] = []
  const indexes: IndexRecord[] = []
  const dropped: IndexRecord[] = []
  // A damaged store may have lost a directory record while the keyspace's data remains, so skip every id in use.
  let nextId = Math.max(namedKeyspaceMin, (engine.keyspaces().at(-1) ?? 0) + 1)
  let damage: unknown
  let records: Iterable<RecordView>
  try {
    records = engine.range(directoryKeyspace, { at })
  } catch (error) {
    if (!hasCode(error, 'engine.corrupt')) throw error
    return { keyspaces, indexes, dropped, nextId, damage: error }
  }
  for (const { bytes, keyStart, keyBytes, valueStart, valueBytes } of records) {
    let kind: string
    let id: Keyspace
    let stored: Stored<KeyspaceRecord> | Stored<IndexRecord>
    try {
      ;[kind, id] = decodeTuple(bytes, keyStart, keyBytes) as [string, Keyspace]
      stored = codec.decode(bytes, valueStart, valueBytes)
    } catch (error) {
      damage = error
      continue
    }
    nextId = Math.max(nextId, id + 1)
    if (kind === 'keyspace') keyspaces.push({ ...(stored as KeyspaceRecord), id })
    else if ((stored as IndexRecord).isDropped !== true) indexes.push({ ...(stored as IndexRecord), id })
    else dropped.push({ ...(stored as IndexRecord), id })
  }
  return { keyspaces, indexes, dropped, nextId, damage }
}

/** Lists the stored keyspaces and indexes. It includes dropped indexes, whose entries may still await deletion. */
export function directoryEntries(owner: Owner): (KeyspaceRecord | IndexRecord)[] {
  return Array.from(owner.range(directoryKeyspace, {}), ({ bytes, keyStart, keyBytes, valueStart, valueBytes }) => ({
    ...codec.decode(bytes, valueStart, valueBytes),
    id: decodeTuple(bytes, keyStart, keyBytes)[1] as Keyspace,
  }))
}

/** The total number of writes to the directory, for detecting changes. */
export function directoryVersion(engine: Engine, at: At): number {
  let version = 0
  for (const record of engine.range(directoryKeyspace, { at })) version += record.version
  return version
}

export function keyspaceChange({ id, ...stored }: KeyspaceRecord): Change {
  return directoryChange('keyspace', id, stored)
}

export function indexChange({ id, ...stored }: IndexRecord): Change {
  return directoryChange('index', id, stored)
}

function directoryChange(kind: string, id: Keyspace, stored: Stored<KeyspaceRecord> | Stored<IndexRecord>): Change {
  return putChange(directoryKeyspace, encodeTuple([kind, id]), toBytes(codec.encode(stored), 'a record'))
}
