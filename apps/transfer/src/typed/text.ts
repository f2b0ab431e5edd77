/**
 * Reads a text as a value of a given type. Files, the terminal and the console share it, so nothing in this folder may import Node
 * modules. The caller knows the type: no function here chooses one by the look of a text.
 */

import { fromTagged } from '@orbitkv/codecs'
import { type DateForm, readDate } from './dates.ts'

/** What a text of each type looks like, for error messages. */
const forms = {
  string: 'a text',
  number: 'a number such as 1234.5',
  'decimal-comma': 'a number such as 1234,5',
  'grouped-number': 'a number such as 1,234.5',
  'grouped-decimal-comma': 'a number such as 1.234,5',
  bigint: 'an integer',
  boolean: 'true, false, t, f, yes, no, 1 or 0',
  date: 'a date such as 2027-01-05, or a time with its zone such as 2027-01-05T10:00:00Z',
  json: 'JSON',
}

export type ScalarType = keyof typeof forms
export type TextType = ScalarType | `${ScalarType}[]`

export const scalarTypes = Object.keys(forms) as readonly ScalarType[]
export const numberTypes: readonly TextType[] = ['number', 'decimal-comma', 'grouped-number', 'grouped-decimal-comma']

const plainNumber = /^-?(?:0|[1-9]\d{0,30})(?:\.\d+)?$/
const grouped = /^[+-]?[1-9]\d{0,2}([,'’\s])\d{3}(?:\1\d{3})*(?:\.\d*)?$/
const groupedWithComma = /^[+-]?[1-9]\d{0,2}([.'’\s])\d{3}(?:\1\d{3})*(?:,\d*)?$/
const truths = /^(?:(t|true|yes|1|wahr|vrai|verdadero)|f|false|no|0|falsch|faux|falso)$/i
const arrayDepthMax = 6

export function formOfType(type: TextType): string {
  return (
    forms[type as ScalarType] ?? `an array such as {a,b} or ["a","b"], of which each item is ${forms[itemOf(type)]}`
  )
}

function itemOf(type: TextType): ScalarType {
  return type.slice(0, -2) as ScalarType
}

/** Returns undefined if the text is not of the type. */
export function readTyped(text: string, type: TextType, dates: DateForm = {}): unknown {
  switch (type) {
    case 'string':
      return text
    case 'date':
      return text[0] === '{' ? readTaggedDate(text) : readDate(text, dates)
    case 'bigint':
      return /^[+-]?\d{1,1000}$/.test(text) ? BigInt(text) : ifOfType(readJson(text), type)
    case 'boolean': {
      const found = truths.exec(text)
      return found === null ? undefined : found[1] !== undefined
    }
    case 'json':
      return readJson(text)
  }
  if (type === 'number' && plainNumber.test(text)) return Number(text) + 0
  if (type.endsWith(']'))
    return text[0] === '{' ? readArray(text, itemOf(type), dates) : conform(readJson(text), type, dates)
  const digits = numberJson(text, type)
  return digits === undefined ? undefined : Number(digits) + 0
}

/** The JSON of a number. It keeps the digits as written, since a double may not hold them. */
export function numberJson(text: string, type: TextType): string | undefined {
  if (type === 'grouped-number' && grouped.test(text)) text = text.replace(/[,'’\s]/g, '')
  if (type === 'grouped-decimal-comma' && groupedWithComma.test(text)) text = text.replace(/[.'’\s]/g, '')
  if (type.endsWith('comma')) text = text.includes('.') ? '' : text.replace(',', '.')
  if (plainNumber.test(text)) return text
  const parts = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(e[+-]?\d+)?$/i.exec(text)
  if (parts === null || !Number.isFinite(Number(text))) return undefined
  const [, sign, whole, fraction = '', exponent = ''] = parts
  return `${sign === '-' ? sign : ''}${whole.replace(/^0+/, '') || '0'}${fraction && `.${fraction}`}${exponent}`
}

/** Gives a value of JSON a type that JSON lacks, or that its writer has put in quotes. Returns undefined if it has another type. */
export function conform(value: unknown, type: TextType, dates: DateForm = {}): unknown {
  if (value === null || type === 'json') return value
  if (typeof value === 'string') return readTyped(value, type, dates)
  if (type === 'bigint' && Number.isSafeInteger(value)) return BigInt(value as number)
  if (!type.endsWith(']')) return ifOfType(value, storedTypeOf(type))
  if (!Array.isArray(value)) return undefined
  const items = value.map((item) => conform(item, Array.isArray(item) ? type : itemOf(type), dates))
  return items.includes(undefined) ? undefined : items
}

function ifOfType(value: unknown, type: TextType): unknown {
  return typeOfValue(value) === type ? value : undefined
}

function readTaggedDate(text: string): Date | undefined {
  const value = readJson(text)
  return value instanceof Date && !Number.isNaN(value.getTime()) ? value : undefined
}

function readJson(text: string): unknown {
  try {
    return text.includes('"$') ? fromTagged(JSON.parse(text)) : JSON.parse(text)
  } catch {
    return undefined
  }
}

/** Reads an array of PostgreSQL, such as `{a,"b c",NULL}` or `{{1,2},{3,4}}`. */
function readArray(text: string, type: ScalarType, dates: DateForm): unknown[] | undefined {
  const token = /\s*(?:([{},])|"([^"\\]*(?:\\.[^"\\]*)*)"|([^{},"\\\s][^{},"\\]*))/sy
  const open: unknown[][] = []
  let last = ','
  for (let found = token.exec(text); found !== null; found = token.exec(text)) {
    const [, mark = 'item', quoted, bare] = found
    const isAfterItem = last === 'item' || last === '}'
    if (mark === '}' ? last === ',' : isAfterItem !== (mark === ',')) return undefined
    last = mark
    if (mark === '{' && open.push([]) > arrayDepthMax) return undefined
    if (mark === '{' || mark === ',') continue
    const written = quoted?.replace(/\\(.)/gs, '$1') ?? bare?.trim()
    const item = mark === '}' ? open.pop() : bare && /^null$/i.test(written) ? null : readTyped(written, type, dates)
    if (item === undefined) return undefined
    if (open.length === 0) return token.lastIndex === text.length ? (item as unknown[]) : undefined
    open.at(-1)!.push(item)
  }
  return undefined
}

/** The type of the values that a type of text gives. */
export function storedTypeOf(type: TextType): TextType {
  return numberTypes.includes(type) ? 'number' : type
}

/** Null and an empty array have no type. */
export function typeOfValue(value: unknown): TextType | undefined {
  if (value === null || value === undefined) return undefined
  if (typeof value !== 'object') return typeof value as ScalarType
  if (!Array.isArray(value)) return value instanceof Date ? 'date' : 'json'
  const [item, other] = typesOf(value.flat(arrayDepthMax))
  return item && (other === undefined && !item.endsWith(']') ? `${item as ScalarType}[]` : 'json[]')
}

export function typesOf(values: readonly unknown[]): TextType[] {
  return [...new Set(values.map(typeOfValue))].filter((type) => type !== undefined)
}

/** The values that an index finds at a path such as `lines.sku`. It steps into arrays and Sets. */
export function valuesAt(record: unknown, path: string): unknown[] {
  const isList = (value: unknown): value is unknown[] => Array.isArray(value) || value instanceof Set
  const itemsOf = (value: unknown): unknown[] => (isList(value) ? [...value] : [value])
  let found = [record]
  for (const step of path.split('.')) {
    const holders = /^(\d+|length)$/.test(step) ? found : found.flatMap(itemsOf)
    found = holders.flatMap((one) => (Object.hasOwn(Object(one), step) ? [Object(one)[step]] : []))
  }
  return found.flatMap(itemsOf)
}
