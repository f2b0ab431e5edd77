/** Log shipping with quorum commits for one shard. */

export { dormantTicks } from './core/dormancy.ts'
export {
  commonPosition,
  compareEntries,
  electLeader,
  epochAt,
  type Fence,
  hasGoneBack,
  type LogHead,
} from './core/epochs.ts'
export { electionTicks } from './core/progress.ts'
export { isQuorum, nodeOf, type ReplicaId, type ReplicaSet, votersOf } from './core/quorum.ts'
export { createReplicaOf } from './directory.ts'
export { replicationErrors } from './errors.ts'
export { type HeartbeatRequest, Heartbeats, heartbeatMethod } from './heartbeats.ts'
export type { Leader } from './leader.ts'
export * from './protocol.ts'
export { Replica } from './replica.ts'
export { bestCopy, lastLoggedRevision } from './salvage.ts'
export { readStateFile, restoreStateFile, writeStateFile } from './state-file.ts'
export { Throttle } from './throttle.ts'
