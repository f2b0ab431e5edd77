/**
 * Decides when a checkpoint is written, and whether it or a compaction goes first. The functions are pure.
 *
 * A checkpoint is due once `checkpointBytes` have been written to log and sorted segments, and replaying them would cost
 * enough to justify its size (see `replayCost` in checkpoints.ts). Large ones are also spaced out in time (see `spacing`). Closing the store
 * writes one if the next open would otherwise replay a lot.
 *
 * Compaction relocates records, which invalidates the previous checkpoint. A store that would open much more slowly
 * without one keeps it (`isEssential`): its compactions stay pending (sorted/pending-commit.ts), and are committed
 * together with the next checkpoint. In any other store compaction goes first. It removes the checkpoint, and one in
 * progress is abandoned and due again afterwards.
 */

import { GiB, MiB } from '@orbitkv/base'

export interface CheckpointFacts {
  /** The setting. 0 turns checkpoints off. */
  readonly checkpointBytes: number
  readonly storedBytes: number
  /** The size of the indexes in memory, which is an upper bound for that of a checkpoint. */
  readonly indexBytes: number
  /** The size of the input files of pending compactions. */
  readonly pendingBytes: number
  readonly last: { readonly bytes: number } | undefined
  /** Whether the last checkpoint is still on disk, that is, compaction has not invalidated it. */
  readonly isOnDisk: boolean
  /** Whether a compaction has run since the last checkpoint. */
  readonly isForgotten: boolean
  /** Bytes written to log and sorted segments since the last checkpoint started. */
  readonly writtenBytes: number
  /** By how much the cost of replaying `writtenBytes` exceeds them. */
  readonly extraCost: number
  /** Bytes that the next open would have to replay. */
  readonly replayBytes: number
}

/** The next checkpoint is due once the cost of the store's writes is this many times the size of the last checkpoint. */
const writtenPerByte = 3
/** Once this many times the usual amount has been written, a checkpoint is no longer abandoned for a compaction. */
const overdueFactor = 4
/**
 * A checkpoint is essential once the store is `always` times `checkpointBytes`, where opening without one takes half a
 * minute. From `checkpointBytes` on, it is also essential if the store is `perByte` times its size.
 */
const essential = { always: 8, perByte: 10 }
/**
 * A checkpoint is due once the input files of pending compactions take this `share` of the store, but not before they
 * are `perByteMin` times its size. Up to the limits of `spared`, it waits until they are `perByte` times its size.
 */
const pendingMax = { share: 1 / 16, perByteMin: 2, perByte: 10, spared: { share: 1 / 4, bytes: 1 * GiB } }
/** A checkpoint is outdated once the log written since is this fraction of the store. */
const outdatedShare = 1 / 32
/** Fraction of an outdated checkpoint's size that counts as garbage, since the next compaction removes the file. */
const garbageShare = 1 / 3
/**
 * After a checkpoint of at least `fromBytes`, the next one waits `ms`. Otherwise a busy store would constantly write
 * checkpoints only for compaction to remove them. There is no wait after an essential one, or one that replaced another.
 */
const spacing = { ms: 15_000, fromBytes: 4 * MiB }
/**
 * Closing the store writes a checkpoint if the log to replay is at least this fraction of `checkpointBytes`, or of the
 * last checkpoint's size if that is larger.
 */
const closingShare = 1 / 4

/** `isCoolingDown` means that the next compaction is likely to start soon. */
export function isDue(facts: CheckpointFacts, isCoolingDown: boolean): boolean {
  const { checkpointBytes, writtenBytes } = facts
  if (checkpointBytes === 0) return false
  if (isCommitDue(facts)) return true
  // The cost counts only while there is a checkpoint. If compaction removes each, more of them would shorten no replay.
  const cost = writtenBytes + (facts.isOnDisk ? facts.extraCost : 0)
  return writtenBytes >= checkpointBytes && cost >= dueBytes(facts) && (!isCoolingDown || isEssential(facts))
}

export function isDueAtClose({ checkpointBytes, last, replayBytes, pendingBytes }: CheckpointFacts): boolean {
  const replayBytesMin = Math.max(checkpointBytes, last?.bytes ?? 0) * closingShare
  return checkpointBytes !== 0 && (replayBytes >= replayBytesMin || pendingBytes !== 0)
}

export function dueBytes({ checkpointBytes, last }: CheckpointFacts): number {
  return Math.max(checkpointBytes, writtenPerByte * (last?.bytes ?? 0))
}

/** Whether the store would open slowly without a checkpoint, so that checkpoints take priority over compaction. */
export function isEssential(facts: CheckpointFacts): boolean {
  const { checkpointBytes, last } = facts
  const bytesMin = Math.max(checkpointBytes, essential.perByte * (last?.bytes ?? facts.indexBytes))
  return facts.storedBytes >= Math.min(bytesMin, essential.always * checkpointBytes)
}

/** Whether the next checkpoint will probably last. */
export function isLasting(facts: CheckpointFacts): boolean {
  return !facts.isForgotten || isEssential(facts)
}

/** Whether there is a checkpoint that compaction should leave valid. */
export function isKept(facts: CheckpointFacts): boolean {
  return facts.isOnDisk && isEssential(facts)
}

/** Whether a checkpoint in progress is abandoned for a compaction. */
export function mayYield(facts: CheckpointFacts): boolean {
  return !isEssential(facts) && facts.writtenBytes < overdueFactor * dueBytes(facts)
}

/** How much of the checkpoint's file counts as garbage. It is zero while the checkpoint is recent or kept. */
export function garbageBytes(facts: CheckpointFacts): number {
  if (!facts.isOnDisk || isKept(facts) || facts.replayBytes < facts.storedBytes * outdatedShare) return 0
  return (facts.last?.bytes ?? 0) * garbageShare
}

/** The pause after the checkpoint that has just been written. `hasReplaced` says that the one before was still on disk. */
export function spacingMs(facts: CheckpointFacts, hasReplaced: boolean): number {
  const isLarge = (facts.last?.bytes ?? 0) >= spacing.fromBytes
  return isLarge && !isEssential(facts) && !hasReplaced ? spacing.ms : 0
}

/** Whether pending compactions hold so much disk space that a checkpoint should commit them. */
function isCommitDue(facts: CheckpointFacts): boolean {
  const { share, perByteMin, perByte, spared } = pendingMax
  const { pendingBytes } = facts
  const lastBytes = facts.last?.bytes ?? 0
  if (pendingBytes === 0 || pendingBytes < perByteMin * lastBytes) return false
  const { storedBytes } = facts
  const sparedBytes = Math.min(perByte * lastBytes, spared.share * storedBytes, spared.bytes)
  return pendingBytes >= Math.max(share * storedBytes, sparedBytes)
}
