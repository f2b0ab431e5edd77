/**
 * Says whose data each keyspace of a shard holds. A record is named as the access rules see it, so one prefix selects
 * every kind of data. The layouts are in docs/formats. Names have one character per byte.
 */

import { textOf } from '@orbitkv/access'
import { decodeText } from '@orbitkv/bytes'
import { decodeTuple } from '@orbitkv/codecs'
import { copyValue, type RecordView } from '@orbitkv/engine'
import { storageIndexOfKeys } from '@orbitkv/redis'
import { namedKeyspaceMin, type ShardOwner } from '@orbitkv/store'

export interface Source {
  readonly keyspace: number
  readonly kind: string
  /** Present if the name of a record is this text followed by its key. */
  readonly root?: string
  /** Otherwise it returns the name of a record, and the part of it that is never split. Bookkeeping has neither. */
  readonly nameOf?: (key: Buffer) => readonly [root: string, rest: string]
}

const expiryKeyspace = 1
const directoryKeyspace = 16
const databasesKeyspace = 35
const etcdKeyspace = 160
const instrumentKeyspace = 386
/** The bytes before the actor's type, in the two keyspaces whose keys do not start with just a slot. */
const actorOffsets: Readonly<Record<number, number>> = { 360: 0, 361: 10 }
const recordOverheadBytes = 32
/** What a collection's header counts for each element besides its data, and what the element's key adds. */
const elementBytes = { counted: 64, key: 9 }
const sortedSetTag = 4

/** The source for one of the keyspaces below `namedKeyspaceMin`. */
export function fixedSource(owner: ShardOwner, keyspace: number): Source {
  const isIn = (first: number, last: number): boolean => keyspace >= first && keyspace <= last
  const storageIndex = storageIndexOfKeys(keyspace)
  if (storageIndex !== undefined) {
    const swapped = owner.get(databasesKeyspace, new Uint8Array(0), 0, 0)
    const database = swapped === undefined ? storageIndex : copyValue(swapped).indexOf(storageIndex)
    return { keyspace, kind: database === 0 ? 'keys' : `db${database}`, root: '' }
  }
  if (keyspace === etcdKeyspace) return { keyspace, kind: 'etcd', root: '' }
  if (isIn(352, 366)) return { keyspace, kind: 'actors', nameOf: (key) => actorOf(key, actorOffsets[keyspace] ?? 2) }
  if (isIn(386, 393)) return { keyspace, kind: 'orders', nameOf: (key) => [`orders:${instrumentOf(owner, key)}`, ''] }
  if (keyspace === 32 || isIn(81, 95)) return { keyspace, kind: 'elements' }
  return { keyspace, kind: keyspace === expiryKeyspace ? 'expiry' : 'internal' }
}

/** The sources of the typed keyspaces and their indexes. */
export function namedSources(owner: ShardOwner): Source[] {
  const roots = new Map<number, string>()
  const entries = Array.from(owner.range(directoryKeyspace, {}), (record) => {
    const keyspace = Number(decodeTuple(record.bytes, record.keyStart, record.keyBytes)[1])
    const { name, of } = JSON.parse(decodeText(copyValue(record))) as { name: string; of?: number }
    roots.set(keyspace, textOf(Buffer.from(`keyspace:${name.replace(/[%:]/g, encodeURIComponent)}:`)))
    return { keyspace, of }
  })
  return entries
    .filter(({ keyspace }) => keyspace >= namedKeyspaceMin)
    .map(({ keyspace, of }) => {
      const root = roots.get(of ?? keyspace) ?? 'keyspace:'
      return of === undefined
        ? { keyspace, kind: 'keyspace', root }
        : { keyspace, kind: 'index', nameOf: () => [root, ''] }
    })
}

export function bytesOfRecord({ keyBytes, valueBytes }: RecordView): number {
  return recordOverheadBytes + keyBytes + valueBytes
}

/** The size of a Redis collection's elements, from its header. It is 0 for any other record. */
export function bytesOfElements(record: RecordView): number {
  if (record.tag === 0 || storageIndexOfKeys(record.keyspace) === undefined) return 0
  const header = Buffer.from(copyValue(record))
  // Format 1 does not store the size.
  if (header.length < 24 || header[0] === 1) return 0
  const excess = elementBytes.counted - elementBytes.key - recordOverheadBytes
  const bytes = header.readUIntLE(2, 6) - excess * header.readUIntLE(16, 6)
  // A sorted set stores each member twice.
  return Math.max(0, record.tag === sortedSetTag ? 2 * bytes : bytes)
}

function actorOf(key: Buffer, offset: number): [string, string] {
  const [type, id = ''] = key.toString('latin1', offset).split('\0')
  return [`actor:${type}:`, id]
}

function instrumentOf(owner: ShardOwner, key: Buffer): string {
  const record = owner.get(instrumentKeyspace, key, 0, 4)
  return record === undefined ? '' : textOf(copyValue(record).subarray(10, 42)).replace(/\0+$/, '')
}
