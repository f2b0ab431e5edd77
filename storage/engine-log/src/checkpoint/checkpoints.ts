/**
 * Schedules checkpoints and reports their stats. The caller (sorted/maintenance.ts) ensures that no record is relocated
 * while one is being written.
 *
 * A checkpoint is due once `checkpointBytes` have been written to log and sorted segments, and replaying them would cost
 * enough to justify its size (see `replayCost`). Large ones are also spaced out in time (see `spacing`). Closing the store
 * writes one if the next open would otherwise replay a lot. A checkpoint only speeds up opening, so a failed one is
 * skipped until the next is due.
 *
 * Compaction relocates records, which invalidates the previous checkpoint. A store that would open much more slowly
 * without one keeps it (`isEssential`): its compactions stay pending (sorted/pending-commit.ts), and are committed
 * together with the next checkpoint. In any other store compaction goes first. It removes the checkpoint, and one in
 * progress is abandoned and due again afterwards.
 */

import { GiB, KiB, MiB, OrbitError } from '@orbitkv/base'
import { type BatchDirectory, checkpointPath, type Log, type LogBase, shardDirectoryOf } from '@orbitkv/log'
import { type Clock, type Disk, type MemoryShare, makeDurableDirectory, UpkeepJob } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import { shareBytesOf } from '../memory/memory.ts'
import type { Horizon } from '../sorted/compaction-policy.ts'
import type { PendingCommit } from '../sorted/pending-commit.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { type WriteCheckpointOptions, writeCheckpoint } from './write-checkpoint.ts'

export interface CheckpointsOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly config: LogConfig
  readonly path: string
  readonly storeId: string
  readonly log: Log
  readonly index: VersionIndex
  readonly directory: BatchDirectory
  readonly pending: PendingCommit
  readonly memory?: MemoryShare | undefined
  readonly horizon: () => Horizon
  /** Returns the position, revision and time of the newest batch. */
  readonly appended: () => LogBase
  readonly sync: () => Promise<unknown>
  /** Closes the newest batch to further changes. */
  readonly seal: () => void
  readonly isStopping: () => boolean
  /** Whether a caller is waiting for the checkpoint to finish, in which case it does not sleep between time slices. */
  readonly isAwaited: () => boolean
  /** The pause of a compaction that waits for the checkpoint, which then takes over its pace. */
  readonly inheritedPause: () => Promise<void> | undefined
}

/** How the store was opened. */
export interface Opening {
  /** The checkpoint that was used. */
  readonly checkpoint: KnownCheckpoint | undefined
  /** Why no checkpoint was used; empty if one was. */
  readonly problem: string
  readonly replayedBytes: number
}

export interface KnownCheckpoint {
  readonly number: number
  readonly createdAt: number
  readonly position: number
  readonly bytes: number
}

/** The next checkpoint is due once the cost of the store's writes is this many times the size of the last checkpoint. */
const writtenPerByte = 3
/** A lasting checkpoint keeps up with the log, whose cost grows by at most this many times its size while it is written. */
const loggedPerByte = 1
/**
 * Replay takes its time for each record, and more for each key that enters or leaves an ordered index. The cost of a batch
 * is therefore these many bytes for each of them, or its size if that is more. A checkpoint has 28 bytes for a key, so the
 * next is due once a sixth as many keys have been added, or half as many overwritten.
 */
const replayCost = { record: 168, orderedChange: 336 }
/**
 * Replaying a delete may take a random read (recovery/replay.ts). In a store larger than its memory, a delete therefore
 * counts as this many written bytes.
 */
const bytesPerDelete = 2 * KiB
const deletesPerCheck = 256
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
/** The share of the time that a checkpoint takes while nothing waits for it. */
const idleShare = 1 / 8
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

