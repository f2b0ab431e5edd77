/** Keeps the tables of a read-only store in step with the store's writer. */

import { hasCode } from '@orbitkv/base'
import type { ShardOwner } from '@orbitkv/store'
import type { RowTable } from './row-table.ts'

export class TableFollower {
  readonly #owner: ShardOwner
  readonly #tables: readonly RowTable[]
  /** The tables are current up to this revision. It is undefined if a failure has left them between two states. */
  #revision: number | undefined

  /** The tables have just been loaded. */
  constructor(owner: ShardOwner, tables: readonly RowTable[], revision: number) {
    this.#owner = owner
    this.#tables = tables
    this.#revision = revision
  }

  /** Applies the writer's changes since the last call. If the store no longer has those, it loads the tables again. */
  catchUp(): void {
    const after = this.#revision
    const newest = this.#owner.revision
    if (newest === after) return
    this.#revision = undefined
    this.#revision = (after === undefined ? undefined : this.#applyAfter(after, newest)) ?? this.#reload()
  }

  #applyAfter(after: number, newest: number): number | undefined {
    try {
      for (const { revision, records } of this.#owner.changes(after)) {
        for (const record of records) this.#tables.find((table) => table.owns(record))?.apply(record)
        newest = Math.max(newest, revision)
      }
      return newest
    } catch (error) {
      if (hasCode(error, 'engine.compacted')) return undefined
      throw error
    }
  }

  #reload(): number {
    const { revision } = this.#owner
    for (const table of this.#tables) {
      for (let row = 1; row < table.rows.end; row++) if (table.has(row)) table.delete(row)
      table.commit()
      table.load(this.#owner)
    }
    return revision
  }
}
