/** The reserved keyspace ids. Services and named keyspaces use higher ones. */

/** Raw keys of the embedded API and of the Redis server. */
export const defaultKeyspace = 0
/** The expiry index (expiry-index.ts). */
export const expiryKeyspace = 1
/** Leases, and the keys attached to them (leases/lease-records.ts). */
export const leaseKeyspace = 2
export const leasedKeyspace = 3
/** Holds the revision of the last `compactTo`, under the empty key (history.ts), and the clock skew (clock-skew.ts). */
export { historyKeyspace } from '@orbitkv/engine'
// Keyspace 5 holds the history of leadership epochs (`epochKeyspace` in @orbitkv/engine).
/** The directory of named keyspaces and indexes (keyspaces/directory.ts). */
export const directoryKeyspace = 16
/** Whether a keyspace holds the store's own bookkeeping. */
export const isInternalKeyspace = (id: number): boolean => id >= 1 && id <= 31
/** Whether a keyspace holds elements of Redis collections. */
export const isCollectionKeyspace = (id: number): boolean => id >= 32 && id <= 159
// Ids that services use: etcd 160-163, cluster 288-295, actors 352-366, record tables 384-385, orders 386-393.
/** The lowest id of a named keyspace or index. */
export const namedKeyspaceMin = 1024
