/**
 * Encodes the value of a record from a row, a cell, a JSON object or one of its members.
 *
 * A value that JSON can hold is put together as text, so that its numbers keep their digits. Any other goes through the value codec.
 */

import { KiB, MiB, messageOf } from '@orbitkv/base'
import { fromReadable, fromTagged, toTagged } from '@orbitkv/codecs'
import { type Destination, fit, holdsJson, holdsText } from '../keyspaces/destinations.ts'
import { fieldFinder, indexMisfit, rootOf, type Shape } from '../keyspaces/shape.ts'
import { serverValueBytesMax } from '../limits.ts'
import { conform, typeOfValue } from '../typed/text.ts'
import { type CellForms, type Column, cellJson, cellValue, columnOf, Misfit, shellWord } from './column-types.ts'
import type { Cells } from './csv.ts'
import { bytesFromJson } from './encoding.ts'
import { memberText } from './json-text.ts'
import type { MappingContext, Unmapped } from './mapping.ts'
import type { JsonRecord } from './ndjson.ts'
import { findColumn } from './table.ts'

type Writer<Input> = (input: Input) => Uint8Array | Unmapped

/** JSON takes up to six times the space of its text, so the size of a longer row is computed before the row is built. */
const smallRowChars = 512 * KiB
/** In NDJSON, every record may introduce new names. */
const knownNamesMax = 10_000

export function fieldFault(name: string, fault: string, field = 0): Unmapped {
  return { fault: `${JSON.stringify(name)} ${fault}`, field }
}

export function misfitFault({ fault, remedy }: Misfit, { origin }: Column, field: number): Unmapped {
  const isClash = origin === 'stored'
  return {
    fault,
    field,
    remedy:
      remedy ??
      (isClash ? 'name it with --null if it marks a missing value, or name its type with the flag --types' : undefined),
    isClash,
  }
}

export function fieldName({ fields }: JsonRecord, wanted: string): string | undefined {
  if (Object.hasOwn(fields, wanted)) return wanted
  const names = Object.keys(fields)
  return names[findColumn(names, wanted)]
}

/** Encodes a value, unless its indexed fields have other types than those of the stored records. */
export function encoded(
  value: unknown,
  shape: Pick<Shape, 'paths'>,
  destination: Destination | undefined,
  json?: string,
): Uint8Array | Unmapped {
  const fault = indexMisfit(shape, value)
  if (fault !== undefined) return { fault, field: 0, isClash: true }
  const codec = destination?.codecs.value
  try {
    return Buffer.from(json ?? (holdsJson(codec) ? (codec!.encode(value) as string) : JSON.stringify(toTagged(value))))
  } catch (error) {
    return { fault: messageOf(error), field: 0 }
  }
}

/** Stores JSON text as it is, unless it has a tag such as `$date`. */
function fromJson(json: string, destination: Destination | undefined): Uint8Array | Unmapped {
  const codec = destination?.codecs.value
  const value = json.includes('"$') && holdsJson(codec) ? fit('value', codec, json, fromReadable) : Buffer.from(json)
  return typeof value === 'string' ? { fault: value, field: 0 } : value
}

