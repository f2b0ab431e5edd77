/** Backs up, verifies, prunes and restores the shards of a directory or cluster as one set. */

export { backupServiceName, unarchivedLogName } from '@orbitkv/shard'
export { type BackupSet, listSets, pickSet } from './catalog.ts'
export { TargetClaim } from './claim.ts'
export { type ClusterProgress, ClusterRestore, type ClusterRestoreOptions } from './cluster/restore.ts'
export type { RestoredShardOptions } from './cluster/shard.ts'
export { describeLoss, type Loss } from './cut.ts'
export { restoreDirectory } from './directory.ts'
export { assertClusterNotBehind, oldCopyService } from './old-copy.ts'
export { planStore, type RestoreSource, resolveSetMoment } from './plan.ts'
export { chainsMinOf, prunePredecessors } from './predecessors.ts'
export { keepFromIn, pruneSet } from './prune.ts'
export {
  BackupService,
  backUpAll,
  describeBackup,
  type RequestedKind,
  type StoreBackup,
} from './service.ts'
export { shardBackups } from './shard-backups.ts'
export { holdShard } from './shard-state.ts'
export { slotMapOf } from './slots.ts'
export { BackupTarget, type BackupTargetOptions } from './target.ts'
export { UnarchivedLog, unarchivedLogService } from './unarchived-log.ts'
export { type RestorePoint, verifySet, verifyStores } from './verify.ts'
