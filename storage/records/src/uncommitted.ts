/**
 * The changes of one table that the store has not committed yet, which reads outside transactions must not see.
 *
 * A write only copies the row that it replaces. The first read that needs the committed state builds a snapshot from
 * those copies, which serves until the next commit.
 */

import type { RowTable } from './row-table.ts'
import { TableSnapshot } from './snapshot.ts'

export class UncommittedRows {
  /** Each changed row with what it held before, in the order of the changes. */
  readonly #changes: (readonly [row: number, original: Uint8Array | undefined])[] = []
  readonly #committed: TableSnapshot
  /** The number of changes that have committed since the table was opened. */
  #start = 0
  /** The number of changes that were removed from `#changes`. */
  #removed = 0
  /** The end of the changes that `#committed` hides. */
  #hiddenEnd = 0

  constructor(table: RowTable) {
    this.#committed = new TableSnapshot(table, Number.POSITIVE_INFINITY)
  }

  /** The position after the latest change. */
  get end(): number {
    return this.#removed + this.#changes.length
  }

  /** The committed state, or undefined if that is the state of the table. */
  get committed(): TableSnapshot | undefined {
    if (this.#start === this.end) return undefined
    this.hideIn(this.#committed, this.#hiddenEnd)
    this.#hiddenEnd = this.end
    return this.#committed
  }

  add(row: number, original: Uint8Array | undefined): void {
    this.#changes.push([row, original?.slice()])
  }

  /** Turns a snapshot of the table into one of its committed state. */
  hideIn(snapshot: TableSnapshot, from: number = this.#start): void {
    for (let at = from - this.#removed; at < this.#changes.length; at++) snapshot.hide(...this.#changes[at]!)
  }

  /** Forgets the changes of a transaction that was rolled back. */
  truncate(end: number): void {
    this.#changes.length = end - this.#removed
  }

  commitTo(end: number): void {
    if (end <= this.#start) return
    this.#start = this.#hiddenEnd = end
    this.#committed.reset()
    // Removing the changes only once they are half of all keeps the work linear.
    if (2 * (end - this.#removed) < this.#changes.length) return
    this.#changes.splice(0, end - this.#removed)
    this.#removed = end
  }
}