/** Writes a row as an object in column order. Unnamed columns appear only if they are not empty. */
export function rowWriter(
  columns: readonly Column[],
  forms: CellForms,
  { destinations: { shape }, valueBytesMax }: MappingContext,
  destination: Destination | undefined,
): Writer<Cells> {
  const unnamedCount = columns.filter(({ name }) => name === '').length
  const names = columns.map(({ name }, i) => (name === '' && unnamedCount > 1 ? `column_${i + 1}` : name))
  const labels = names.map((name) => `${JSON.stringify(name)}:`)
  const isLeftOut = (i: number, cell: string | null, isNull: boolean): boolean =>
    columns[i].name === '' ? !cell : isNull && columns[i].omitsNull
  // A column that has its stored type needs no check, unless an index looks into it.
  const unsure = new Set(
    columns.filter(({ origin, type }) => origin !== 'stored' || /json/.test(type)).map(({ name }) => name),
  )
  const checked = {
    ...shape,
    paths: shape.paths.filter(([path, types]) => types.length > 0 && unsure.has(rootOf(path))),
  }
  const hasJson = columns.some(({ type }) => /json/.test(type))
  const isRich = holdsJson(destination?.codecs.value) && columns.some(({ type }) => /^(date|bigint)/.test(type))
  // An object lists names that are integers first.
  const isFlat = columns.every(({ name, type }) => !/json|]/.test(type) && !/^\d+$/.test(name))
  const isPacked = isRich && isFlat && destination?.codecs.value?.name === 'structured' && checked.paths.length === 0
  const hasPrototypeName = names.includes('__proto__')
  function asObject(cells: Cells): Uint8Array | Unmapped {
    const record: Record<string, unknown> = hasPrototypeName ? Object.create(null) : {}
    for (let i = 0; i < columns.length; i++) {
      const value = cellValue(cells[i] ?? null, columns[i], forms)
      if (value instanceof Misfit) return misfitFault(value, columns[i], i)
      if (!isLeftOut(i, cells[i], value === null)) record[names[i]] = value
    }
    return encoded(hasPrototypeName ? { ...record } : record, checked, destination)
  }
  return (cells) => {
    const isLarge = charsOf(cells) > smallRowChars
    const fault = isLarge ? sizeFault(cells, valueBytesMax) : undefined
    if (fault !== undefined) return fault
    if ((isRich && (isLarge || !isPacked)) || (hasJson && destination && cells.some((cell) => cell?.includes('"$'))))
      return asObject(cells)
    const parts: Uint8Array[] = []
    let json = '{'
    let comma = ''
    let marker = ''
    for (let i = 0; i < labels.length; i++) {
      const cell = (isPacked ? packedCell : cellJson)(cells[i] ?? null, columns[i], forms)
      if (typeof cell !== 'string') return misfitFault(cell, columns[i], i)
      if (isPacked && columns[i].type !== 'string' && cell[0] === '[') marker = '!'
      if (isLeftOut(i, cells[i], cell === 'null')) continue
      json += `${comma}${labels[i]}${cell}`
      comma = ','
      if (!isLarge) continue
      // The bytes are outside the heap.
      parts.push(Buffer.from(json))
      json = ''
    }
    const last = Buffer.from(`${marker}${json}}`)
    const value = isLarge ? Buffer.concat([...parts, last]) : last
    const misfit = checked.paths.length > 0 ? indexMisfit(checked, JSON.parse(value.toString())) : undefined
    return misfit === undefined ? value : { fault: misfit, field: 0, isClash: true }
  }
}

/** A cell as `structured` stores it, since the codec would add half to the time of an import. Spec: docs/formats/keyspaces-v2.md */
function packedCell(cell: string | null, column: Column, forms: CellForms): string | Misfit {
  if (column.type === 'string') return cellJson(cell, column, forms)
  const value = cellValue(cell, column, forms)
  if (typeof value === 'bigint') return `["BigInt","${value}"]`
  return value instanceof Date ? `["Date",${value.getTime()}]` : value instanceof Misfit ? value : `${value}`
}

/** Writes one cell as a value: as it is for a plain key, and by the value codec for a keyspace. */
export function cellWriter(
  column: Column,
  field: number,
  forms: CellForms,
  destination: Destination | undefined,
): Writer<Cells> {
  const codec = destination?.codecs.value
  return (cells) => {
    const cell = cells[field]
    const text = holdsJson(codec) || (cell !== null && column.type !== 'string') ? cellJson(cell, column, forms) : cell
    if (text === null) return fieldFault(column.name, 'is null', field)
    if (typeof text !== 'string') return misfitFault(text, column, field)
    if (codec === undefined || holdsJson(codec))
      return column.type === 'string' ? Buffer.from(text) : fromJson(text, destination)
    const value = fit('value', codec, text)
    return typeof value === 'string' ? { fault: value, field } : value
  }
}

/**
 * Gives a member of a JSON object its column's type. JSON has types of its own, so only what it cannot say is read anew: a
 * text where the column has none, and an integer where it has bigints. A number becomes its digits only if a flag says so.
 */
function memberValue(record: JsonRecord, name: string, value: unknown, column: Column, forms: CellForms): unknown {
  const { type, origin, keepsEmpty } = column
  if (typeof value === 'number' && origin === 'given' && keepsEmpty) return memberText(record.text, name)
  if (type === 'string' || type === 'json' || value === null) return value
  if (typeof value === 'string') return cellValue(forms.nulls?.includes(value) ? null : value, column, forms)
  if (type === 'bigint' && typeof value === 'number') return cellValue(memberText(record.text, name), column, forms)
  return Array.isArray(value) && typeOfValue(value) !== type && value.length > 0
    ? (conform(value, type, forms) ?? value)
    : value
}

