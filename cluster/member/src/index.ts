/** A cluster node, and the administration of a cluster. */

export { defaultShardCount, place } from '@orbitkv/placement'
export { checkCoordinator } from './admin/conditions.ts'
export type { NewSource } from './admin/copies.ts'
export { isSilence } from './admin/discover.ts'
export type { ForcedPlan, LostShard } from './admin/forced.ts'
export { type StandbyCopy, standbyCopyMethod } from './admin/forced.ts'
export { drainNode, removeNode, shardsLeftOn, shardsOn, undrainNode } from './admin/nodes.ts'
export { recoverCluster, type ShardRecovery } from './admin/recover.ts'
export { fewerReplicasText, setReplicas } from './admin/replicas.ts'
export { resetShardTime } from './admin/reset-time.ts'
export {
  cancelSplit,
  isSplitPublished,
  type PlannedSplit,
  planRebalance,
  planSplit,
  requestSplit,
  shardLoads,
} from './admin/splits.ts'
export {
  askLeader,
  type ClusterStatus,
  clusterStatus,
  healthLevels,
  type ReplicaSummary,
  type ShardStatus,
  shardStatus,
  summarize,
} from './admin/status.ts'
export { requestTransfer } from './admin/transfer.ts'
export { verifyCluster, verifyShard } from './admin/verify.ts'
export { ClusterClient, standbySeed } from './client.ts'
export type { NodeCondition } from './condition.ts'
export { waitFor } from './election.ts'
export { clusterErrors } from './errors.ts'
export { GuardedClock } from './guarded-clock.ts'
export type { NodeProblem } from './health/problems.ts'
export { ClusterNode } from './node.ts'
export type * from './options.ts'
export { lacksCopies } from './replica-change.ts'
export { isHot, type ShardLoad } from './split/plan.ts'
export type { Topology } from './topology.ts'
export { WorkerState } from './worker-state.ts'
