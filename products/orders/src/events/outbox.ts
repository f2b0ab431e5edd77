/**
 * Tracks the events that await archiving (executions and order-finishing events), and replaces them with short stubs,
 * called receipts, once they are archived. Spec: docs/formats/orders-v4.md
 *
 * Waiting events normally stay in the event history. The `outbox` keyspace holds only those that were trimmed from the
 * history or written in format version 1.
 *
 * A batch is planned, read, confirmed once the archive has it, and then retired (replaced by receipts) in steps. Each
 * method that writes is one transaction.
 *
 * Invariant: batches are archived in event order, so exactly the events up to `archived` have been retired.
 */

import { assert, KiB } from '@orbitkv/base'
import type { RecordView } from '@orbitkv/engine'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { isUnreadable } from '../errors.ts'
import {
  chunkBytesMax,
  chunkEventsMax,
  copyKept,
  endOf,
  finishesOrder,
  firstEvent,
  isExecution,
  isKept,
  writeBatchMarker,
  writeChunkHeader,
  writeReceipt,
} from '../format/chunks.ts'
import {
  copyOf,
  copyWords,
  deleteValue,
  keyOf,
  keyspaces,
  numberInKey,
  putValue,
  type Stored,
  u48Max,
  viewOfBytes,
} from '../format/schema.ts'
import { chunkOf } from '../format/v1.ts'

/** A range of one instrument's sequence numbers, with an exclusive start and an inclusive end. */
export interface Span {
  readonly after: number
  readonly last: number
}

/** The target size of a chunk of receipts. Each key costs the store memory, so fewer and larger chunks are better. */
const receiptsBytesMin = 32 * KiB
/**
 * New receipts are appended to a stored chunk only if it is at most this large. That leaves room for the receipts of
 * one more chunk of events, which take up to 400 times 156 bytes if it has format version 1.
 */
const continuedBytesMax = 3 * KiB
let scratch = new Uint8Array(0)

export class Outbox {
  readonly #book: Book
  readonly #receipts = new DataView(new ArrayBuffer(64 * KiB))

  constructor(book: Book) {
    this.#book = book
  }

  waiting(): Instrument[] {
    return this.#book.instruments.busy().filter((one) => one.awaitsArchive)
  }

