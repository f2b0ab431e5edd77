/**
 * Schedules checkpoints and reports their stats. The caller (sorted/maintenance.ts) ensures that no record is relocated
 * while one is being written.
 *
 * checkpoint-policy.ts decides when one is due. A checkpoint only speeds up opening, so a failed one is skipped until the next is.
 */

import { KiB, OrbitError } from '@orbitkv/base'
import { type BatchDirectory, checkpointPath, type Log, type LogBase, shardDirectoryOf } from '@orbitkv/log'
import { type Clock, type Disk, type MemoryShare, makeDurableDirectory, UpkeepJob } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import { shareBytesOf } from '../memory/memory.ts'
import type { Horizon } from '../sorted/compaction-policy.ts'
import type { PendingCommit } from '../sorted/pending-commit.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import * as policy from './checkpoint-policy.ts'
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
/** The share of the time that a checkpoint takes while nothing waits for it. */
const idleShare = 1 / 8

/** It reads the sizes of the store only when the policy asks for them. */
class Facts implements policy.CheckpointFacts {
  readonly #options: CheckpointsOptions
  last: KnownCheckpoint | undefined
  isOnDisk = false
  isForgotten = false
  writtenBytes = 0
  extraCost = 0
  replayBytes = 0

  constructor(options: CheckpointsOptions) {
    this.#options = options
  }

  get checkpointBytes(): number {
    return this.#options.config.checkpointBytes
  }

  get storedBytes(): number {
    return this.#options.log.storedBytes
  }

  get indexBytes(): number {
    return this.#options.index.bytes
  }

  get pendingBytes(): number {
    return this.#options.pending.bytes
  }
}

export class Checkpoints {
  readonly #options: CheckpointsOptions
  readonly #facts: Facts
  #batchCostMax = 0
  #indexCostCounted = 0
  #deletesCounted = 0
  #isWanted = false
  #isReading = false
  #shouldYield = false
  readonly #upkeep: UpkeepJob
  #count = 0
  #problem = ''
  #opening: Opening = { checkpoint: undefined, problem: '', replayedBytes: 0 }

  constructor(options: CheckpointsOptions) {
    this.#options = options
    this.#facts = new Facts(options)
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
    this.#facts.last = opening.checkpoint
    this.#facts.isOnDisk = opening.checkpoint !== undefined
    this.#facts.writtenBytes = this.#facts.replayBytes = opening.replayedBytes
    this.#facts.extraCost = Math.max(0, this.#takeIndexCost() - opening.replayedBytes)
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
    this.#facts.writtenBytes += bytes
    this.#facts.replayBytes += bytes
    this.#facts.extraCost += cost - bytes
    this.#batchCostMax = Math.max(this.#batchCostMax, cost)
  }

  /** Counts the bytes that a compaction wrote towards the next checkpoint. */
  wroteSorted(bytes: number): void {
    this.#facts.writtenBytes += bytes
  }

  /**
   * Deletes the last checkpoint before compaction invalidates it, which also frees space for the compaction's output.
   */
  async forget(): Promise<void> {
    this.#facts.replayBytes = this.#options.log.storedBytes
    this.#facts.isOnDisk = false
    this.#facts.isForgotten = true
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
    if (this.#isReading && policy.mayYield(this.#facts)) this.#shouldYield = true
  }

  /** Whether the store would open slowly without a checkpoint, so that checkpoints take priority over compaction. */
  get isEssential(): boolean {
    return policy.isEssential(this.#facts)
  }

  /** Whether there is a checkpoint that compaction should leave valid. */
  get isKept(): boolean {
    return policy.isKept(this.#facts)
  }

  /**
   * How much of the checkpoint file counts as garbage. Counting it makes compaction start earlier, so that the disk
   * never holds both a checkpoint and the maximum garbage. It is zero while the checkpoint is recent or kept.
   */
  get garbageBytes(): number {
    return policy.garbageBytes(this.#facts)
  }

  /**
   * Returns true once per due checkpoint; the caller must then call `create`. `isCoolingDown` means that the next
   * compaction is likely to start soon.
   */
  becomesDue(isCoolingDown: boolean): boolean {
    if (this.#isWanted) return false
    this.#isWanted = policy.isDue(this.#facts, isCoolingDown)
    return this.#isWanted
  }

  /** Whether the checkpoint for which `becomesDue` returned true is still to be written. */
  get isWanted(): boolean {
    return this.#isWanted
  }

  /**
   * Writes a checkpoint in the background. Never rejects, because no caller awaits it: any failure (a full disk, a
   * failed allocation, a violated invariant) is reported in the stats and the store continues without the checkpoint.
   * Resolves to the minimum delay before the next one, in milliseconds.
   */
  async create(): Promise<number> {
    const before = this.#facts.last
    const hasLasted = this.#facts.isOnDisk
    this.#upkeep.begin()
    try {
      const settledPosition = (): number => this.#options.horizon().position
      await this.#create({ ...this.#options, settledPosition, pause: this.#pause })
    } catch (error) {
      this.#recordFailure(error)
    } finally {
      this.#isWanted = false
    }
    return this.#facts.last === before ? 0 : policy.spacingMs(this.#facts, hasLasted)
  }

  /**
   * Called when the delay that `create` returned has passed. Caps the count of bytes written meanwhile, so that the
   * next checkpoint may be due but does not count as overdue, and still gives way to compaction.
   */
  resume(): void {
    this.#facts.writtenBytes = Math.min(this.#facts.writtenBytes, policy.dueBytes(this.#facts))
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
    if (!policy.isDueAtClose(this.#facts)) return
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
      const { writtenBytes, replayBytes, extraCost } = this.#facts
      this.#shouldYield = false
      this.#isReading = true
      let owedPerByte = 0
      const written = await writeCheckpoint({
        ...options,
        isStopping: () => this.#shouldYield || options.isStopping(),
        bytesOwed: () => (this.#facts.writtenBytes - writtenBytes + this.#facts.extraCost - extraCost) * owedPerByte,
        takeBatchBytesOwed: () => {
          // The store may become large while the checkpoint is written.
          if (owedPerByte === 0 && policy.isLasting(this.#facts)) owedPerByte = 1 / loggedPerByte
          const owedBytes = this.#batchCostMax * owedPerByte
          this.#batchCostMax = 0
          return owedBytes
        },
        parts: index.parts,
        folder,
        number: (this.#facts.last?.number ?? 0) + 1,
        appended: appended(),
        oldestRevision: horizon().revision,
      })
      this.#problem = ''
      if (written === undefined && this.#shouldYield) return
      this.#facts.writtenBytes -= writtenBytes
      this.#facts.extraCost -= extraCost
      if (written === undefined) return
      const { number, createdAt, position } = written.head
      this.#facts.last = { number, createdAt, position, bytes: written.bytes }
      this.#facts.isOnDisk = true
      this.#facts.isForgotten = false
      this.#count++
      this.#facts.replayBytes -= replayBytes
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
    this.#facts.writtenBytes = this.#facts.extraCost = 0
  }

  stats(): Record<string, number | string | boolean> {
    const last = this.#facts.isOnDisk ? this.#facts.last : undefined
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
