/**
 * The entry point of embedded OrbitKV: `open` and the public types.
 *
 * This package may import every layer below it: it wires together an engine, the real disk and clock, and the store.
 */

import './node-version.ts'

export type { RestoreReport } from '@orbitkv/backup'
export { OrbitError } from '@orbitkv/base'
export {
  bytes,
  type Codec,
  float64,
  i32,
  type Json,
  json,
  jsonOf,
  type MessagePack,
  msgpack,
  type TupleElement,
  tuple,
  u32,
  u64,
  u64Big,
  utf8,
} from '@orbitkv/codecs'
export type { Fault, VerifyReport } from '@orbitkv/engine'
export type { Lost, RepairReport } from '@orbitkv/log'
export type {
  BatchBuilder,
  Bytes,
  CacheKeys,
  CachePolicy,
  CacheSettings,
  CacheStats,
  CompactOptions,
  ConditionOptions,
  DeleteOptions,
  Durability,
  Entry,
  ExpiryOptions,
  GrantOptions,
  Holder,
  IndexOptions,
  IndexRange,
  IndexReader,
  IndexReads,
  KeyspaceBatch,
  KeyspaceOptions,
  KeyspacePutOptions,
  KeyspaceReader,
  KeyspaceReads,
  KeyspaceTransaction,
  LeadingPart,
  Leases,
  MergeOptions,
  Owner,
  PinStats,
  PreviousEntry,
  PutOptions,
  RangeOptions,
  Reader,
  ReadOptions,
  SchemaIssue,
  SchemaResult,
  Snapshot,
  SnapshotOptions,
  StandardSchema,
  StoreStats,
  Transaction,
  TransactOptions,
  TypedEntry,
  TypedKeyspace,
  TypedRange,
  Watch,
  WatchChange,
  WatchEvent,
  WatchedDelete,
  WatchedPut,
  Watcher,
  WatchMark,
  WatchOptions,
  WriteOptions,
} from '@orbitkv/store'
export { cachedBytes, transactionLimits } from '@orbitkv/store'
export type { StoreTiers, Tier, TierStatus } from '@orbitkv/tiering'
export {
  type Backup,
  type BackupOptions,
  type PlaceOptions,
  type RepositoryOptions,
  type RestoreOptions,
  restore,
} from './backup.ts'
export { type Backend, backends, openConfig } from './config.ts'
export { type ConvertOptions, type ConvertReport, convert } from './convert.ts'
export { exportStore } from './engines.ts'
export { type OpenOptions, open } from './open.ts'
export { type RepairOptions, repairStore } from './repair.ts'
export type { Store } from './store.ts'
export { removeWarmFiles, type TierOptions, tiersOf } from './tiering.ts'
export { type VerifyOptions, verifyStore } from './verify.ts'
