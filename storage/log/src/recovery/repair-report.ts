/** The repair report, common to all backends, and the state shared by the steps of a repair. */

import type { Fault } from '@orbitkv/engine'
import type { Disk } from '@orbitkv/runtime'

/** A range of a file that could not be salvaged. */
export interface Lost {
  readonly file: string
  readonly offset: number
  readonly bytes: number
  /** For the log: the positions of the batches in this range, and how many of their records were salvaged. */
  readonly positions?: { readonly first: number; readonly last: number }
  readonly recordsSaved?: number
  /** For a sorted segment or table: the lost keys lay between these. A bound is undefined if unknown. */
  readonly keys?: { readonly after: Uint8Array | undefined; readonly before: Uint8Array | undefined }
  /** For a missing sorted segment: how many records it had. */
  readonly records?: number
}

export interface RepairReport {
  /** The damage found. If it is empty, nothing was written. */
  readonly faults: readonly Fault[]
  readonly lost: readonly Lost[]
  readonly batchesKept: number
  /** Total from the log and from the sorted segments or the table. */
  readonly recordsKept: number
  /** Whether the repaired store was written. */
  readonly isWritten: boolean
  /** The files that hold data which the repair did not use. It may be newer than the repaired store. Absent if there are none. */
  readonly unused?: readonly string[]
  /** After a loss: the indexes that refuse reads until a program has declared them, and so built them again. */
  readonly indexesToRebuild?: readonly { readonly keyspace: string; readonly index: string }[]
  /** After a loss: the new names of the keyspaces whose own names were lost. Their keys and values are bytes. */
  readonly keyspacesRenamed?: readonly string[]
}

/** State shared by the steps of a repair. */
export interface Salvage {
  readonly disk: Disk
  readonly storeId: string
  readonly lost: Lost[]
  /** The destination directory; undefined for a pass that writes nothing. */
  readonly target: string | undefined
}
