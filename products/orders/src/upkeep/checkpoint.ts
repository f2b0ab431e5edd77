/**
 * Writes an instrument's checkpoint: its open orders in priority order, split into parts. Spec:
 * docs/formats/orders-v4.md
 *
 * Trading continues between parts, so a checkpoint is a fuzzy snapshot. That is safe because recovery replays every
 * event since the checkpoint began, and each event holds the whole order.
 *
 * Invariant: the instrument's record points to a checkpoint only once all its parts are stored. The previous checkpoint
 * is kept until then.
 */

import { KiB } from '@orbitkv/base'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { lengthOf, recordBytesMax } from '../format/record.ts'
import { copyWords, deleteRange, deleteValue, type Key, keyOf, keyspaces, putValue } from '../format/schema.ts'
import type { Position } from '../open/open-orders.ts'
import { recordOf } from '../open/rows.ts'

/**
 * A checkpoint is due once there are this many events per open order since the last one. A lower value would shorten
 * recovery but rewrite the open orders more often.
 */
const lagEventsPerOrder = 4
const lagEventsMin = 256
const partBytes = 48 * KiB
const typicalRecordBytes = 96
/**
 * Checkpoint bytes count this many times against the background work budget (upkeep.ts). This spreads a checkpoint of N
 * open orders over about N / 2 events. At the normal rate, it would double the latency of every batch while it runs.
 */
const costPerByte = 4
/** The fixed cost of a transaction, expressed in bytes. */
const overheadBytes = 4 * KiB

interface Progress {
  readonly sequence: number
  readonly parts: number
  readonly position: Position | undefined
}

export class CheckpointWriter {
  readonly #book: Book
  readonly #instrument: Instrument
  #progress: Progress | undefined
  /** An earlier leader may have left parts of a checkpoint that it did not finish. */
  #mayHaveLeftovers = true

  constructor(book: Book, instrument: Instrument) {
    this.#book = book
    this.#instrument = instrument
  }

  /**
   * Writes the next part, if a checkpoint is due or in progress. Returns the cost in bytes, or 0 if there is nothing to
   * do.
   */
  step(): number {
    const { sequence, checkpointed, checkpointParts, open } = this.#instrument.counters
    const hasV1Pages = checkpointParts === 0 && checkpointed > 0
    const isDue = hasV1Pages || sequence - checkpointed > open * lagEventsPerOrder + lagEventsMin
    if (this.#progress === undefined && !isDue) return 0
    if (this.#mayHaveLeftovers) this.#deleteLeftovers()
    const { next, bytes } = this.#book.write(() =>
      this.#writePart(this.#progress ?? { sequence, parts: 0, position: undefined }),
    )
    this.#progress = next
    return costPerByte * bytes + overheadBytes
  }

  #writePart({ sequence, parts, position }: Progress): { next: Progress | undefined; bytes: number } {
    const { batch } = this.#book
    const { open, number } = this.#instrument
    const start = batch.reserve(partBytes + recordBytesMax)
    const source = open.rows.view
    const target = batch.view
    let end = start
    let lastRow = 0
    open.prefetchScan(position, partBytes / typicalRecordBytes)
    const isLast = open.scan(position, sequence, (row) => {
      const order = recordOf(row)
      end = copyWords(source, order, order + lengthOf(source, order), target, end)
      lastRow = row
      return end - start < partBytes
    })
    this.#book.touch(this.#instrument)
    putValue(batch, keyspaces.checkpoints, [number, sequence, parts], batch.bytes, start, end)
    if (isLast) this.#complete(sequence, parts + 1)
    return {
      next: isLast ? undefined : { sequence, parts: parts + 1, position: open.positionOf(lastRow) },
      bytes: end - start,
    }
  }

  #complete(sequence: number, parts: number): void {
    const { number, counters } = this.#instrument
    if (counters.checkpointParts === 0) this.#deleteIfAny(keyspaces.pagesV1, [number])
    for (let part = 0; part < counters.checkpointParts; part++)
      deleteValue(this.#book.batch, keyspaces.checkpoints, [number, counters.checkpointed, part])
    counters.checkpointed = sequence
    counters.checkpointParts = parts
  }

  #deleteLeftovers(): void {
    const { number, counters } = this.#instrument
    this.#book.write(() =>
      this.#deleteIfAny(keyspaces.checkpoints, [number, counters.checkpointed, counters.checkpointParts]),
    )
    this.#mayHaveLeftovers = false
  }

  /** Deletes the instrument's keys from `first` on, if there are any. */
  #deleteIfAny(keyspace: number, first: Key): void {
    const { owner, batch } = this.#book
    const end = [this.#instrument.number + 1] as const
    if (owner.count(keyspace, { gte: keyOf(...first), lt: keyOf(...end) }) > 0) deleteRange(batch, keyspace, first, end)
  }
}
