/** The types of a file's columns, from `--types` or from the keyspace, and how a cell of each becomes a value. */

import { toTagged } from '@orbitkv/codecs'
import { cliErrors } from '../errors.ts'
import type { Field } from '../keyspaces/shape.ts'
import { type DateForm, readDate } from '../typed/dates.ts'
import { formOfType, numberJson, numberTypes, readTyped, scalarTypes, type TextType } from '../typed/text.ts'

/** `optional` is a string whose member is left out if the cell is empty. */
export type ColumnType = TextType | 'optional'

export interface CellForms extends DateForm {
  /** The types of `--types`, by the names that it gives. */
  readonly types?: ReadonlyMap<string, ColumnType> | undefined
  /** The cells that stand for null. */
  readonly nulls?: readonly string[] | undefined
}

export interface Column {
  /** The name of its member in a record. */
  readonly name: string
  readonly type: TextType
  /** What has decided the type. An `open` column is a text for as long as its cells are plainly text. */
  readonly origin: 'given' | 'stored' | 'open'
  /** Whether an empty cell without quotes is the empty text, and not null. */
  readonly keepsEmpty: boolean
  /** Whether a record leaves out its member instead of having null. */
  readonly omitsNull: boolean
  readonly field?: Pick<Field, 'types' | 'blank'> | undefined
}

/** Why a cell has no value. */
export class Misfit {
  readonly fault: string
  readonly remedy: string | undefined

  constructor(cell: string, { name, type, origin }: Column, forms: CellForms, form: string = formOfType(type)) {
    const stored = origin === 'stored' ? ', which the keyspace has there' : ''
    this.fault = `${JSON.stringify(name)} is ${JSON.stringify(cell.slice(0, 60))}, not ${form}${stored}`
    this.remedy = remedyFor(cell, type, forms)
  }
}

export const nullMarker: RegExp = /^(?:NULL|null|NA|N\/A|n\/a|#N\/A|None|\\N)$/
export const zoneAdvice = 'name the zone of its times with --time-zone, such as UTC or Europe/Berlin'
export const orderAdvice = 'pass --date-order dmy if the day comes first, or --date-order mdy if the month does'

const columnTypes: readonly string[] = ['string', 'optional', ...scalarTypes.slice(1)]

/** Parses the value of `--types`, such as `price:number,tags:string[]`. Throws `cli.flag_invalid`. */
export function parseColumnTypes(given: string): Map<string, ColumnType> {
  const types = new Map<string, ColumnType>()
  // A column's name may contain commas and colons.
  const pair = new RegExp(`(.+?): *(optional|(?:${scalarTypes.join('|')})(?:\\[\\])?) *(?:,|$)`, 'gys')
  const pairs = [...given.matchAll(pair)]
  for (const [, column, type] of pairs) types.set(column.trim(), type as ColumnType)
  if (pairs.length > 0 && pairs.map(([text]) => text).join('') === given) return types
  const fault = `must list COLUMN:TYPE, where TYPE is one of ${columnTypes.join(', ')}, or an array such as number[]`
  throw cliErrors.flag_invalid({ flag: '--types', given, fault, command: 'import' })
}

/** As in SQL, records without a value never repeat a unique one, so a field of a unique index is left out instead of being null. */
export function columnOf(
  name: string,
  given: ColumnType | undefined,
  field?: Pick<Field, 'types' | 'blank' | 'isUnique'>,
): Column {
  const { types = [], blank, isUnique = false } = field ?? {}
  if (given === 'optional') return { name, type: 'string', origin: 'given', keepsEmpty: false, omitsNull: true }
  if (given) return { name, type: given, origin: 'given', keepsEmpty: given === 'string', omitsNull: isUnique }
  const [type, origin] = types.length === 1 ? [types[0], 'stored' as const] : (['string', 'open'] as const)
  const keepsEmpty = type === 'string' && blank === 'empty' && !isUnique
  return { name, type, origin, keepsEmpty, omitsNull: isUnique || blank === 'missing', field }
}

/** An empty cell is null, unless it is a string. */
export function cellValue(cell: string | null, column: Column, forms: CellForms): unknown {
  const { type, origin } = column
  if (cell === null || type === 'string') return cell
  const text = cell.trim()
  const value = text === '' ? null : readTyped(text, type, forms)
  if (value === undefined) return new Misfit(text, column, forms)
  return origin === 'stored' && isRounded(text, type) ? new Misfit(text, column, forms, 'a number up to 2^53') : value
}

/** Most cells need none, and the test takes a fraction of the time of `JSON.stringify`. */
const needsEscapes = /[^ !#-[\]-\ud7ff]/

/** The readable JSON of a cell. Numbers keep their digits. */
export function cellJson(cell: string | null, column: Column, forms: CellForms): string | Misfit {
  const { type } = column
  if (cell === null) return 'null'
  if (type === 'string') return needsEscapes.test(cell) ? JSON.stringify(cell) : `"${cell}"`
  const text = cell.trim()
  const digits = numberTypes.includes(type) ? numberJson(text, type) : undefined
  if (digits !== undefined && digits.length < 16) return digits
  const value = cellValue(text, column, forms)
  if (value instanceof Misfit) return value
  return digits ?? (type === 'json' && text !== '' ? text.replace(/[\r\n]+/g, ' ') : JSON.stringify(toTagged(value)))
}

/** Whether a program would read another integer than the cell has. */
export function isRounded(text: string, type: TextType): boolean {
  return type === 'number' && text.length > 15 && /^[-+]?\d+$/.test(text) && !Number.isSafeInteger(Number(text))
}

function remedyFor(cell: string, type: TextType, forms: CellForms): string | undefined {
  if (nullMarker.test(cell))
    return `pass --null ${shellWord([...(forms.nulls ?? []), cell].join())} if it marks a missing value`
  if (type.startsWith('date')) {
    const zoned = { ...forms, timeZone: 'UTC' }
    if (readTyped(cell, type, zoned) !== undefined) return zoneAdvice
    if ((['dmy', 'mdy'] as const).some((dateOrder) => readDate(cell, { ...zoned, dateOrder }))) return orderAdvice
  }
  const others = numberTypes.includes(type)
    ? numberTypes.filter((other) => other !== type && numberJson(cell, other))
    : []
  const readings = new Map(others.toReversed().map((other) => [numberJson(cell, other), other]))
  if (isRounded(cell, type)) return 'give the column the type bigint or string'
  const choices = Array.from(readings, ([json, other]) => `${other} if it is ${json}`)
  return choices.length > 0 ? `give the column the type ${choices.join(', or ')}` : undefined
}

export function shellWord(text: string): string {
  return /^[\w:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`
}
