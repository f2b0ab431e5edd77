/**
 * Makes the reads of an attempt (loads.ts in @orbitkv/engine) miss instead of faulting. The indexes keep no keys, so
 * lookups, seeks and steps all read records, and each does so through `Records`, which calls the guard first.
 */

import { Loads } from '@orbitkv/engine'
import { type Log, LogRecord, requireBytes } from '@orbitkv/log'
import type { RangeCursor } from './ordered/range-cursor.ts'
import type { Records } from './versions/records.ts'

/** The start of a record that is always required: its header, and what the CPU prefetches (versions/prefetch.ts). */
const headBytes = 136
/** A record's length is unknown until its first page is loaded. Up to this size, the load assumes a typical record. */
const guessedBytesMax = 32 * 1024

export class RecordGuard {
  readonly #log: Log
  readonly #records: Records
  readonly #record = new LogRecord()
  /** A moving average of the lengths of records. */
  #typicalBytes = headBytes

  constructor(log: Log, records: Records) {
    this.#log = log
    this.#records = records
  }

  /** Runs `read`, which needs whole records, or with `keys` only their keys. Call it only if `Loads.mayMiss` is true. */
  run<Result>(need: 'records' | 'keys', read: () => Result): Result {
    const records = this.#records
    const outer = records.guard
    records.guard = need === 'keys' ? this.#requireKey : this.#requireRecord
    try {
      return read()
    } finally {
      records.guard = outer
    }
  }

  /** Guards each step of a cursor. */
  steps(cursor: RangeCursor): IterableIterator<LogRecord> {
    const step = (): IteratorResult<LogRecord> => cursor.nextOrLoad()
    return {
      [Symbol.iterator]() {
        return this
      },
      next: () => (Loads.mayMiss ? this.run('records', step) : cursor.next()),
      return: () => cursor.return(),
    }
  }

  readonly #requireKey = (number: number, offset8: number, needsValue = false): void => {
    if (needsValue) this.#requireRecord(number, offset8)
    const segment = this.#log.segment(number)
    if (segment.mapping === undefined) return
    const start = offset8 * 8
    requireBytes(segment, start, start + headBytes)
    requireBytes(segment, start, this.#record.moveTo(segment.bytes, segment.words, start).valueStart)
  }

  readonly #requireRecord = (number: number, offset8: number): void => {
    const segment = this.#log.segment(number)
    if (segment.mapping === undefined) return
    const start = offset8 * 8
    requireBytes(segment, start, start + headBytes, start + this.#typicalBytes)
    const { valueStart, valueBytes } = this.#record.moveTo(segment.bytes, segment.words, start)
    const end = valueStart + valueBytes
    this.#typicalBytes += (Math.min(end - start, guessedBytesMax) - this.#typicalBytes) / 16
    requireBytes(segment, start, end)
  }
}
