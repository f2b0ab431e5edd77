/** The exports that all entry points (index.ts, browser.ts and web.ts) share. Each adds its own `connect`. */

export { hasCode, OrbitError } from '@orbitkv/base'
export type {
  Awaitable,
  AwaitIterable,
  Database,
  DatabaseBatch,
  DatabaseIndex,
  DatabaseKeyspace,
  DatabaseSnapshot,
  DatabaseTransaction,
  FieldsIndex,
  IndexDefinition,
  IndexKey,
  IndexKeyRange,
  KeepExpiryOption,
  KeyspaceChange,
  KeyspaceDefinition,
  KeyspaceWatch,
  MigrateOptions,
  PageOptions,
  PartialDefinition,
  ReadyOptions,
  TypedPage,
} from '@orbitkv/store/typed-rules'
export { deleteRecord, withEntries } from '@orbitkv/store/typed-rules'
export { asDatabase, type Connect, type CreateClient } from './client.ts'
export { encodePathSegment } from './encoding.ts'
export { clientErrors, ServerError } from './errors.ts'
export type * from './keyspace-types.ts'
export type * from './types.ts'
