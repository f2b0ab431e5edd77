/** The typed API of one table. Reads are synchronous; writes belong inside `Records.transact`. */

import { checkOptionNames } from '@orbitkv/store'
import type { FieldName, Fields, RecordOf } from './definition.ts'
import { recordsErrors } from './errors.ts'
import { Query, type QueryOptions, type QuerySource, type Snapshot } from './query.ts'
import { draft } from './rows.ts'
import type { Values, View, Views } from './views.ts'

export interface TableHost extends QuerySource {
  assertOpen(): void
  assertInTransaction(): void
}

export class Table<F extends Fields, Key extends FieldName<F>, Index extends string> {
  readonly #host: TableHost
  readonly #views: Views

  constructor(host: TableHost) {
    this.#host = host
    this.#views = host.views
  }

  get size(): number {
    return (this.#host.stateAt(undefined) ?? this.#views.table).size
  }

  /** Returns a frozen copy of the record. Outside a transaction, it reads the committed state. */
  get(key: Pick<RecordOf<F>, Key>, options?: { readonly at?: Snapshot }): View<F> | undefined {
    if (options !== undefined) checkOptionNames(options, ['at'], 'get')
    const snapshot = this.#host.stateAt(options?.at)
    const saved = snapshot?.saved
    const row = this.#views.find(key)
    if (row !== 0 && !snapshot?.hidden.has(row)) return this.#views.record(row) as View<F>
    const savedRow = saved?.find(key)
    return savedRow ? (saved!.record(savedRow) as View<F>) : undefined
  }

  /**
   * Like `get`, but copies nothing. The result shows each later update at once, even before it commits, and fails with
   * `records.stale_view` once the record is deleted.
   */
  view(key: Pick<RecordOf<F>, Key>): View<F> | undefined {
    this.#host.assertOpen()
    const row = this.#views.find(key)
    return row === 0 ? undefined : (this.#views.view(row) as View<F>)
  }

  /** Frozen copies of all records, in no particular order. */
  *[Symbol.iterator](): Generator<View<F>> {
    const views = this.#views
    for (let row = 1, state = this.#host.stateAt(undefined); row < views.table.rows.end; row++) {
      const savedRow = state?.hidden.get(row)
      if (savedRow === undefined ? !views.table.has(row) : savedRow === 0) continue
      yield (savedRow === undefined ? views.record(row) : state!.saved!.record(savedRow)) as View<F>
      state = this.#host.stateAt(undefined)
    }
  }

  /** Prepares a query on an index, which can then run many times with different values. */
  prepare<const Match extends FieldName<F> = FieldName<F>>(
    index: Index,
    options: QueryOptions<Match> = {},
  ): Query<F, Match> {
    return new Query(this.#host, index, options)
  }

  /** Fields that are left out are zero, empty, or the first value of their enum. */
  insert(record: Pick<RecordOf<F>, Key> & Partial<RecordOf<F>>): View<F> {
    this.#host.assertInTransaction()
    const views = this.#views
    const values = plain(record)
    views.table.rows.clearDraft()
    views.writeDraft(values, views.table.definition.key)
    views.writeDraft(values, definedNames(values))
    return views.record(views.table.insert()) as View<F>
  }

  /** Changes some fields of a record. Throws `records.not_found`. */
  update(key: Pick<RecordOf<F>, Key>, changes: Partial<Omit<RecordOf<F>, Key>>): View<F> {
    this.#host.assertInTransaction()
    const views = this.#views
    const { table } = views
    const { name, key: keyNames } = table.definition
    const values = plain(changes)
    const row = views.find(key)
    if (row === 0) throw recordsErrors.not_found({ table: name })
    table.rows.copy(row, draft)
    views.writeDraft(values, definedNames(values))
    if (!table.primary.key.equals(row, draft)) {
      throw recordsErrors.bad_value({ table: name, field: keyNames.join(', '), expected: 'unchanged: it is the key' })
    }
    table.replace(row)
    return views.record(row) as View<F>
  }

  /** Returns whether the record existed. */
  delete(key: Pick<RecordOf<F>, Key>): boolean {
    this.#host.assertInTransaction()
    const row = this.#views.find(key)
    if (row !== 0) this.#views.table.delete(row)
    return row !== 0
  }
}

/** Copies a view in one step, which is faster than reading it field by field. */
function plain(values: Values): Values {
  return typeof values?.toJSON === 'function' ? values.toJSON() : (values ?? {})
}

function definedNames(values: Values): string[] {
  return Object.keys(values).filter((name) => values[name] !== undefined)
}
