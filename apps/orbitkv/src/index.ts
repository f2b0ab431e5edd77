/**
 * The entry point of embedded OrbitKV: `openDatabase`, `open` and the public types.
 *
 * This package may import every layer below it: it wires together an engine, the real disk and clock, and the store.
 */

import './node-version.ts'

import type { ConvertOptions, ConvertReport } from './convert.ts'

export type { BackupKind, RestoreReport } from '@orbitkv/backup'
export {
  type ConfigFault,
  type ConfigTable,
  type ErrorDetails,
  OrbitError,
  type Retry,
  type Values as ConfigValues,
} from '@orbitkv/base'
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
  structured,
  type TupleElement,
  tuple,
  u32,
  u64,
  u64Big,
  utf8,
} from '@orbitkv/codecs'
export type { At, Change, Fault, Health, Keyspace, OpenTable, Range, RecordView, VerifyReport } from '@orbitkv/engine'
export type { LogConfig } from '@orbitkv/engine-log'
export type { Lost, RepairReport } from '@orbitkv/log'
export type { S3Config } from '@orbitkv/objects'
export type { Clock, Disk, RandomUint32 } from '@orbitkv/runtime'
export type {
  AckLevel,
  BatchBuilder,
  Bytes,
  CacheKeys,
  CachePolicy,
  CacheSettings,
  CacheStats,
  CompactOptions,
  Composites,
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
  SchemaIssue,
  SchemaResult,
  Snapshot,
  SnapshotOptions,
  StandardSchema,
  Store as BaseStore,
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
export { cachedBytes, deleteRecord, transactionLimits } from '@orbitkv/store'
export type {
  ElementsIn,
  IndexKeysOf,
  OrbitBatch,
  OrbitDatabase,
  OrbitIndex,
  OrbitIndexReads,
  OrbitKeyspace,
  OrbitKeyspaceBatch,
  OrbitKeyspaceOptions,
  OrbitKeyspaceReads,
  OrbitKeyspaceTransaction,
  OrbitLeases,
  OrbitSnapshot,
  OrbitTransaction,
  OrbitTransactOptions,
  SchemaOf,
  Sealed,
} from '@orbitkv/store/database'
export type {
  Awaitable,
  AwaitIterable,
  BufferedWrites,
  Database,
  DatabaseBatch,
  DatabaseIndex,
  DatabaseIndexReads,
  DatabaseKeyspace,
  DatabaseKeyspaceReads,
  DatabaseSnapshot,
  DatabaseTransaction,
  ElementsOf,
  FieldPath,
  FieldsIndex,
  IndexDefinition,
  IndexKey,
  IndexKeyOf,
  IndexKeyRange,
  IndexRangeOf,
  KeepExpiryOption,
  KeyLifetime,
  KeyspaceChange,
  KeyspaceDefinition,
  KeyspaceEntry,
  KeyspaceIndex,
  KeyspaceWatch,
  KeyspaceWatchOptions,
  MergeCondition,
  MergeLifetime,
  MigrateOptions,
  Migrating,
  NextPart,
  PageCursor,
  PageOptions,
  PartialDefinition,
  ReadyOptions,
  TypedPage,
} from '@orbitkv/store/typed-codec'
export { withEntries } from '@orbitkv/store/typed-codec'
export type {
  ColdKey,
  ColdLoss,
  Replica as TierReplica,
  Retention,
  StoreTiers,
  Tier,
  TierRepair,
  TierStatus,
} from '@orbitkv/tiering'
export {
  type Backup,
  type BackupOptions,
  type RepositoryOptions,
  type RestoreOptions,
  restore,
} from './backup.ts'
export { type Backend, backends, openConfig } from './config.ts'
export { type ConvertOptions, type ConvertReport, convert } from './convert.ts'
export { asDatabase } from './database.ts'
export { exportStore } from './engines.ts'
export { type OpenOptions, open } from './open.ts'
export { type OpenDatabaseOptions, type OpenedDatabase, openDatabase } from './open-database.ts'
export type { ReadOptions } from './read-options.ts'
export { type RepairOptions, repairStore } from './repair.ts'
export type { Store } from './store.ts'
export { removeWarmFiles, type TierOptions, tiersOf } from './tiering.ts'
export { type VerifyOptions, verifyStore } from './verify.ts'

/**
 * Copies the keys, keyspaces, indexes, leases and actors of a closed store into a new store for each shard, and verifies
 * them. It is a step of `orbit convert --shards`, which also makes the directory that a server needs.
 */
export async function divideStore(
  path: string,
  targets: readonly string[],
  options: Partial<Omit<ConvertOptions, 'progress'>> = {},
): Promise<ConvertReport[]> {
  return (await import('./divide.ts')).divide(path, targets, options)
}
