/**
 * The engine's interface for moving data between storage tiers. `@orbitkv/tiering` decides what moves and when. Design:
 * docs/decisions/tiering.md
 */

import type { ColdPointer, ColdReader } from './cold.ts'
import type { Fault, FilesHold } from './contract.ts'
import { engineErrors } from './errors.ts'
import type { RecordView } from './record.ts'

/** The names of the tiering files in a store's directory. Spec: docs/formats/tiers-v1.md */
export const tierCatalogName = 'tiers'
export const copyMarkName = 'tiers.copied'
/** Only release 0.10.0 and earlier wrote it, for backups without copies of the cold objects. */
export const keepMarkName = 'tiers.kept'
export const releaseMarkName = 'tiers.released'

export interface HeldColdObject {
  readonly id: string
  /** The object's size, or 0 if unknown. */
  readonly bytes: number
  /** CRC-32C of the whole object, if known. */
  readonly checksum?: number | undefined
}

export interface TieredHold extends FilesHold {
  /** Present if the store is open with its tiers. */
  readonly readCold?: Tiering['readObject'] | undefined
  /** Present if the store may point to cold objects, but has not been searched for them. Call it, and hold the files again. */
  readonly findCold?: (pause: Pause) => Promise<void>
  /** Lists the cold objects that the held files may point to. Returns undefined if the tier catalog is damaged. */
  readonly listCold?: () => HeldColdObject[] | undefined
  /** The time of the marker that protects those objects. */
  readonly markedAt?: number | undefined
}

/** The boundary of the data to move: everything written up to `time`. `revision` is the same point as a revision. */
export interface Cutoff {
  readonly time: number
  readonly revision: number
}

/** A file that never changes. */
export interface TierFile {
  readonly path: string
  readonly bytes: number
}

/** Packs values into objects and uploads them to cold storage. */
export interface ColdWriter {
  /** Whether a local record's value may go to cold storage. The answer never changes. */
  accepts(record: RecordView): boolean
  /** Copies the record's value into the pending object. The pointer may be stored only after the next `upload`. */
  add(record: RecordView): ColdPointer
  readonly isFull: boolean
  upload(): Promise<void>
}

/** The engine reads cold values through this interface, includes its statistics, and stops it on close. */
export interface Tiering extends ColdReader {
  stats(): Readonly<Record<string, string | number | boolean>>
  /** Reads a whole cold object, for a backup. */
  readObject?(object: string, signal: AbortSignal): Promise<Uint8Array>
  /** Verifies the tiering metadata files and every cold value. */
  verify?(): Promise<{ readonly faults: readonly Fault[]; readonly unchecked: readonly string[] }>
  /** Stops tiering, and resolves once it no longer uses the engine. */
  stop(): Promise<void>
}

/** A callback that a long operation awaits between steps. It throws to abort the operation. */
export type Pause = () => Promise<void>

/**
 * The engine operations that move data between tiers. Only one may run at a time, though the engine's other work
 * continues meanwhile. A failure or crash leaves every record readable.
 */
export interface EngineTiers {
  /** The files that hold nothing newer than the cutoff. It may first move such data out of the log. */
  filesUpTo(cutoff: Cutoff, pause: Pause): Promise<TierFile[]>
  /** If the file is still in use, calls either function to put an identical file at its path, and then reopens it. */
  replaceFile(path: string, swap: () => void, swapAsync?: () => Promise<void>): Promise<void>
  /** Moves the values written up to the cutoff to cold storage, leaving pointers in their place. */
  offload(cutoff: Cutoff, writer: ColdWriter, pause: Pause): Promise<void>
  /** Brings cold values back to local storage, replacing their pointers. */
  recall(reader: ColdReader, pause: Pause): Promise<void>
  /** Every object that the store can still point to, even after a crash. */
  referencedObjects(pause: Pause): Promise<Set<string>>
}

function notConfigured(): never {
  const remedy = 'set [data_tiering], or bring the values back with `orbit tier move --to hot`'
  throw engineErrors.cold_failed({ reason: `the store is open without a cold tier; ${remedy}` })
}

export const noTiering: Tiering = {
  read: notConfigured,
  fetch: async () => notConfigured(),
  stats: () => ({}),
  async stop() {},
}
