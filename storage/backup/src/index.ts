/** Backup and restore of stores, with their settings and errors. */

export { readMark } from './backed-up.ts'
export { type BackupOptions, type BackupReport, backUp } from './backup.ts'
export { assertNotBehind } from './behind.ts'
export { Chain, findLostPiece } from './chain.ts'
export { CheckPace } from './check-pace.ts'
export { parseKey } from './cipher.ts'
export { withCompleteBackup } from './complete.ts'
export { type BackupConfig, backupConfig } from './config.ts'
export { divergenceOf } from './divergence.ts'
export { backupErrors } from './errors.ts'
export { hasSoundFull, markDamaged } from './evidence.ts'
export { assertNotAhead, assertReached, momentOfTime } from './history-choice.ts'
export { StoreListing } from './listing.ts'
export { historyOf, type LogPart, partsAfter, writePart } from './log-parts.ts'
export {
  type BackupKind,
  isComplete,
  type Manifest,
  mayBeComplete,
  type ShardState,
  type StoreBackups,
  type Unreadable,
} from './manifest.ts'
export { Miss, retryMisses } from './miss.ts'
export { keepOf, type OwnerRecord, Ownership, type RetentionPolicy } from './owner.ts'
export { describeMoment, endOf, holds, type Moment, planFork, type RestorePlan, reaches, seenIn } from './plan.ts'
export {
  anchorsOf,
  findOverdue,
  type Overdue,
  type PruneOptions,
  type PruneReport,
  pruneBackups,
  readEnds,
} from './prune.ts'
export { readLog } from './read-log.ts'
export { isKeyError, isWrongKey } from './read-results.ts'
export {
  BackupRepository,
  type BackupRepositoryOptions,
} from './repository.ts'
export {
  chooseId,
  claimDirectory,
  isBeingRestored,
  type RestoreOptions,
  type RestoreReport,
  releaseDirectory,
  resolveMoment,
  restore,
  restoreSettings,
  revisionStepAt,
  type StagedRestore,
  stageRestore,
} from './restore.ts'
export { BackupSchedule, cyclesPerCheck, type ScheduleEvent } from './schedule.ts'
export { planReplicas, removeMember, removeSuperseded, type SetMember } from './sets.ts'
export { assertOwnerStopped, SignOfLife, type Writer } from './signs-of-life.ts'
export { newestReadable } from './survey.ts'
export { type BackupFault, type BackupVerifyReport, verifyBackups } from './verify.ts'
export { WithheldObjects } from './withheld.ts'
