/** Limits of the etcd API, and the store settings that it depends on. */

import { hour, MiB } from '@orbitkv/base'
import { userKeyBytesMax, valueBytesMaxMax } from '@orbitkv/engine'

export interface EtcdLimits {
  readonly requestBytesMax: number
  readonly txnOperationsMax: number
  /** History older than this is compacted automatically. With 0, only the Compact RPC removes history. */
  readonly retentionMs: number
  readonly progressIntervalMs: number
}

/** The defaults are etcd's. */
export const defaultLimits: EtcdLimits = {
  requestBytesMax: 1.5 * MiB,
  txnOperationsMax: 128,
  retentionMs: 0,
  progressIntervalMs: 600_000,
}

/** The store's key limit, less the 8-byte lease id that the lease index puts before each key. */
export const keyBytesMax = userKeyBytesMax - 8
export const valueBytesMax = 10 * MiB
/** Limit on the total size of the keys and values that one request may hold in memory. */
export const responseBytesMax = 512 * MiB
export const watchersPerStreamMax = 100_000

/** Store options for every replica of the etcd shard. The store must never drop history or keys on its own. */
export const etcdStoreOptions = {
  durability: 'always',
  valueBytesMax: valueBytesMaxMax,
  cacheBytesMax: 0,
  // Keep no in-memory copies of log segments. The time they save is negligible next to a gRPC call.
  imageBytesMax: 0,
  historyYields: false,
  historyMs: 3650 * 24 * hour,
  historyVersionsMax: 1e9,
  historyRevisionsMax: 1e15,
  historyBytesMax: 1024 ** 5,
} as const
