/**
 * Merges a transaction's own writes into a range scan, in key order. Used only by transaction.ts. A key first written after
 * the scan has started is skipped, but later writes to the other keys are seen.
 */

import type { Keyspace, Range, RecordView } from '@orbitkv/engine'
import type { OwnRecord, ReadWriteSet } from './read-write-set.ts'

const noEntries: readonly number[] = []

export class OwnWriteMerge {
  readonly #accessed: ReadWriteSet
  readonly #keyspace: Keyspace
  readonly #direction: 1 | -1
  /** The transaction's writes within the range, as entry numbers in its `ReadWriteSet`, in scan order. */
  readonly #entries: readonly number[]
  #next = 0

  constructor(accessed: ReadWriteSet, keyspace: Keyspace, range: Range) {
    this.#accessed = accessed
    this.#keyspace = keyspace
    this.#direction = range.reverse === true ? -1 : 1
    this.#entries = accessed.writes === 0 ? noEntries : entriesIn(accessed, keyspace, range)
  }

  /**
   * Returns the transaction's next write if it comes before the stored `record` in the scan. Without a record, returns
   * the next remaining write. The result is valid until the next call.
   */
  before(record: RecordView | undefined): OwnRecord | undefined {
    for (; this.#next < this.#entries.length; this.#next++) {
      const entry = this.#entries[this.#next]
      const order = record === undefined ? -1 : this.#direction * this.#accessed.compareKey(entry, ...spanOf(record))
      if (order > 0) return undefined
      // A write to the record's own key is handled by `resolve`.
      const written = order === 0 ? undefined : this.#accessed.written(entry)
      if (typeof written !== 'object') continue
      this.#next++
      return written
    }
    return undefined
  }

  /**
   * Returns what the transaction sees in place of a stored record: the record itself, the transaction's put of that
   * key, or undefined if it deleted the key. The result is valid until the next call.
   */
  resolve(record: RecordView): RecordView | undefined {
    if (this.#accessed.writes === 0) return record
    const entry = this.#accessed.find(this.#keyspace, ...spanOf(record))
    const written = entry < 0 ? undefined : this.#accessed.written(entry)
    return written === 'deleted' ? undefined : (written ?? record)
  }
}

function entriesIn(
  accessed: ReadWriteSet,
  keyspace: Keyspace,
  { gt, gte, lt, lte, reverse }: Range,
): readonly number[] {
  const entries = accessed.sortedWrites().filter((entry) => {
    const order = (bound: Uint8Array) => accessed.compareKey(entry, bound, 0, bound.length)
    return (
      accessed.keyspaceOf(entry) === keyspace &&
      (gt === undefined || order(gt) > 0) &&
      (gte === undefined || order(gte) >= 0) &&
      (lt === undefined || order(lt) < 0) &&
      (lte === undefined || order(lte) <= 0)
    )
  })
  return reverse === true ? entries.reverse() : entries
}

function spanOf({ bytes, keyStart, keyBytes }: RecordView): [Uint8Array, number, number] {
  return [bytes, keyStart, keyStart + keyBytes]
}
