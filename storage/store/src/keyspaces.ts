/** The store's own keyspaces, and the way in which any owner describes a keyspace to `orbit disk`. */

import { type Keyspace, keyspaceTable, type RecordView } from '@orbitkv/engine'
import type { Owner } from './types.ts'

export { historyKeyspace, namedKeyspaceMin } from '@orbitkv/engine'

/** Raw keys of the embedded API and of the Redis server. */
export const defaultKeyspace = keyspaceTable.store.data
/** The expiry index (expiry-index.ts). */
export const expiryKeyspace = keyspaceTable.store.expiry
/** Leases, and the keys attached to them (leases/lease-records.ts). */
export const leaseKeyspace = keyspaceTable.store.leases
export const leasedKeyspace = keyspaceTable.store.leased
/** The directory of named keyspaces and indexes (keyspaces/directory.ts). */
export const directoryKeyspace = keyspaceTable.store.directory
/** Whether a keyspace holds the store's own bookkeeping. */
export const isInternalKeyspace = (id: number): boolean => id >= 1 && id <= 31
/** Whether a keyspace holds elements of Redis collections. */
export const isCollectionKeyspace = (id: number): boolean => id >= 32 && id <= 159

/**
 * A record is named as the access rules see it, so one prefix selects every kind of data. Names have one character for
 * each byte.
 */
export interface KeyspaceDescription {
  readonly kind: string
  /** Present if the name of a record is this text followed by its key. */
  readonly root?: string
  /** Otherwise it returns the name of a record, and the part of it that is never split. Bookkeeping has neither. */
  readonly nameOf?: (key: Buffer) => readonly [root: string, rest: string]
  /** Counts the records of another keyspace that belong to this one, and the bytes of their keys and values. */
  readonly elementsOf?: (record: RecordView) => { readonly count: number; readonly bytes: number } | undefined
}

/** Returns undefined for a keyspace that holds only bookkeeping. */
export type DescribeKeyspace = (keyspace: Keyspace, owner: Owner) => KeyspaceDescription | undefined

export function describeKeyspace(keyspace: Keyspace): KeyspaceDescription | undefined {
  return keyspace === expiryKeyspace ? { kind: 'expiry' } : undefined
}
