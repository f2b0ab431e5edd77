/**
 * Converts between JavaScript values and the rows of one table. Reads return frozen copies. A view instead reads its row on
 * access and copies nothing.
 *
 * Spread and `Object.keys` see only own properties, and defining one costs several times more than reading it through a
 * proxy. So a view is a proxy that defines them on demand.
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

const baseOfView = Symbol('base')
const toJSON: PropertyDescriptor = {
  value(this: Values): Values {
    return { ...this }
  },
}

export class Views {
  readonly table: RowTable
  readonly view: (row: number) => View<Fields>
  /** Per row: incremented when the row is reused, so that views of its previous record fail. */
  #generations = new Int32Array(0)
  readonly #fields: readonly [name: string, field: Fields[string]][]
  /** A record whose copies have all their fields at once, and thereby one shape. */
  readonly #blank: Values

  constructor(table: RowTable) {
    this.table = table
    const { name, fields, recordBytes } = table.definition
    this.#fields = Object.entries(fields)
    this.#blank = Object.fromEntries(this.#fields.map(([fieldName]) => [fieldName, undefined]))
    const generationOf = (row: number): number => this.#generations[row] ?? 0
    const copy = (base: number): Values => this.#copy(base)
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
  }

  /** A frozen copy of a row. */
  record(row: number): View<Fields> {
    const values = this.#copy(row * this.table.rows.recordBytes)
    return Object.freeze(Object.defineProperty(values, 'toJSON', toJSON)) as View<Fields>
  }

  onInserted(row: number): void {
    if (row >= this.#generations.length) this.#generations = grown(this.#generations, 2 * (row + 1))
    this.#generations[row]!++
  }

  #copy(base: number): Values {
    const { view } = this.table.rows
    const values: Record<string, unknown> = { ...this.#blank }
    for (const [name, field] of this.#fields) values[name] = field.read(view, base)
    return values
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
