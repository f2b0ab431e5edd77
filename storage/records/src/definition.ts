/** Table definitions: fields laid out in declaration order, the primary key and the indexes. */

import { checkOptionNames } from '@orbitkv/store'
import { recordsErrors } from './errors.ts'
import { Field, U16Field, U32Field, U48Field, U53Field } from './fields.ts'

export const cacheLineBytes = 64
const recordBytesMax = 16_384
const keyBytesMax = 1024

export type Fields = Readonly<Record<string, Field>>
export type FieldName<F extends Fields> = keyof F & string
export type RecordOf<F extends Fields> = { readonly [Name in keyof F]: ReturnType<F[Name]['read']> }

export interface IndexDefinition<F extends Fields = Fields> {
  readonly on: readonly FieldName<F>[]
  readonly unique?: boolean
  /** Allows ranges and matches on leading fields. */
  readonly ordered?: boolean
  /** Makes the index partial. Must be pure and must not throw. */
  where?(record: RecordOf<F>): boolean
  /** A u16, u32, u48 or u53 field to total for each key. */
  readonly sum?: FieldName<F>
}

export interface TableOptions<F extends Fields, Key extends FieldName<F>, Index extends string> {
  readonly fields: F
  readonly key: readonly Key[]
  readonly indexes?: { readonly [Name in Index]: IndexDefinition<NoInfer<F>> }
}

export interface TableDefinition<
  F extends Fields = Fields,
  Key extends string = string,
  Index extends string = string,
> {
  readonly name: string
  /** The fields, with their offsets assigned. */
  readonly fields: F
  readonly key: readonly Key[]
  readonly indexes: { readonly [Name in Index]: IndexDefinition }
  /** The size of a record in memory, rounded up to whole cache lines. */
  readonly recordBytes: number
}

/** Validates a table's definition and computes its layout. Throws `records.bad_definition`. */
export function defineTable<F extends Fields, const Key extends FieldName<F>, Index extends string = never>(
  name: string,
  options: TableOptions<F, Key, Index>,
): TableDefinition<F, Key, Index> {
  const problem = problemOf(name, options as TableOptions<Fields, string, string>)
  if (problem !== undefined) throw recordsErrors.bad_definition({ table: String(name), problem })
  checkOptionsOf(name, options as TableOptions<Fields, string, string>)
  let offset = 0
  const placed = Object.entries(options.fields).map(([fieldName, field]) => {
    const copy: Field = Object.assign(Object.create(Object.getPrototypeOf(field)), field, { offset })
    offset += field.bytes
    return [fieldName, copy]
  })
  const definition = {
    name,
    fields: Object.fromEntries(placed),
    key: options.key,
    indexes: (options.indexes ?? {}) as TableDefinition<F, Key, Index>['indexes'],
    recordBytes: Math.ceil(offset / cacheLineBytes) * cacheLineBytes,
  }
  return definition
}

function checkOptionsOf(name: string, table: TableOptions<Fields, string, string>): void {
  checkOptionNames(table, ['fields', 'key', 'indexes'], `the table ${name}`)
  for (const [index, options] of Object.entries(table.indexes ?? {}))
    checkOptionNames(options, ['on', 'unique', 'ordered', 'where', 'sum'], `the index ${index} of ${name}`)
}

function problemOf(name: string, options: TableOptions<Fields, string, string>): string | undefined {
  const { fields = {}, key, indexes = {} } = options ?? {}
  if (typeof name !== 'string' || !/^[\w.-]{1,64}$/.test(name)) return 'its name must match [\\w.-]{1,64}'
  for (const [fieldName, field] of Object.entries(fields)) {
    if (!/^[a-z]\w*$/i.test(fieldName) || fieldName === 'toJSON') return `${fieldName} cannot be the name of a field`
    if (!(field instanceof Field)) return `field ${fieldName} needs a type, such as u64()`
    if (!field.isValid) return `field ${fieldName} has invalid arguments for ${field.type}`
  }
  const bytesOf = (names: readonly string[]): number => names.reduce((sum, one) => sum + fields[one]!.bytes, 0)
  const areFields = (names: unknown): boolean =>
    Array.isArray(names) && names.length > 0 && names.every((one) => Object.hasOwn(fields, one))
  if (!areFields(key)) return 'key must list one or more of its fields'
  if (bytesOf(key) > keyBytesMax) return `its key has more than ${keyBytesMax} bytes`
  if (bytesOf(Object.keys(fields)) > recordBytesMax) return `a record has more than ${recordBytesMax} bytes`
  for (const [indexName, { on, sum }] of Object.entries(indexes)) {
    if (!areFields(on)) return `index ${indexName} must list one or more of its fields in "on"`
    if (sum !== undefined && ![U16Field, U32Field, U48Field, U53Field].some((type) => fields[sum] instanceof type)) {
      return `index ${indexName} can only sum a u16, u32, u48 or u53 field`
    }
  }
  return undefined
}

/** Reads the fields of the record at `base` on access. */
export class Cursor {
  _view: DataView
  _base: number

  constructor(view: DataView, base: number) {
    this._view = view
    this._base = base
  }
}

export function cursorOf(fields: Fields): Cursor & RecordOf<Fields> {
  class TableCursor extends Cursor {}
  for (const [name, field] of Object.entries(fields)) {
    Object.defineProperty(TableCursor.prototype, name, {
      get(this: Cursor) {
        return field.read(this._view, this._base)
      },
    })
  }
  return new TableCursor(new DataView(new ArrayBuffer(0)), 0) as Cursor & RecordOf<Fields>
}
