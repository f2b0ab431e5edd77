/** Prepared queries: the index, the matched fields and the direction are checked once; each run supplies the values. */

import { checkOptionNames } from '@orbitkv/store'
import type { FieldName, Fields, RecordOf } from './definition.ts'
import { recordsErrors } from './errors.ts'
import { GroupIndex, type Index } from './indexes.ts'
import { draft } from './rows.ts'
import type { TableSnapshot } from './snapshot.ts'
import type { Values, View, Views } from './views.ts'

export interface QueryOptions<Match extends string> {
  /** The fields that each run gives values for: all of the index (the default), or leading ones of an ordered index. */
  readonly match?: readonly Match[]
  readonly reverse?: boolean
}

export interface RunOptions {
  /** Inclusive bounds on the first field of an ordered index that is not matched. */
  readonly min?: unknown
  readonly max?: unknown
  readonly limit?: number
  readonly at?: Snapshot | undefined
}

const runOptions = ['min', 'max', 'limit', 'at']

export interface Snapshot extends Disposable {
  /** Releases the old versions of records that the snapshot keeps. */
  close(): void
}

export interface Group<F extends Fields> {
  /** The indexed fields. */
  readonly key: Partial<RecordOf<F>>
  readonly count: number
  /** 0 for an index without `sum`. */
  readonly sum: number
}

interface Located {
  readonly views: Views
  readonly row: number
}

/** A group, and one of its rows. */
interface Total extends Located, Pick<Group<Fields>, 'count' | 'sum'> {}

/** The part of a table that its queries use. */
export interface QuerySource {
  readonly views: Views
  /** The state that a read sees, unless that is the table itself. Throws if the tables or the snapshot are closed. */
  stateAt(snapshot: Snapshot | undefined): TableSnapshot | undefined
}

export class Query<F extends Fields, Match extends FieldName<F>> {
  readonly #source: QuerySource
  readonly #name: string
  readonly #index: Index
  readonly #match: readonly string[]
  readonly #reverse: boolean

