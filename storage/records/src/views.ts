/**
 * Converts between JavaScript values and the rows of one table. A view reads its row on access and copies nothing.
 *
 * Spread and `Object.keys` see only own properties, and defining one costs several times more than reading it through a
 * proxy. So a lookup returns a proxy that defines them on demand. Scans read the same records again and again, so they
 * define them once for each record and keep the view.
 */

import { grown } from '@orbitkv/bytes'
import type { Fields, RecordOf } from './definition.ts'
import { recordsErrors } from './errors.ts'
import type { RowTable } from './row-table.ts'
import { draft } from './rows.ts'

export type View<F extends Fields> = RecordOf<F> & {
  /** A copy as a plain object. */
  toJSON(): RecordOf<F>
}
export type Values = Readonly<Record<string, unknown>>

/** Scans keep the views of this many rows at most, which takes about 12 MB of heap. */
const keptViewsMax = 2 ** 18
const baseOfView = Symbol('base')

export class Views {
  readonly table: RowTable
  readonly view: (row: number) => View<Fields>
  /** Per row: incremented when the row is reused, so that views of its previous record fail. */
  #generations = new Int32Array(0)
  readonly #plainView: (row: number) => View<Fields>
  /** Per row: the view that scans return. */
  readonly #kept: (View<Fields> | undefined)[] = []

  constructor(table: RowTable) {
    this.table = table
    const { name, fields, recordBytes } = table.definition
    const generationOf = (row: number): number => this.#generations[row] ?? 0
    const copy = (base: number): Values => this.copy(table.rows.view, base)
    class RowView {
      readonly #row: number
      readonly #generation: number

      constructor(row: number) {
        this.#row = row
        this.#generation = generationOf(row)
      }

      /** This is a getter because the methods below run on the proxy, which has no private fields. */
      get [baseOfView](): number {
        if (table.has(this.#row) && generationOf(this.#row) === this.#generation) return this.#row * recordBytes
        throw recordsErrors.stale_view({ table: name })
      }

      toJSON(): Values {
        return copy(this[baseOfView])
      }

      [Symbol.for('nodejs.util.inspect.custom')](): Values {
        return copy(this[baseOfView])
      }
    }
    const getters = Object.entries(fields).map(([fieldName, field]) => {
      function get(this: RowView): unknown {
        return field.read(table.rows.view, this[baseOfView])
      }
      Object.defineProperty(RowView.prototype, fieldName, { get })
      return { fieldName, descriptor: { get, enumerable: true, configurable: true } }
    })
    const withOwnFields = (view: RowView): RowView => {
      if (Object.hasOwn(view, getters[0].fieldName)) return view
      for (const { fieldName, descriptor } of getters) Object.defineProperty(view, fieldName, descriptor)
      return view
    }
    const onDemand: ProxyHandler<RowView> = {
      get: (view, key) => Reflect.get(view, key),
      ownKeys: (view) => Reflect.ownKeys(withOwnFields(view)),
      getOwnPropertyDescriptor: (view, key) => Reflect.getOwnPropertyDescriptor(withOwnFields(view), key),
      preventExtensions: (view) => Reflect.preventExtensions(withOwnFields(view)),
    }
    this.view = (row) => new Proxy(new RowView(row), onDemand) as unknown as View<Fields>
    this.#plainView = (row) => withOwnFields(new RowView(row)) as unknown as View<Fields>
  }

  /** Yields a view of each record. `assertOpen` is called at the first step. */
  *scan(assertOpen: () => void): Generator<View<Fields>> {
    assertOpen()
    const { table } = this
    const kept = this.#kept
    for (let row = 1; row < table.rows.end; row++) {
      if (!table.has(row)) continue
      if (row < keptViewsMax) {
        while (kept.length <= row) kept.push(undefined)
        kept[row] ??= this.#plainView(row)
      }
      yield kept[row] ?? this.view(row)
    }
  }

  onInserted(row: number): void {
    if (row >= this.#generations.length) this.#generations = grown(this.#generations, 2 * (row + 1))
    this.#generations[row]!++
    if (row < this.#kept.length) this.#kept[row] = undefined
  }

  copy(view: DataView, base: number): Values {
    const fields = Object.entries(this.table.definition.fields)
    return Object.fromEntries(fields.map(([name, field]) => [name, field.read(view, base)]))
  }

  /** Writes the named values into the draft row. Throws `records.bad_value`. */
  writeDraft(values: Values, names: readonly string[]): void {
    const { definition, rows } = this.table
    for (const name of names) {
      const field = Object.hasOwn(definition.fields, name) ? definition.fields[name] : undefined
      if (field?.write(rows.view, draft, values?.[name])) continue
      const expected = field?.expected ?? 'omitted: the table has no such field'
      throw recordsErrors.bad_value({ table: definition.name, field: name, expected })
    }
  }

  /** The row with this primary key, or 0. */
  find(key: Values): number {
    this.writeDraft(key, this.table.definition.key)
    return this.table.primary.find()
  }
}
