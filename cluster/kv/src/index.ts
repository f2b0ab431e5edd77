/** The key-value service of a shard, and the calls that reach it on all shards. */

export { hasRoomForTransactions } from '@orbitkv/transactions'
export { listKeyspaces, mergeKeyspaces, otherDataOf } from './catalog.ts'
export { kvErrors } from './errors.ts'
export { indexesMax } from './indexes/build.ts'
export { checkClaims, withClaims } from './indexes/updates.ts'
export { accessKeyOf, describeNamedKeyspaces } from './keyspaces.ts'
export type * from './messages.ts'
export {
  formatPosition,
  formatSession,
  type Position,
  parsePosition,
  parseSession,
  revisionOfShard,
} from './position.ts'
export { commonPrefix, isSingleKey, rangeAfter, toKeyRange } from './ranges.ts'
export { kvService } from './service.ts'
export { KvSession, type SessionOptions } from './session.ts'
export { runTokenRequest, type StoredGrant } from './tokens.ts'
export { type WatchStep, watchRange } from './watch.ts'
