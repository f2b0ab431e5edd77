/**
 * Merges a transaction's own writes into a range scan, in key order. Used only by transaction.ts. A key first written after
 * the scan has started is skipped, but later writes to the other keys are seen.
 */

import type { Keyspace, Range, RecordView } from '@orbitkv/engine'
import type { OwnRecord, ReadWriteSet } from './read-write-set.ts'
import type { Placed } from './write-order.ts'

export class OwnWriteMerge {
  readonly #accessed: ReadWriteSet
  readonly #keyspace: Keyspace
  readonly #direction: 1 | -1
  /** The transaction's writes within the range, as entry numbers in its `ReadWriteSet`, in scan order. */
  readonly #entries: Iterator<Placed<number>, undefined> | undefined
  #next: Placed<number> | undefined

  constructor(accessed: ReadWriteSet, keyspace: Keyspace, range: Range) {
    this.#accessed = accessed
    this.#keyspace = keyspace
    this.#direction = range.reverse === true ? -1 : 1
    this.#entries = accessed.writes === 0 ? undefined : accessed.writesIn(keyspace, range)
    this.#next = this.#entries?.next().value
  }

  /**
   * Returns the transaction's next write if it comes before the stored `record` in the scan. Without a record, returns
   * the next remaining write. The result is valid until the next call.
   */
  before(record: RecordView | undefined): OwnRecord | undefined {
    while (this.#next !== undefined) {
      const [, entry] = this.#next
      const order = record === undefined ? -1 : this.#direction * this.#accessed.compareKey(entry, ...spanOf(record))
      if (order > 0) return undefined
      // A write to the record's own key is handled by `resolve`.
      const written = order === 0 ? undefined : this.#accessed.written(entry)
      this.#next = this.#entries?.next().value
      if (typeof written === 'object') return written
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

function spanOf({ bytes, keyStart, keyBytes }: RecordView): [Uint8Array, number, number] {
  return [bytes, keyStart, keyStart + keyBytes]
}
