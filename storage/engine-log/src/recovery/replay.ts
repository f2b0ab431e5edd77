/**
 * Lets recovery index a record without reading the one that it replaces, which would be a random read for each record.
 * The index uses it only while a store opens. See docs/decisions/indexes.md
 *
 * - What recovery itself has read is compared with a copy of its key, if it is too much to stay cached (key-copies.ts).
 * - What a checkpoint covers is never read. A record says whether its key existed, and the checkpoint holds the index that
 *   its writer saw. So if only one entry has the key's hash, that entry is the key's.
 */

import { MiB } from '@orbitkv/base'
import { type BatchHead, type Log, type LogRecord, recordBytesAt, recordHeaderBytes } from '@orbitkv/log'
import type { Superseded } from '../versions/superseded.ts'
import type { KeyCopies } from './key-copies.ts'

/** Replay reads the sizes of this many replaced records from disk, and of one more for each `storedBytesPerRead`. */
const sizeReadsMin = 128
const storedBytesPerRead = 4 * MiB

export interface ReplayOptions {
  readonly log: Log
  readonly superseded: Superseded
  readonly copies: KeyCopies | undefined
  /** By segment number, the mean size of the live records that the checkpoint lists. Undefined without a checkpoint. */
  readonly meanRecordBytes: readonly (number | undefined)[] | undefined
}

export class Replay {
  readonly copies: KeyCopies | undefined
  /** Whether the index is the one that the next record's writer saw. It is not once a batch has been lost to damage. */
  #isWritersIndex: boolean
  /** A replica may have dropped a tombstone that its leader still had, so a delete does not prove that it has an entry. */
  #isReplicated = false
  readonly #options: ReplayOptions
  #sizeReadsLeft: number

  constructor(options: ReplayOptions) {
    this.#options = options
    this.copies = options.copies
    this.#isWritersIndex = options.meanRecordBytes !== undefined
    this.#sizeReadsLeft = sizeReadsMin + options.log.storedBytes / storedBytesPerRead
  }

  /** Called before each batch of the log. `lastPosition` is that of the previous batch. */
  beginBatch({ position, epoch }: BatchHead, lastPosition: number): void {
    this.#isWritersIndex &&= position === lastPosition + 1
    this.#isReplicated = epoch > 0
  }

  /** Whether the record's key must have an entry in the point index, so that `findSole` may be used. */
  hasEntry(record: LogRecord): boolean {
    if (!this.#isWritersIndex) return false
    return record.isPut ? record.version > 1 : record.previousRevision > 0 && !this.#isReplicated
  }

  /** Whether the records that follow this one are likely to be indexed without reading others. */
  avoidsReads(record: LogRecord): boolean {
    return this.#isWritersIndex ? record.isPut || !this.#isReplicated : this.copies !== undefined
  }

  /** The size of a replaced record, which counts as garbage. It is an estimate if reading it would cost too much. */
  recordBytes(number: number, offset8: number): number {
    const { log, superseded, meanRecordBytes } = this.#options
    const copy = this.copies?.at(number, offset8)
    if (copy !== undefined) return copy.recordBytes
    const segment = log.segment(number)
    const meanBytes = meanRecordBytes?.[number]
    const isCached = segment.mapping?.isResident?.(offset8 << 3, recordHeaderBytes) !== false
    if (meanBytes === undefined || isCached || this.#sizeReadsLeft-- > 0) {
      return recordBytesAt(segment.words, offset8)
    }
    superseded.markInexact(number)
    return Math.max(0, Math.min(meanBytes, segment.end - superseded.deadBytes(number)))
  }
}
