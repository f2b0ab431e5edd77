/** Exports the store, which runs on any storage engine, with its public types, settings and errors. */

export {
  type CacheKeys,
  type CachePolicy,
  type CacheSettings,
  type CacheStats,
  type Composites,
  cachedBytes,
} from './cache/types.ts'
export { type StoreConfig, storeConfig } from './config.ts'
export { dataBytesOf } from './data-bytes.ts'
export { EmbeddedDatabase } from './database/embedded.ts'
export { type DerivedReport, resetDerivedRecords } from './derived-records.ts'
export { storeErrors } from './errors.ts'
export type { Holder, PinStats } from './history.ts'
export {
  entriesWith,
  type IndexIdentity,
  indexEntry,
  isSameIndex,
  labelOf,
} from './keyspaces/declared-index.ts'
export { directoryEntries, type IndexRecord, indexChange, readDirectory } from './keyspaces/directory.ts'
export { claimedPuts, fieldKeysOf, type IndexUpdate, keysWithout, suppliedUpdates } from './keyspaces/index-writer.ts'
export { keyspacesOf } from './keyspaces/keyspaces.ts'
export { entriesPerRecordMax, entryBytesMax, fieldsMax } from './keyspaces/limits.ts'
export { countLive } from './keyspaces/reading.ts'
export { keyOfEntry, type StoredEntry, type StoreIndex, storedEntryOf } from './keyspaces/store-index.ts'
export { deleteRecord } from './keyspaces/typed-codec.ts'
export type {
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
  MergeOptions,
  SchemaIssue,
  SchemaResult,
  StandardSchema,
  TypedEntry,
  TypedKeyspace,
  TypedRange,
} from './keyspaces/types.ts'
export {
  type DescribeKeyspace,
  defaultKeyspace,
  describeKeyspace,
  isCollectionKeyspace,
  type KeyspaceDescription,
  namedKeyspaceMin,
} from './keyspaces.ts'
export type * from './leases/types.ts'
export { checkOptionNames } from './options.ts'
export type * from './replication/types.ts'
export { EngineStore, type EngineStoreOptions } from './store.ts'
export { ContestedKeys } from './transactions/contested-keys.ts'
export { type Transaction, type TransactOptions, transactionLimits } from './transactions/types.ts'
export * from './types.ts'
export { countUserKeys } from './user-keys.ts'
export type * from './watch/types.ts'