  /**
   * Returns the range of the batch that is being archived. If there is none, starts a batch of at most `eventsMax`
   * events, but at least one chunk. Returns undefined if no batch ends at or before `lastMax`.
   */
  plan(instrument: Instrument, eventsMax: number, lastMax = u48Max): Span | undefined {
    assert(!this.isRetiring(instrument), 'one batch is retired before the next is planned')
    const { archived: after, archiving } = instrument.counters
    if (archiving !== 0) return archiving <= lastMax ? { after, last: archiving } : undefined
    const first = this.#edge(instrument, after, lastMax, false)
    if (first === undefined) return undefined
    const last = this.#edge(
      instrument,
      after,
      Math.min(lastMax, first + Math.max(eventsMax - chunkEventsMax, 0)),
      true,
    )!
    this.#book.write(() => {
      this.#book.touch(instrument).archiving = last
    })
    return { after, last }
  }

  /** The end of a batch of about `eventsMax` events after `after`. It skips any gap in the sequence numbers. */
  endOfBatch(instrument: Instrument, after: number, eventsMax: number, lastMax: number): number {
    const first = this.#edge(instrument, after, lastMax, false) ?? lastMax
    return Math.min(lastMax, Math.max(after, first - chunkEventsMax) + Math.max(eventsMax, chunkEventsMax))
  }

  /**
   * Scans about `bytesMax` bytes of a batch, and copies the events to archive into one chunk. To continue, pass the
   * returned `next` as `after`.
   */
  read(
    instrument: Instrument,
    after: number,
    last: number,
    bytesMax: number,
  ): { chunk: Uint8Array<ArrayBuffer>; next: number } {
    // The last chunk may exceed the limit, and a chunk in format version 1 grows when it is converted.
    if (scratch.length < bytesMax + 3 * chunkBytesMax) scratch = new Uint8Array(bytesMax + 3 * chunkBytesMax)
    const view = viewOfBytes(scratch)
    let end = writeChunkHeader(view, 0)
    let bytes = 0
    for (const { keyspace, record } of this.#unarchived(instrument, after, last)) {
      const chunk = chunkOf(record, keyspace, instrument)
      end = copyKept(chunk, view, end)
      bytes += chunk.byteLength
      if (bytes >= bytesMax) return { chunk: scratch.slice(0, end), next: numberInKey(record) }
    }
    return { chunk: scratch.slice(0, end), next: last }
  }

  /**
   * Records that the archive has the batch, so that it is not sent again once part of it has been replaced by receipts.
   */
  confirm(instrument: Instrument, { last }: Span): void {
    assert(instrument.counters.archiving === last, 'only the planned batch is confirmed')
    this.#book.write(() => {
      this.#book.touch(instrument).confirmed = last
    })
  }

  isRetiring({ counters }: Instrument): boolean {
    return counters.confirmed > counters.archived
  }

  /** Replaces some confirmed events with receipts, and returns the number of finished orders among them. */
  retire(instrument: Instrument, stepBytes: number): number {
    return this.#book.write(() => {
      const counters = this.#book.touch(instrument)
      const { finished, confirmed } = counters
      // Format version 1 does not store `confirmed`, so its batches are replaced by receipts in one step.
      this.#writeReceipts(instrument, counters.format === 1 ? Number.POSITIVE_INFINITY : stepBytes)
      if (counters.archived === confirmed) counters.archiving = 0
      return finished - counters.finished
    })
  }

  #writeReceipts(instrument: Instrument, bytesMax: number): void {
    const { counters } = instrument
    const { archived: after, confirmed } = counters
    const receipts = this.#receipts
    let end = writeBatchMarker(receipts, this.#continueReceipts(instrument), confirmed)
    let bytes = 0
    let isEmpty = true
    for (const { keyspace, record } of this.#unarchived(instrument, after, confirmed)) {
      const chunk = chunkOf(record, keyspace, instrument)
      const { byteLength } = chunk
      // Keep the receipts of one chunk of events in the same value, because an index look-up reads only one value.
      if (!isEmpty && (end >= receiptsBytesMin || end + byteLength > chunkBytesMax)) {
        this.#putReceipts(instrument, end)
        end = writeBatchMarker(receipts, firstEvent, confirmed)
        isEmpty = true
      }
      for (let event = firstEvent; event < byteLength; event = endOf(chunk, event)) {
        if (!isKept(chunk, event)) continue
        isEmpty = false
        end = writeReceipt(chunk, event, receipts, end, true)
        if (finishesOrder(chunk, event)) counters.finished--
        if (isExecution(chunk, event)) counters.executions--
      }
      counters.archived = numberInKey(record)
      if (keyspace === keyspaces.outbox) deleteValue(this.#book.batch, keyspace, [instrument.number, counters.archived])
      bytes += byteLength
      if (bytes >= bytesMax) break
    }
    // The batch's last chunk is gone if it had nothing to archive and has been trimmed.
    if (bytes < bytesMax) counters.archived = confirmed
    this.#putReceipts(instrument, end)
  }

  /**
   * Starts a chunk of receipts in the buffer, and returns its end offset. If the last stored chunk of receipts is
   * small, it is copied in and deleted, so that the two are combined.
   */
  #continueReceipts(instrument: Instrument): number {
    const { number, counters } = instrument
    const start = writeChunkHeader(this.#receipts, 0)
    if (counters.format === 1 || counters.archived === 0) return start
    try {
      for (const record of this.#range(keyspaces.receipts, instrument, counters.archived - 1, counters.archived)) {
        const chunk = chunkOf(record, keyspaces.receipts, instrument)
        if (chunk.byteLength > continuedBytesMax) break
        // A chunk's revision tells on which side of a restore its orders were archived.
        if (record.revision < (this.#book.histories.at(-1)?.revision ?? 0)) break
        deleteValue(this.#book.batch, keyspaces.receipts, [number, counters.archived])
        return copyWords(chunk, 0, chunk.byteLength, this.#receipts, 0)
      }
    } catch (error) {
      // Damaged receipts stay as they are.
      if (!isUnreadable(error)) throw error
    }
    return start
  }

  #putReceipts(instrument: Instrument, end: number): void {
    const { number, counters } = instrument
    const chunk = new DataView(this.#receipts.buffer, 0, end)
    const value = copyOf(chunk)
    putValue(this.#book.batch, keyspaces.receipts, [number, counters.archived], value)
  }

  /**
   * Returns the sequence number key of the first unarchived chunk in a range, or of the last one if `reverse` is set.
   */
  #edge(instrument: Instrument, after: number, last: number, reverse: boolean): number | undefined {
    for (const { record } of this.#unarchived(instrument, after, last, reverse)) return numberInKey(record)
    return undefined
  }

  /**
   * Yields the unarchived chunks in a range, from the outbox and the history. `after` must be at least `archived`.
   * Chunks from the history also contain events that are never archived.
   */
  *#unarchived(
    instrument: Instrument,
    after: number,
    last: number,
    reverse = false,
  ): Generator<{ keyspace: number; record: Stored }> {
    const border = Math.min(Math.max(after, instrument.counters.outboxed), last)
    const parts = [
      { keyspace: keyspaces.outbox, after, last: border },
      { keyspace: keyspaces.events, after: border, last },
    ].filter((part) => part.after < part.last)
    for (const { keyspace, ...part } of reverse ? parts.reverse() : parts)
      for (const record of this.#range(keyspace, instrument, part.after, part.last, reverse)) yield { keyspace, record }
  }

  #range(keyspace: number, { number }: Instrument, after: number, last: number, reverse = false): Iterable<RecordView> {
    return this.#book.owner.range(keyspace, { gt: keyOf(number, after), lte: keyOf(number, last), reverse })
  }
}