export class Checkpoints {
  readonly #options: CheckpointsOptions
  #last: KnownCheckpoint | undefined
  /** Bytes written to log and sorted segments since the last checkpoint started. */
  #writtenBytes = 0
  /** Bytes that the next open would have to replay. */
  #replayBytes = 0
  /** By how much the cost of `#writtenBytes` exceeds them. */
  #extraCost = 0
  #batchCostMax = 0
  #indexCostCounted = 0
  #deletesCounted = 0
  #isWanted = false
  #isReading = false
  #shouldYield = false
  readonly #upkeep: UpkeepJob
  /** Whether the last checkpoint is still on disk, that is, compaction has not invalidated it. */
  #isOnDisk = false
  #isForgotten = false
  #count = 0
  #problem = ''
  #opening: Opening = { checkpoint: undefined, problem: '', replayedBytes: 0 }

  constructor(options: CheckpointsOptions) {
    this.#options = options
    const share = (): number => (options.isAwaited() ? 1 : idleShare)
    // Otherwise each short run would replay the same log, and start the same checkpoint.
    this.#upkeep = new UpkeepJob(options.clock, { share, atExit: 'finish' })
  }

  /** True while a checkpoint is reading the indexes. No version may be dropped meanwhile. */
  get isReading(): boolean {
    return this.#isReading
  }

  opened(opening: Opening): void {
    this.#opening = opening
    this.#last = opening.checkpoint
    this.#isOnDisk = opening.checkpoint !== undefined
    this.#writtenBytes = this.#replayBytes = opening.replayedBytes
    this.#extraCost = Math.max(0, this.#takeIndexCost() - opening.replayedBytes)
  }

