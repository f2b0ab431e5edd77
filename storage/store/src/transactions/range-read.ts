/**
 * Records what a transaction read from a range: the number of live records, and the last key. That is enough to detect
 * conflicts: the range is unchanged if it has the same number of records and none is newer than the revision read.
 */

import { copyBytes } from '@orbitkv/bytes'
import { type Engine, type Keyspace, latest, type Range, type RecordView } from '@orbitkv/engine'
import { hashOf } from './read-write-set.ts'

const initialKeyBytes = 32

export class RangeRead {
  readonly #keyspace: Keyspace
  readonly #range: Range
  #records = 0
  #lastKey = new Uint8Array(initialKeyBytes)
  #lastKeyBytes = 0
  /** Whether the scan reached the end of the range, so that keys after the last one count as read too. */
  #reachedEnd = false
  /** The open cursor, or undefined once the scan has ended. */
  #cursor: Iterator<RecordView> | undefined

  /** `close` also closes `cursor`. A caller that passes none must close its own cursor. */
  constructor(keyspace: Keyspace, range: Range, cursor?: Iterator<RecordView>) {
    this.#keyspace = keyspace
    this.#range = range
    this.#cursor = cursor
  }

  get isOpen(): boolean {
    return this.#cursor !== undefined
  }

  add({ bytes, keyStart, keyBytes }: RecordView): void {
    this.#records++
    if (keyBytes > this.#lastKey.length) this.#lastKey = new Uint8Array(keyBytes * 2)
    copyBytes(this.#lastKey, 0, bytes, keyStart, keyStart + keyBytes)
    this.#lastKeyBytes = keyBytes
  }

  markEnd(): void {
    this.#reachedEnd = true
    this.#cursor = undefined
  }

  /** Ends the scan early. */
  close(): void {
    this.#cursor?.return?.()
    this.#cursor = undefined
  }

  /** The retry queue (transactions.ts) of the range as a whole. Ranges with the same start share one. */
  get lane(): number {
    const { gt, gte, lt, lte, reverse } = this.#range
    const start = (reverse === true ? (lt ?? lte) : (gt ?? gte)) ?? new Uint8Array()
    return hashOf(this.#keyspace, start, 0, start.length)
  }

  /**
   * Checks whether the scanned range has changed since revision `base`. Returns -1 if it has not. Otherwise returns a
   * key hash, which selects the queue in which the transaction waits to retry (transactions.ts).
   */
  conflict(engine: Engine, base: number, now: number): number {
    if (!this.#reachedEnd && this.#records === 0) return -1
    let records = 0
    for (const record of engine.range(this.#keyspace, this.#scannedRange())) {
      const { expiresAt, revision, bytes, keyStart, keyBytes } = record
      if (expiresAt !== 0 && expiresAt <= now) continue
      if (revision > base) return hashOf(this.#keyspace, bytes, keyStart, keyStart + keyBytes)
      records++
    }
    if (records === this.#records) return -1
    return hashOf(this.#keyspace, this.#lastKey, 0, this.#lastKeyBytes)
  }

  /** The scanned part of the range, in the latest state. */
  #scannedRange(): Range {
    const { gt, gte, lt, lte, reverse } = this.#range
    const lastKey = this.#lastKey.subarray(0, this.#lastKeyBytes)
    const low = gt !== undefined ? { gt } : gte !== undefined ? { gte } : {}
    const high = lt !== undefined ? { lt } : lte !== undefined ? { lte } : {}
    if (this.#reachedEnd) return { ...low, ...high, at: latest }
    return reverse === true ? { gte: lastKey, ...high, at: latest } : { ...low, lte: lastKey, at: latest }
  }
}
