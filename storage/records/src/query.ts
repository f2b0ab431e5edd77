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

/** The part of a table that its queries use. */
export interface QuerySource {
  readonly views: Views
  readonly isStrict?: boolean
  /** Throws if the tables or the snapshot are closed. */
  stateAt(snapshot: Snapshot | undefined): TableSnapshot | undefined
}

export class Query<F extends Fields, Match extends FieldName<F>> {
  readonly #source: QuerySource
  readonly #name: string
  readonly #index: Index
  readonly #match: readonly string[]
  readonly #reverse: boolean

  constructor(source: QuerySource, name: string, options: QueryOptions<string>) {
    checkOptionNames(options, ['match', 'reverse'], 'prepare', source.isStrict)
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

  /** Records in index order; the order within one key is unspecified. At a snapshot they are copies. */
  all(values: Partial<Pick<RecordOf<F>, Match>> = {}, options: RunOptions = {}): View<F>[] {
    const { views, isStrict } = this.#source
    checkOptionNames(options, runOptions, 'a query', isStrict)
    const snapshot = this.#source.stateAt(options.at)
    if (snapshot === undefined) return this.#rows(views, values, options).map(views.view) as View<F>[]
    const found = [views, snapshot.saved].flatMap((part) => {
      if (part === undefined) return []
      const { view, recordBytes } = part.table.rows
      const rows = this.#rows(part, values, options, part === views ? snapshot.hidden : undefined)
      return rows.map((row) => ({ view, base: row * recordBytes }))
    })
    found.sort((a, b) => {
      let order = 0
      for (const field of this.#index.key.fields) order ||= field.compare(a.view, a.base, b.view, b.base)
      return this.#reverse ? -order : order
    })
    return found.slice(0, options.limit).map(({ view, base }) => frozenView(views.copy(view, base))) as View<F>[]
  }

  /** Returns the first record that `all` would return, or undefined. */
  first(values?: Partial<Pick<RecordOf<F>, Match>>, options: RunOptions = {}): View<F> | undefined {
    return this.all(values, { ...options, limit: 1 })[0]
  }

  /** The count and sum of each key, without visiting its records. */
  groups(values: Partial<Pick<RecordOf<F>, Match>> = {}, options: Omit<RunOptions, 'at'> = {}): Group<F>[] {
    const index = this.#index
    const { views, isStrict } = this.#source
    checkOptionNames(options, runOptions, 'a query', isStrict)
    if (this.#source.stateAt((options as RunOptions).at)) this.#refuse('groups cannot be read at a snapshot')
    if (!(index instanceof GroupIndex)) return this.#refuse(`index ${this.#name} has one record for each key`)
    const limit = this.#limitOf(options)
    const groups: Group<F>[] = []
    this.#scan(views, index, values, options, (group) => {
      if (groups.length >= limit) return false
      const record = views.view(index.first(group))
      const key = Object.fromEntries(index.definition.on.map((name) => [name, record[name]]))
      groups.push({ key: key as Group<F>['key'], count: index.count(group), sum: index.sum(group) })
      return true
    })
    return groups
  }

  #rows(views: Views, values: Values, options: RunOptions, hidden?: ReadonlySet<number>): number[] {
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

export function frozenView(values: Values): View<Fields> {
  return Object.freeze(Object.defineProperty({ ...values }, 'toJSON', { value: () => values })) as View<Fields>
}
