/** The record tables of a store: opening, transactions and snapshots. Manual: docs/records.md */

import { isPromise, unlessCode } from '@orbitkv/base'
import type { Store } from '@orbitkv/store'
import { planCatalog, recordKeyspace } from './catalog.ts'
import type { FieldName, TableDefinition } from './definition.ts'
import { recordsErrors } from './errors.ts'
import { TableFollower } from './follower.ts'
import type { Snapshot } from './query.ts'
import { RowTable } from './row-table.ts'
import { TableSnapshot } from './snapshot.ts'
import { Table } from './table.ts'
import { writeAtomically } from './transaction.ts'
import { UncommittedRows } from './uncommitted.ts'
import { Views } from './views.ts'
import { WriteBatch } from './write-batch.ts'

export type Definitions = Readonly<Record<string, TableDefinition>>
export type Tables<D extends Definitions> = {
  readonly [Name in keyof D]: D[Name] extends TableDefinition<infer F, infer Key, infer Index>
    ? Table<F, Key & FieldName<F>, Index>
    : never
}

/** Two copies of a table in memory would overwrite each other's records. */
const openStores = new WeakMap<Store, object>()

/** Loads the tables and builds their indexes. Fails with `records.incompatible` or `records.already_open`. */
export async function openRecords<D extends Definitions>(store: Store, definitions: D): Promise<Records<D>> {
  const records = new Records(store, definitions)
  await records.transact(() => {})
  return records
}

export class Records<D extends Definitions> implements Disposable {
  readonly tables: Tables<D>
  readonly #store: Store
  readonly #rowTables: readonly RowTable[]
  readonly #batch = new WriteBatch()
  readonly #snapshots = new Map<Snapshot, readonly TableSnapshot[]>()
  readonly #uncommitted: readonly UncommittedRows[]
  readonly #follower: TableFollower | undefined
  #isInTransaction = false
  #failure: Error | undefined

  constructor(store: Store, definitions: D) {
    if (openStores.has(store)) throw recordsErrors.already_open()
    const { owner } = store
    const list = Object.values(definitions)
    const repeated = list.find(({ name }, index) => list.findIndex((other) => other.name === name) < index)
    if (repeated) throw recordsErrors.bad_definition({ table: repeated.name, problem: 'two tables have this name' })
    owner.beginTurn()
    const { prefixes, changes, addsTable } = planCatalog(owner, list)
    this.#store = store
    this.#rowTables = list.map((definition, index) => new RowTable(definition, recordKeyspace, prefixes[index]))
    this.#uncommitted = this.#rowTables.map((table) => new UncommittedRows(table))
    if (store.stats().details.readOnly) this.#follower = new TableFollower(owner, this.#rowTables, owner.revision)
    for (const table of this.#rowTables) table.load(owner)
    if (addsTable) owner.write(changes)
    // A reader need not record its appended fields, which it reads as zero.
    else if (changes.length > 0) unlessCode('engine.read_only', () => owner.write(changes))
    const tables = Object.keys(definitions).map((name, index) => [name, this.#createTable(index)])
    this.tables = Object.fromEntries(tables)
    openStores.set(store, this)
  }

  /**
   * Runs a synchronous function immediately and stores its writes atomically. If it throws, nothing changes. Resolves to its
   * result once its writes, and everything that it read, meet the store's durability level.
   */
  transact<Result>(run: (tables: Tables<D>) => Result): Promise<Result> {
    if (this.#isInTransaction) throw recordsErrors.bad_transaction({ problem: 'transactions do not nest' })
    return new Promise((resolve, reject) => {
      const result = this.#write(run)
      const ends = this.#uncommitted.map(({ end }) => end)
      this.#store.owner.settle((error) => {
        if (error === undefined) {
          for (const [index, rows] of this.#uncommitted.entries()) rows.commitTo(ends[index]!)
          return resolve(result)
        }
        // Memory now holds writes that may not be on disk, so refuse further use.
        this.#failure ??= error
        reject(error)
      })
    })
  }

  /** A snapshot of the committed state of all tables, for the `at` option of reads. Close it after use. */
  snapshot(): Snapshot {
    this.#assertOpen()
    if (this.#isInTransaction) throw recordsErrors.bad_transaction({ problem: 'take snapshots outside transactions' })
    const close = (): void => void this.#snapshots.delete(snapshot)
    const snapshot: Snapshot = { close, [Symbol.dispose]: close }
    const states = this.#rowTables.map((table) => new TableSnapshot(table))
    for (const [index, rows] of this.#uncommitted.entries()) rows.hideIn(states[index]!)
    this.#snapshots.set(snapshot, states)
    return snapshot
  }

  /** Closes the tables. The store stays open. */
  close(): void {
    if (openStores.get(this.#store) === this) openStores.delete(this.#store)
    this.#failure = recordsErrors.closed({ what: 'set of tables' })
    this.#snapshots.clear()
  }

  /** Calls `close` at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  #write<Result>(run: (tables: Tables<D>) => Result): Result {
    this.#assertOpen()
    const { owner } = this.#store
    owner.beginTurn()
    this.#isInTransaction = true
    const ends = this.#uncommitted.map(({ end }) => end)
    try {
      return writeAtomically(owner, this.#rowTables, this.#batch, () => {
        const result = run(this.tables)
        if (!isPromise(result)) return result
        // Its later writes fail; the error below reports the cause.
        result.then(undefined, () => {})
        throw recordsErrors.bad_transaction({ problem: 'the function must be synchronous' })
      })
    } catch (error) {
      for (const [index, rows] of this.#uncommitted.entries()) rows.truncate(ends[index]!)
      throw error
    } finally {
      this.#isInTransaction = false
    }
  }

  #createTable(index: number): unknown {
    const table = this.#rowTables[index]!
    const uncommitted = this.#uncommitted[index]!
    const views = new Views(table)
    const { rows } = table
    table.beforeChange = (row, existed) => {
      if (!existed) views.onInserted(row)
      const original = existed ? rows.bytes.subarray(row * rows.recordBytes, (row + 1) * rows.recordBytes) : undefined
      for (const states of this.#snapshots.values()) states[index]!.hide(row, original)
      if (this.#isInTransaction) uncommitted.add(row, original)
    }
    return new Table({
      views,
      stateAt: (snapshot) => {
        this.#assertOpen()
        if (snapshot === undefined) return this.#isInTransaction ? undefined : uncommitted.committed
        const state = this.#snapshots.get(snapshot)?.[index]
        if (state === undefined) throw recordsErrors.closed({ what: 'snapshot' })
        return state
      },
      assertOpen: () => this.#assertOpen(),
      assertInTransaction: () => {
        if (!this.#isInTransaction) throw recordsErrors.bad_transaction({ problem: 'write inside records.transact()' })
      },
    })
  }

  #assertOpen(): void {
    if (this.#failure !== undefined) throw this.#failure
    if (!this.#isInTransaction) this.#follower?.catchUp()
  }
}
