/**
 * A log's policy for disk space: the quota, the reserve file and preallocation. log.ts asks it before a segment is created
 * or grows. See docs/decisions/compaction.md
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import { engineErrors, type QuotaShare } from '@orbitkv/engine'
import { changeNow, type Disk, type DiskFile, directBlockBytes } from '@orbitkv/runtime'
import type { LogSettings } from './config.ts'
import { type DiskBudget, diskBudget } from './disk-budget.ts'
import { ReserveFile, reservePieceBytes } from './reserve-file.ts'
import type { Segment } from './segments/segment.ts'

interface LogSpaceOptions {
  readonly disk: Disk
  readonly directory: string
  readonly config: LogSettings
}

/** The log whose space is managed. */
interface StoredSegments {
  readonly storedBytes: number
  inOrder(): Iterable<Segment>
}

const ampleSegments = 4

export class LogSpace {
  readonly reserveFile: ReserveFile
  /** Returns how much of the available disk space puts must leave free for a backend that has files of its own. */
  stateHeadroomBytes: (availableBytes: number) => number = () => 0
  /** Whether the last attempt to allocate disk space succeeded. */
  didAllocate = true
  quotaShare: QuotaShare = { parts: 1, isEnforced: true }
  readonly #options: LogSpaceOptions
  readonly #log: StoredSegments

  constructor(options: LogSpaceOptions, log: StoredSegments) {
    this.#options = options
    this.#log = log
    const { reserveBytes, reserveDirectory } = options.config
    this.reserveFile = new ReserveFile(options.disk, options.directory, reserveBytes, reserveDirectory)
  }

  /** This store's part of `storedBytesMax`. It is infinite if there is no quota. */
  get quotaBytes(): number {
    return Math.ceil(this.#options.config.storedBytesMax / this.quotaShare.parts) || Number.POSITIVE_INFINITY
  }

  /** Whether the last disk allocation failed or the reserve file has been released. */
  get lacksRoom(): boolean {
    return !this.didAllocate || !this.reserveFile.isHeld
  }

  /** Space that compaction can still gain by releasing the reserve file. The rest of that file is kept for deletes. */
  get reservedBytes(): number {
    if (this.reserveFile.isShared) return this.reserveFile.spareBytes
    const { reserveBytes, zeroAheadBytes } = this.#options.config
    return this.reserveFile.isHeld ? reserveBytes - Math.min(zeroAheadBytes, reserveBytes >> 1) : 0
  }

  /** How much of the active segment to keep allocated for deletes once the store's own reserve file is gone. */
  bytesForDeletes({ end, zeroedEnd }: Segment): number {
    if (this.reserveFile.isShared) return 0
    return Math.min(this.#options.config.zeroAheadBytes, zeroedEnd - end + this.freeBytes) >> 1
  }

  budget(): DiskBudget {
    const { segmentBytes, reserveBytes } = this.#options.config
    let availableBytes = this.freeBytes
    // Puts may resume only after the reserve file has been recreated, so leave space for it.
    if (!this.reserveFile.isHeld) availableBytes = Math.max(0, availableBytes - 2 * reserveBytes)
    availableBytes = Math.max(0, availableBytes - this.stateHeadroomBytes(availableBytes))
    return diskBudget(availableBytes, this.#log.inOrder(), {
      segmentBytes,
      reserveBytes,
      storedBytesMax: this.quotaBytes,
    })
  }

  /** Whether puts have no room for another segment. */
  get isDiskFull(): boolean {
    const { diskFreeBytes, segmentBytes } = this.budget()
    return diskFreeBytes < segmentBytes
  }

  /** `stateBytes` is the size of a backend's own files. `quotaUsed` is a share, and 0 if there is no quota. */
  stats(stateBytes = 0): { diskFull: boolean; quotaUsed: number } {
    return { diskFull: this.isDiskFull, quotaUsed: (this.#log.storedBytes + stateBytes) / this.quotaBytes }
  }

  /** Throws if `bytes` exceeds the free space or the quota. Preallocated space is used without this check. */
  assertFits(bytes: number, diskFreeBytes: number): void {
    if (bytes > diskFreeBytes) throw engineErrors.full({ path: this.#options.directory })
    if (!this.quotaShare.isEnforced) return
    const { storedBytes } = this.#log
    if (storedBytes + bytes > this.quotaBytes)
      throw engineErrors.store_full({ bytes: storedBytes, max: this.quotaBytes })
  }

  /** Has `extend` grow a segment's file at least to offset `needed`. Returns the number of bytes added. */
  preallocate(
    segment: Segment,
    needed: number,
    deletesOnly: boolean,
    extend: (offset: number, length: number) => void,
  ): number {
    const step = this.#options.config.zeroAheadBytes
    const stepEnd = Math.min(Math.ceil(needed / step) * step, segment.capacity)
    return this.allocate(deletesOnly, () => {
      const wanted = Math.max(needed, segment.zeroedEnd + this.#aheadBytesMax)
      // The rest of a block takes no more space, and direct commits need it.
      const target = Math.min(stepEnd, Math.ceil(wanted / directBlockBytes) * directBlockBytes)
      const bytes = target - segment.zeroedEnd
      if (bytes <= 0) return 0
      this.change(segment.file, () => extend(segment.zeroedEnd, bytes))
      segment.markZeroed(target)
      return bytes
    })
  }

  /**
   * Runs an operation that allocates disk space. If the disk is full, a delete releases the reserve file and retries.
   * Any other operation throws `engine.full`.
   */
  allocate<Result>(deletesOnly: boolean, run: () => Result): Result {
    this.reserveFile.check()
    if (!deletesOnly && !this.reserveFile.take()) throw engineErrors.full({ path: this.#options.directory })
    for (;;) {
      try {
        return run()
      } catch (error) {
        if (!hasCode(error, 'disk.full')) throw error
        const hasFreed = deletesOnly && this.reserveFile.release()
        if (!hasFreed) throw engineErrors.full({ path: this.#options.directory }, error)
      }
    }
  }

  /** Makes a change that needs space. A queued one would fail when its batch can no longer be refused, so that needs ample space. */
  readonly change = (file: DiskFile, change: () => void): void => {
    if (this.reserveFile.isHeld && this.freeBytes >= ampleSegments * this.#options.config.segmentBytes) change()
    else changeNow(file, change)
  }

  /** The most that one step of preallocation adds, unless a batch needs more. */
  get #aheadBytesMax(): number {
    const { isHeld, isShared } = this.reserveFile
    // Stores that share a reserve are many, so each takes space in proportion to its size.
    if (isShared) return isHeld ? align8(Math.max(reservePieceBytes, this.#log.storedBytes)) : reservePieceBytes
    // Without the reserve file a whole step may not fit, and compaction needs its half of what is left.
    return isHeld ? Number.POSITIVE_INFINITY : Math.floor(this.freeBytes / 16) * 8
  }

  /** Infinite if unknown, in which case the allocation itself will report a full disk. */
  get freeBytes(): number {
    try {
      return this.#options.disk.freeBytes(this.#options.directory)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      return Number.POSITIVE_INFINITY
    }
  }
}
