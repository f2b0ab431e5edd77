/**
 * A snapshot of one table: the live rows that have not changed since, plus copies of those that have. Creating one costs
 * nothing; it grows with the rows that change while it is open.
 */

import { recordsErrors } from './errors.ts'
import { RowTable } from './row-table.ts'
import { draft } from './rows.ts'
import { Views } from './views.ts'

export class TableSnapshot {
  /** The rows of the live table that the snapshot does not see. Each has its row in `saved`, or 0 if it was unused. */
  readonly hidden = new Map<number, number>()
  readonly #live: RowTable
  readonly #changedRowsMax: number
  /** The original versions of the changed records, with all indexes. Never written to the store. */
  #saved: Views | undefined
  #failure: Error | undefined

  constructor(live: RowTable, changedRowsMax = 1_000_000) {
    this.#changedRowsMax = changedRowsMax
    this.#live = live
  }

  /** Throws `records.closed` or `records.snapshot_too_old`. */
  get saved(): Views | undefined {
    if (this.#failure !== undefined) throw this.#failure
    return this.#saved
  }

  /** The number of records in the snapshot. */
  get size(): number {
    let size = this.#live.size + (this.saved?.table.size ?? 0)
    for (const row of this.hidden.keys()) if (this.#live.has(row)) size--
    return size
  }

  /** Hides a row that changes. `original` is what the row held, if anything. Only the first call for a row counts. */
  hide(row: number, original: Uint8Array | undefined): void {
    if (this.#failure !== undefined || this.hidden.has(row)) return
    if (this.hidden.size === this.#changedRowsMax) {
      this.end(recordsErrors.snapshot_too_old({ max: this.#changedRowsMax }))
      return
    }
    this.hidden.set(row, original === undefined ? 0 : this.#save(original))
  }

  #save(original: Uint8Array): number {
    const { definition, keyspace } = this.#live
    this.#saved ??= new Views(new RowTable(definition, keyspace))
    const { table } = this.#saved
    table.rows.bytes.set(original, draft)
    const row = table.insertUnchecked()
    table.commit()
    return row
  }

  /** Makes this a snapshot of the present again, and keeps its memory. */
  reset(): void {
    const table = this.#saved?.table
    for (const row of this.hidden.values()) if (row !== 0) table?.delete(row)
    table?.commit()
    this.hidden.clear()
  }

  end(reason: Error): void {
    this.#failure ??= reason
    this.#saved = undefined
    this.hidden.clear()
  }
}