  /** The cost of the changes to the indexes since the last call. */
  #takeIndexCost(): number {
    const { recordCount, addedCount, deletedCount } = this.#options.index
    const counted = this.#indexCostCounted
    this.#indexCostCounted = recordCount * replayCost.record + (addedCount + deletedCount) * replayCost.orderedChange
    return this.#indexCostCounted - counted
  }

  wroteLog(logBytes: number): void {
    const { log, index, memory } = this.#options
    let bytes = logBytes
    const deletes = index.deletedCount - this.#deletesCounted
    if (deletes >= deletesPerCheck) {
      this.#deletesCounted += deletes
      if (log.storedBytes > shareBytesOf(memory)) bytes += deletes * bytesPerDelete
    }
    const cost = Math.max(bytes, this.#takeIndexCost())
    this.#writtenBytes += bytes
    this.#replayBytes += bytes
    this.#extraCost += cost - bytes
    this.#batchCostMax = Math.max(this.#batchCostMax, cost)
  }

  /** Counts the bytes that a compaction wrote towards the next checkpoint. */
  wroteSorted(bytes: number): void {
    this.#writtenBytes += bytes
  }

  /**
   * Deletes the last checkpoint before compaction invalidates it, which also frees space for the compaction's output.
   */
  async forget(): Promise<void> {
    this.#replayBytes = this.#options.log.storedBytes
    this.#isOnDisk = false
    this.#isForgotten = true
    // A failed checkpoint or removal may have left the file, and an outdated one would mislead opening.
    const { disk, path } = this.#options
    const file = checkpointPath(shardDirectoryOf(path))
    if (disk.exists(file)) await disk.discard(file)
  }

  /** Durably deletes a checkpoint that may be wrong, since opening would accept it. The stats report a failure. */
  async revoke(): Promise<void> {
    const { disk, path } = this.#options
    try {
      await this.forget()
      await disk.syncDirectory(shardDirectoryOf(path))
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      this.#recordFailure(error)
    }
  }

  /** Asks a checkpoint in progress to yield to compaction. If it does, it stops soon and is due again. */
  requestYield(): void {
    if (this.#isReading && !this.isEssential && this.#writtenBytes < overdueFactor * this.#dueBytes)
      this.#shouldYield = true
  }

  /** Whether the store would open slowly without a checkpoint, so that checkpoints take priority over compaction. */
  get isEssential(): boolean {
    const { log, config, index } = this.#options
    const bytesMin = Math.max(config.checkpointBytes, essential.perByte * (this.#last?.bytes ?? index.bytes))
    return log.storedBytes >= Math.min(bytesMin, essential.always * config.checkpointBytes)
  }

  /** Whether the next checkpoint is essential, or no compaction has run since the last, so that it will probably last. */
  get #isLasting(): boolean {
    return !this.#isForgotten || this.isEssential
  }

  /** Whether there is a checkpoint that compaction should leave valid. */
  get isKept(): boolean {
    return this.#isOnDisk && this.isEssential
  }

  /**
   * How much of the checkpoint file counts as garbage. Counting it makes compaction start earlier, so that the disk
   * never holds both a checkpoint and the maximum garbage. It is zero while the checkpoint is recent or kept.
   */
  get garbageBytes(): number {
    if (!this.#isOnDisk || this.isKept || this.#replayBytes < this.#options.log.storedBytes * outdatedShare) return 0
    return (this.#last?.bytes ?? 0) * garbageShare
  }

  get #dueBytes(): number {
    return Math.max(this.#options.config.checkpointBytes, writtenPerByte * (this.#last?.bytes ?? 0))
  }

  /** The cost counts only while there is a checkpoint. If compaction removes each, more of them would shorten no replay. */
  get #isDue(): boolean {
    const cost = this.#writtenBytes + (this.#isOnDisk ? this.#extraCost : 0)
    return this.#writtenBytes >= this.#options.config.checkpointBytes && cost >= this.#dueBytes
  }

  /**
   * Returns true once per due checkpoint; the caller must then call `create`. `isCoolingDown` means that the next
   * compaction is likely to start soon.
   */
  becomesDue(isCoolingDown: boolean): boolean {
    const { checkpointBytes } = this.#options.config
    if (this.#isWanted || checkpointBytes === 0) return false
    this.#isWanted = this.#isCommitDue || (this.#isDue && (!isCoolingDown || this.isEssential))
    return this.#isWanted
  }

  /** Whether the checkpoint for which `becomesDue` returned true is still to be written. */
  get isWanted(): boolean {
    return this.#isWanted
  }

  /** Whether pending compactions hold so much disk space that a checkpoint should commit them. */
  get #isCommitDue(): boolean {
    const { log, pending } = this.#options
    const { share, perByteMin, perByte, spared } = pendingMax
    const lastBytes = this.#last?.bytes ?? 0
    if (pending.bytes === 0 || pending.bytes < perByteMin * lastBytes) return false
    const { storedBytes } = log
    const sparedBytes = Math.min(perByte * lastBytes, spared.share * storedBytes, spared.bytes)
    return pending.bytes >= Math.max(share * storedBytes, sparedBytes)
  }

  /**
   * Writes a checkpoint in the background. Never rejects, because no caller awaits it: any failure (a full disk, a
   * failed allocation, a violated invariant) is reported in the stats and the store continues without the checkpoint.
   * Resolves to the minimum delay before the next one, in milliseconds.
   */
  async create(): Promise<number> {
    const before = this.#last
    const hasLasted = this.#isOnDisk
    this.#upkeep.begin()
    try {
      const settledPosition = (): number => this.#options.horizon().position
      await this.#create({ ...this.#options, settledPosition, pause: this.#pause })
    } catch (error) {
      this.#recordFailure(error)
    } finally {
      this.#isWanted = false
    }
    const isLarge = this.#last !== before && (this.#last?.bytes ?? 0) >= spacing.fromBytes
    return isLarge && !this.isEssential && !hasLasted ? spacing.ms : 0
  }

  /**
   * Called when the delay that `create` returned has passed. Caps the count of bytes written meanwhile, so that the
   * next checkpoint may be due but does not count as overdue, and still gives way to compaction.
   */
  resume(): void {
    this.#writtenBytes = Math.min(this.#writtenBytes, this.#dueBytes)
  }

  /** Cuts the current pause short because a caller is now waiting. */
  skipPause(): void {
    this.#upkeep.wake()
  }

  readonly #pause = async (isBehind: boolean): Promise<void> => {
    const { clock, isAwaited, inheritedPause } = this.#options
    if (isBehind) return clock.turn().then(() => this.#upkeep.begin())
    await ((isAwaited() ? undefined : inheritedPause()) ?? this.#upkeep.rest() ?? clock.turn())
  }

  /** Writes a final checkpoint if it is worthwhile. Call after writes have stopped and the log is durable. */
  async close(): Promise<void> {
    const { checkpointBytes } = this.#options.config
    if (checkpointBytes === 0) return
    const replayBytesMin = Math.max(checkpointBytes, this.#last?.bytes ?? 0) * closingShare
    if (this.#replayBytes < replayBytesMin && this.#options.pending.bytes === 0) return
    // The store is closing, so the log can no longer be truncated and there is no need to wait for batches to commit.
    const settledPosition = (): number => Number.POSITIVE_INFINITY
    const pause = (): Promise<void> => this.#options.clock.turn()
    await this.#create({ ...this.#options, settledPosition, sync: async () => {}, isStopping: () => false, pause })
  }

  async #create(
    options: CheckpointsOptions & Pick<WriteCheckpointOptions, 'settledPosition' | 'pause'>,
  ): Promise<void> {
    const { disk, index, path, horizon, seal, appended } = options
    const folder = shardDirectoryOf(path)
    try {
      await makeDurableDirectory(disk, folder)
      // An upper bound: the indexes are larger in memory than serialized.
      const needBytes = index.bytes
      if (disk.freeBytes(folder) < 2 * needBytes)
        throw new InsufficientSpace(`not enough disk space: it needs ${2 * needBytes} free bytes`)
      seal()
      const [writtenBytes, replayBytes, extraCost] = [this.#writtenBytes, this.#replayBytes, this.#extraCost]
      this.#shouldYield = false
      this.#isReading = true
      let owedPerByte = 0
      const written = await writeCheckpoint({
        ...options,
        isStopping: () => this.#shouldYield || options.isStopping(),
        bytesOwed: () => (this.#writtenBytes - writtenBytes + this.#extraCost - extraCost) * owedPerByte,
        takeBatchBytesOwed: () => {
          // The store may become large while the checkpoint is written.
          if (owedPerByte === 0 && this.#isLasting) owedPerByte = 1 / loggedPerByte
          const owedBytes = this.#batchCostMax * owedPerByte
          this.#batchCostMax = 0
          return owedBytes
        },
        parts: index.parts,
        folder,
        number: (this.#last?.number ?? 0) + 1,
        appended: appended(),
        oldestRevision: horizon().revision,
      })
      this.#problem = ''
      if (written === undefined && this.#shouldYield) return
      this.#writtenBytes -= writtenBytes
      this.#extraCost -= extraCost
      if (written === undefined) return
      const { number, createdAt, position } = written.head
      this.#last = { number, createdAt, position, bytes: written.bytes }
      this.#isOnDisk = true
      this.#isForgotten = false
      this.#count++
      this.#replayBytes -= replayBytes
    } catch (error) {
      if (!(error instanceof OrbitError) && !(error instanceof InsufficientSpace)) throw error
      this.#recordFailure(error)
    } finally {
      this.#isReading = false
    }
  }

  /** Records a failure and postpones the next attempt by a full interval. */
  #recordFailure(error: unknown): void {
    this.#problem = error instanceof Error ? error.message : String(error)
    this.#writtenBytes = this.#extraCost = 0
  }

  stats(): Record<string, number | string | boolean> {
    const last = this.#isOnDisk ? this.#last : undefined
    return {
      checkpoints: this.#count,
      checkpointing: this.#isReading,
      checkpointAt: last?.createdAt ?? 0,
      checkpointBytes: last?.bytes ?? 0,
      checkpointPosition: last?.position ?? 0,
      checkpointProblem: this.#problem,
      openedFromCheckpoint: this.#opening.checkpoint !== undefined,
      openingProblem: this.#opening.problem,
      openingReplayedBytes: this.#opening.replayedBytes,
    }
  }
}

/** The disk has too little free space for a checkpoint. Caught in this file. */
class InsufficientSpace extends Error {}