/** Writes a JSON object with the spelling and the types of the stored fields. If it has them already, its text stays as it is. */
export function objectWriter(
  forms: CellForms,
  shape: Shape,
  destination: Destination | undefined,
  seen: Set<string>,
): Writer<JsonRecord> {
  if (shape.fields.length === 0 && forms.types === undefined) return ({ text }) => fromJson(text, destination)
  const find = fieldFinder(shape)
  const [givenNames, givenTypes] = [[...(forms.types?.keys() ?? [])], [...(forms.types?.values() ?? [])]]
  const indexedTexts = new Set(shape.paths.filter(([, types]) => `${types}` === 'string').map(([path]) => path))
  const columns = new Map<string, Column>()
  function columnFor(name: string): Column {
    const field = find(name)
    const column = {
      ...columnOf(field?.name ?? name, givenTypes[findColumn(givenNames, name)], field),
      omitsNull: field?.isUnique === true,
    }
    if (columns.size < knownNamesMax) columns.set(name, column)
    if (columns.size < knownNamesMax) seen.add(name)
    return column
  }
  return (record) => {
    let fields = record.fields
    if (record.text.includes('"$')) {
      const bytes = fromJson(record.text, destination)
      if (!(bytes instanceof Uint8Array)) return bytes
      if (holdsJson(destination?.codecs.value)) fields = fromTagged(fields) as typeof fields
    }
    let changes: Map<string, [name: string, value: unknown] | undefined> | undefined
    for (const name in fields) {
      const column = columns.get(name) ?? columnFor(name)
      const value = memberValue(record, name, fields[name], column, forms)
      if (value instanceof Misfit) return misfitFault(value, column, 0)
      if (typeof value === 'number' && indexedTexts.has(column.name)) return numberAmongTexts(column.name)
      const isLeftOut = value === null && column.omitsNull
      if (value === fields[name] && column.name === name && !isLeftOut) continue
      changes ??= new Map()
      // Two members never share a field.
      const isTaken =
        Object.hasOwn(fields, column.name) || [...changes.values()].some((one) => one?.[0] === column.name)
      changes.set(name, isLeftOut ? undefined : [isTaken ? name : column.name, value])
    }
    if (changes === undefined)
      return encoded(fields, shape, destination, fields === record.fields ? record.text : undefined)
    const members = Object.entries(fields).map((member) => (changes.has(member[0]) ? changes.get(member[0]) : member))
    return encoded(Object.fromEntries(members.filter((member) => member !== undefined)), shape, destination)
  }
}

function numberAmongTexts(name: string): Unmapped {
  return {
    fault: `the indexed field ${JSON.stringify(name)} has the type number, and string in the keyspace`,
    field: 0,
    remedy: `add ${shellWord(`${name}:string`)} to the flag --types to store its digits as a text`,
    isClash: true,
  }
}

/** Writes one member as a value. Where text or bytes are stored, a string gives its text, and {"base64": …} its bytes. */
export function memberWriter(
  wanted: string,
  forms: CellForms,
  shape: Shape,
  destination: Destination | undefined,
): Writer<JsonRecord> {
  const codec = destination?.codecs.value
  const column = columnOf(wanted, forms.types?.get(wanted), { types: shape.value })
  return (record) => {
    const name = fieldName(record, wanted)
    const found = name === undefined ? null : record.fields[name]
    if (name !== undefined && holdsJson(codec)) {
      const value = memberValue(record, name, found, column, forms)
      if (value instanceof Misfit) return misfitFault(value, column, 0)
      return value === found ? fromJson(memberText(record.text, name), destination) : encoded(value, shape, destination)
    }
    if (name === undefined || found === null) return fieldFault(wanted, 'is missing or null')
    if (codec !== undefined && !holdsText(codec)) {
      const value = fit('value', codec, typeof found === 'string' ? found : memberText(record.text, name))
      return typeof value === 'string' ? fieldFault(wanted, `is refused, since ${value}`) : value
    }
    const isBytes =
      typeof found === 'string' || (codec?.name !== 'utf8' && Object.keys(found as object).join() === 'base64')
    const value = isBytes ? bytesFromJson(found) : Buffer.from(memberText(record.text, name))
    return value instanceof Uint8Array ? value : fieldFault(wanted, value.fault)
  }
}

function charsOf(fields: Cells): number {
  let chars = 0
  for (const field of fields) chars += field?.length ?? 0
  return chars
}

/** Refuses cells that are far too large for one value. A smaller row is refused later, with the exact size of its value. */
export function sizeFault(cells: Cells, limit = serverValueBytesMax): Unmapped | undefined {
  const fields = cells.map((cell) => cell ?? '')
  const charsMax = Math.max(limit, 4 * MiB)
  const large = fields.findIndex(({ length }) => length > charsMax)
  if (large >= 0)
    return { fault: `a cell has ${fields[large].length} characters, the limit is ${limit} bytes`, field: large }
  let chars = 0
  for (const field of fields)
    for (let at = 0; at < field.length; at += smallRowChars)
      chars += JSON.stringify(field.slice(at, at + smallRowChars)).length - 2
  return chars > charsMax
    ? { fault: `the row has ${chars} characters as JSON, the limit is ${limit} bytes`, field: 0 }
    : undefined
}