  constructor(source: QuerySource, name: string, options: QueryOptions<string>) {
    checkOptionNames(options, ['match', 'reverse'], 'prepare')
    const { match, reverse = false } = options
    this.#source = source
    this.#name = name
    this.#index = source.views.table.indexes.get(name) ?? this.#refuse(`it has no index ${name}`)
    const { on, ordered } = this.#index.definition
    this.#match = match ?? on
    this.#reverse = reverse
    if (this.#match.some((field, i) => on[i] !== field))
      this.#refuse(`match must be leading fields of ${on.join(', ')}`)
    if (!ordered && this.#match.length < on.length) this.#refuse(`index ${name} is not ordered; match all its fields`)
  }

  /** Frozen copies of the records in index order. The order within one key is unspecified. */
  all(values: Partial<Pick<RecordOf<F>, Match>> = {}, options: RunOptions = {}): View<F>[] {
    const { views } = this.#source
    checkOptionNames(options, runOptions, 'a query')
    const snapshot = this.#source.stateAt(options.at)
    if (snapshot === undefined) return this.#rows(views, values, options).map((row) => views.record(row)) as View<F>[]
    const found = [views, snapshot.saved].flatMap((part) => {
      const rows = part ? this.#rows(part, values, options, part === views ? snapshot.hidden : undefined) : []
      return rows.map((row) => ({ views: part!, row }))
    })
    found.sort((a, b) => this.#compare(a, b))
    return found.slice(0, options.limit).map((one) => one.views.record(one.row)) as View<F>[]
  }

  #compare(a: Located, b: Located): number {
    const [left, right] = [a.views.table.rows, b.views.table.rows]
    let order = 0
    for (const field of this.#index.key.fields)
      order ||= field.compare(left.view, a.row * left.recordBytes, right.view, b.row * right.recordBytes)
    return this.#reverse ? -order : order
  }

  /** Returns the first record that `all` would return, or undefined. */
  first(values?: Partial<Pick<RecordOf<F>, Match>>, options: RunOptions = {}): View<F> | undefined {
    return this.all(values, { ...options, limit: 1 })[0]
  }

  /** The count and sum of each key, without visiting its records. */
  groups(values: Partial<Pick<RecordOf<F>, Match>> = {}, options: Omit<RunOptions, 'at'> = {}): Group<F>[] {
    const index = this.#index
    const { views } = this.#source
    checkOptionNames(options, runOptions, 'a query')
    if ((options as RunOptions).at) this.#refuse('groups cannot be read at a snapshot')
    if (!(index instanceof GroupIndex)) return this.#refuse(`index ${this.#name} has one record for each key`)
    const state = this.#source.stateAt(undefined)
    const limit = this.#limitOf(options)
    // Each uncommitted row may be all that a group has.
    const groups = this.#groups(views, values, options, limit + (state?.hidden.size ?? 0))
    const totals = state === undefined ? groups : this.#committed(groups, state, index, values, options)
    return totals.slice(0, limit).map(({ views: part, row, count, sum }) => {
      const { view, recordBytes } = part.table.rows
      const { fields } = part.table.definition
      const key = index.definition.on.map((name) => [name, fields[name]!.read(view, row * recordBytes)])
      return { key: Object.fromEntries(key), count, sum }
    })
  }

  #groups(views: Views, values: Values, options: RunOptions, limit: number): Total[] {
    const index = views.table.indexes.get(this.#name) as GroupIndex
    const totals: Total[] = []
    this.#scan(views, index, values, options, (group) => {
      if (totals.length >= limit) return false
      totals.push({ views, row: index.first(group), count: index.count(group), sum: index.sum(group) })
      return true
    })
    return totals
  }

  /** Takes the uncommitted rows out of the table's groups, and adds what those rows held before. */
  #committed(groups: Total[], state: TableSnapshot, index: GroupIndex, values: Values, options: RunOptions): Total[] {
    const { views } = this.#source
    const removed = [...state.hidden.keys()]
      .filter((row) => views.table.has(row) && index.covers(row))
      .map((row) => ({ views, row, count: -1, sum: -index.termOf(row) }))
    const added = state.saved ? this.#groups(state.saved, values, options, Number.POSITIVE_INFINITY) : []
    const totals: Total[] = []
    for (const part of [...groups, ...removed, ...added].sort((a, b) => this.#compare(a, b))) {
      const last = totals.at(-1)
      if (last === undefined || this.#compare(last, part) !== 0) totals.push(part)
      else Object.assign(last, { count: last.count + part.count, sum: last.sum + part.sum })
    }
    // A removed row outside the range leaves a negative count.
    return totals.filter(({ count }) => count > 0)
  }

  #rows(views: Views, values: Values, options: RunOptions, hidden?: ReadonlyMap<number, number>): number[] {
    const index = views.table.indexes.get(this.#name)!
    const limit = this.#limitOf(options)
    const rows: number[] = []
    this.#scan(views, index, values, options, (entry) => {
      const isGroup = index instanceof GroupIndex
      for (let row = isGroup ? index.first(entry) : entry; row !== 0; row = isGroup ? index.next(row) : 0) {
        if (rows.length >= limit) return false
        if (!hidden?.has(row)) rows.push(row)
      }
      return true
    })
    return rows
  }

  /** Visits the matching groups, or the row of a unique index. */
  #scan(views: Views, index: Index, values: Values, { min, max }: RunOptions, visit: (entry: number) => boolean): void {
    const matched = this.#match.length
    const bounded = index.definition.on[matched]
    views.writeDraft(values, this.#match)
    if (bounded === undefined || !(index instanceof GroupIndex)) {
      if (min !== undefined || max !== undefined) this.#refuse('min and max need an indexed field that is not matched')
      const entry = index instanceof GroupIndex ? index.findGroup() : index.find()
      if (entry !== 0) visit(entry)
      return
    }
    const [start, stop] = this.#reverse ? [max, min] : [min, max]
    const { view, bytes, recordBytes } = views.table.rows
    if (stop !== undefined) views.writeDraft({ [bounded]: stop }, [bounded])
    const stopView = stop === undefined ? undefined : new DataView(bytes.slice(0, recordBytes).buffer)
    if (start !== undefined) views.writeDraft({ [bounded]: start }, [bounded])
    const direction = this.#reverse ? -1 : 1
    index.scan(matched + Number(start !== undefined), this.#reverse, (group) => {
      const row = index.first(group)
      if (index.key.compare(row, draft, matched) !== 0) return false
      if (stopView && direction * index.key.fields[matched]!.compare(view, row * recordBytes, stopView, 0) > 0)
        return false
      return visit(group)
    })
  }

  #limitOf({ limit }: RunOptions): number {
    if (limit === undefined) return Number.POSITIVE_INFINITY
    return Number.isInteger(limit) && limit >= 0 ? limit : this.#refuse('limit must be a whole number')
  }

  #refuse(problem: string): never {
    throw recordsErrors.bad_query({ table: this.#source.views.table.definition.name, problem })
  }
}
