/** Options common to all engines for opening a store. */

import type { Clock, Disk, MemoryShare, RandomUint32 } from '@orbitkv/runtime'
import type { LogSettings } from './config.ts'

export interface EngineOptions<Settings = LogSettings> {
  readonly disk: Disk
  readonly clock?: Clock
  /** Raw settings, checked by the engine. */
  readonly config?: Partial<Settings>
  readonly randomUint32?: RandomUint32
  /** The store's share of the memory budget, which limits its caches. Absent without a budget. */
  readonly memory?: MemoryShare | undefined
  /** If false, a directory without a store is an error. Defaults to true. */
  readonly createIfMissing?: boolean
  /** Opens read-only, alongside any current or future writer. */
  readonly readOnly?: boolean
  /**
   * Used by `verify` together with `readOnly`: opens the store without changing any file. An engine with on-disk tables
   * then does not replay its log, so reads see the state of its last flush.
   */
  readonly inspect?: boolean
  /**
   * Opens the store as a replica, in which batches stay invisible to reads until they are known to be committed. The
   * directory is marked as a replica permanently.
   */
  readonly replica?: boolean
  /** Reports the progress of recovery. */
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
}
