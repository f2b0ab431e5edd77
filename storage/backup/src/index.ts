/** Backup and restore of stores, with their settings and errors. */

export { type BackupOptions, type BackupReport, type BackupSource, backUp } from './backup.ts'
export { Chain } from './chain.ts'
export { parseKey } from './cipher.ts'
export { type BackupConfig, backupConfig } from './config.ts'
export { backupErrors } from './errors.ts'
export { historyOf, type LogPart, parsePart, partsAfter, writePart } from './log-parts.ts'
export {
  type BackupKind,
  type History,
  isComplete,
  type Manifest,
  type ShardState,
  type Unreadable,
} from './manifest.ts'
export { endOf, endsOf, holds, type Moment, planFork, type RestorePlan, reaches, seenIn } from './plan.ts'
export { type PruneOptions, type PruneReport, pruneBackups } from './prune.ts'
export { readLog } from './read-log.ts'
export {
  BackupRepository,
  /** @deprecated Use `BackupRepository`. */
  BackupRepository as Vault,
  type BackupRepositoryOptions,
  /** @deprecated Use `BackupRepositoryOptions`. */
  type BackupRepositoryOptions as VaultOptions,
} from './repository.ts'
export {
  chooseId,
  claimDirectory,
  isBeingRestored,
  pickStore,
  type RestoreOptions,
  type RestoreReport,
  releaseDirectory,
  restore,
  type StagedRestore,
  stageRestore,
} from './restore.ts'
export { BackupSchedule, type ScheduleEvent, type ScheduleOptions, type ScheduleSource } from './schedule.ts'
export { planShard, removeSuperseded, type SetMember } from './sets.ts'
export { type BackupFault, type BackupVerifyReport, verifyBackups } from './verify.ts'
