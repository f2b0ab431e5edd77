/**
 * Maps the records of a file to store entries: which columns form the key, and what the value is.
 *
 * A mapping is built once per file from the flags and the header, then applied to each record. A record that cannot be
 * mapped is reported with the offending column. exported.ts has the mappings of exports.
 */

import { KiB, MiB } from '@orbitkv/base'
import { counted } from '@orbitkv/base/text'
import { cliErrors } from '../errors.ts'
import type { KeyspaceDefinition } from '../keyspaces/definition.ts'
import { type Destination, type Destinations, fit, holdsJson, holdsText } from '../keyspaces/destinations.ts'
import { serverValueBytesMax } from '../limits.ts'
import { type ColumnType, cellJson, UntypedColumns } from './column-types.ts'
import type { Cells } from './csv.ts'
import { bytesFromJson } from './encoding.ts'
import { expiryOfCell, exportedColumns, exportedCsv, exportedJson } from './exported.ts'
import { memberText } from './json-text.ts'
import type { JsonRecord } from './ndjson.ts'
import { findColumn, isBlankRow } from './table.ts'

export interface Entry {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Unix time in milliseconds; 0 for no expiry. */
  readonly expiresAt: number
  /** The revision that wrote the entry, if the target reports it. */
  readonly revision?: number
  /** The keyspace into which an import writes the entry. It is undefined for a plain key. */
  readonly destination?: Destination | undefined
}

export interface Unmapped {
  readonly fault: string
  /** The zero-based index of the field in the record. */
  readonly field: number
  /** Set if the fault concerns the whole file, so that skipping the record would not help. */
  readonly advice?: string
}

/** If a line `hasRecord` besides its definitions, it is mapped again once these are known. */
export type Mapped =
  | Entry
  | Unmapped
  | { readonly definitions: readonly KeyspaceDefinition[]; readonly hasRecord: boolean }

/** Converts a record to an entry, or explains why it cannot. `number` is the record's one-based position in its file. */
export type Mapping<Record> = (record: Record, number: number) => Mapped

export interface MappingFlags {
  readonly key?: string | undefined
  readonly keyTemplate?: string | undefined
  readonly separator?: string | undefined
  readonly value?: string | undefined
  /** The types of a CSV file's columns. Any other column is a string. */
  readonly types?: ReadonlyMap<string, ColumnType> | undefined
  /** Whether the keys of a CSV file keep their surrounding spaces, and a key may be empty. */
  readonly hasExactKeys?: boolean
}

export interface MappingContext {
  readonly file: string
  readonly destinations: Destinations
  readonly valueBytesMax?: number | undefined
  /** Receives the columns that --value leaves out. */
  readonly unused: Set<string>
}

/** `{row}` is zero-padded to this width, so keys sort in row order for up to 10^10 rows. */
const rowDigits = 10
const rowName = 'row'
const emptyKey = 'has an empty key'

/** JSON takes up to six times the space of its text, so the size of a longer row is computed before the row is built. */
const smallRowChars = 512 * KiB

/** The maximum number of omitted field names to report. In NDJSON, every record may introduce new names. */
const unusedNamesMax = 20

/** The columns that a header must have. */
export function wantedColumns(flags: MappingFlags): string[] {
  const parts = keyParts(flags)
  if (parts === undefined) return ['key', 'value']
  const names = parts.flatMap((part) => (typeof part === 'string' || part.row ? [] : [part.column]))
  return flags.value === undefined ? names : [...names, flags.value]
}

/** Whether a key has the record's number, so that it says nothing about the record. */
export function hasRowKey(flags: MappingFlags): boolean {
  return keyParts(flags)?.some((part) => typeof part !== 'string' && part.row) ?? false
}

/** The mapping of a CSV file with this header. Errors: `cli.key_needed`, `cli.no_key_column`, `cli.keyspace_unfit`. */
export function csvMapping(
  header: readonly string[],
  given: MappingFlags,
  { file, destinations, valueBytesMax, unused }: MappingContext,
): { map: Mapping<Cells>; untyped?: UntypedColumns } {
  const listed = header.slice(0, 100).join(', ').slice(0, 1000)
  const indexOf = (column: string): number => {
    const index = findColumn(header, column)
    if (index < 0) throw cliErrors.no_key_column({ file, column, columns: listed })
    return index
  }
  const hasKey = keyParts(given) !== undefined
  if (!hasKey && (findColumn(header, 'key') < 0 || findColumn(header, 'value') < 0))
    throw cliErrors.key_needed({ file, columns: listed })
  if (!hasKey && findColumn(header, 'encoding') >= 0)
    return { map: checkingWidth(header, exportedCsv(header, destinations), true) }
  const flags = hasKey ? given : { ...given, key: 'key', value: 'value' }
  const destination = destinations.chosen(flags.value === undefined ? 'records' : 'cells')
  const isTuple = hasTuples(destination, flags)
  const keyFields = keyParts(flags)!.map((part) =>
    typeof part === 'string' ? part : part.row ? -1 : indexOf(part.column),
  )
  const keyIndexes = keyFields.filter((part) => typeof part === 'number')
  const valueIndex = flags.value === undefined ? -1 : indexOf(flags.value)
  const expiryIndex = hasKey ? -1 : findColumn(header, 'expires_at')
  for (const [index, name] of header.entries()) {
    if (!hasKey || valueIndex < 0 || index === valueIndex || keyFields.includes(index)) continue
    if (unused.size < unusedNamesMax) unused.add(name.trim() || `column_${index + 1}`)
  }
  const types: (ColumnType | undefined)[] = []
  for (const [column, type] of flags.types ?? []) types[indexOf(column)] = type
  const valueOf =
    valueIndex < 0
      ? rowWriter(header, types, valueBytesMax)
      : cellWriter(header[valueIndex], valueIndex, types[valueIndex], destination)
  const map: Mapping<Cells> = (cells, number) => {
    let text = ''
    let isEmpty = true
    const elements: string[] = []
    for (const part of keyFields) {
      if (typeof part === 'string') {
        text += part
        continue
      }
      const written = part < 0 ? rowText(number) : (cells[part] ?? '')
      const cell = flags.hasExactKeys ? written : written.trim()
      isEmpty &&= cell === ''
      text += cell
      const element = isTuple ? cellJson(cell, part < 0 ? 'number' : types[part]) : ''
      if (typeof element !== 'string') return fieldFault(header[part], element.fault, part)
      if (isTuple) elements.push(element)
    }
    if (isEmpty && !flags.hasExactKeys) return { fault: emptyKey, field: keyIndexes[0] }
    const key = keyOf(text, elements, destination)
    if (typeof key === 'string') return { fault: key, field: keyIndexes[0] }
    const expiresAt = expiryIndex < 0 ? 0 : expiryOfCell(cells[expiryIndex], expiryIndex)
    if (typeof expiresAt !== 'number') return expiresAt
    const value = valueOf(cells)
    return value instanceof Uint8Array ? { key, value, expiresAt, destination } : value
  }
  // A key column that is the text of its key is a text in the record too.
  const needsType = (index: number): boolean =>
    keyIndexes.includes(index) && index !== valueIndex
      ? isTuple || (valueIndex < 0 && !holdsText(destination?.codecs.key))
      : valueIndex < 0 || (index === valueIndex && holdsJson(destination?.codecs.value))
  const indexes = [...header.keys()].filter((index) => header[index].trim() !== '' && !types[index] && needsType(index))
  const untyped = new UntypedColumns(header, indexes, flags.types ?? new Map(), valueIndex >= 0)
  return { map: checkingWidth(header, map, !hasKey), ...(destination && { untyped }) }
}

/** A row may differ from the header only by the empty cells that spreadsheets leave at the end. */
function checkingWidth(header: readonly string[], mapping: Mapping<Cells>, dropsUnnamed: boolean): Mapping<Cells> {
  const named = header.findLastIndex((name) => name.trim() !== '') + 1
  const dropped = dropsUnnamed ? [...header.keys()].filter((index) => header[index].trim() === '') : []
  return (cells, number) => {
    if (cells.length < named || (cells.length > header.length && !isBlankRow(cells.slice(header.length)))) {
      const fault = `has ${counted(cells.length, 'field')}, the header has ${header.length}`
      return { fault, field: Math.min(cells.length, header.length) - 1 }
    }
    for (const field of dropped)
      if (cells[field]?.trim()) return { fault: 'has a value in an unnamed column, which would be lost', field }
    return mapping(cells, number)
  }
}

/** The mapping of JSON objects. */
export function jsonMapping(flags: MappingFlags, { destinations, unused }: MappingContext): Mapping<JsonRecord> {
  const parts = keyParts(flags)
  if (parts === undefined) return exportedJson(destinations)
  const wanted = wantedColumns(flags)
  const destination = destinations.chosen(flags.value === undefined ? 'records' : 'cells')
  const isTuple = hasTuples(destination, flags)
  return (record, number) => {
    let text = ''
    let isEmpty = true
    const elements: string[] = []
    for (const part of parts) {
      if (typeof part === 'string') {
        text += part
        continue
      }
      const name = part.row ? '' : fieldName(record, part.column)
      if (name === undefined) return fieldFault(part.column, 'is missing')
      const found = part.row ? rowText(number) : record.fields[name]
      if (isTuple) elements.push(part.row ? String(number) : memberText(record.text, name))
      else if (typeof found === 'object') return fieldFault(name, 'must be a string or a number to be part of a key')
      isEmpty &&= found === ''
      // Numbers keep their original digits, which a double might not represent.
      text += typeof found === 'number' ? memberText(record.text, name).replace(/\.0+$/, '') : isTuple ? '' : found
    }
    if (isEmpty && !flags.hasExactKeys) return { fault: emptyKey, field: 0 }
    const key = /\p{Surrogate}/u.test(text) ? 'the key has an unpaired surrogate' : keyOf(text, elements, destination)
    if (typeof key === 'string') return { fault: key, field: 0 }
    if (flags.value === undefined) return { key, value: Buffer.from(record.text), expiresAt: 0, destination }
    for (const name in record.fields) {
      if (unused.size < unusedNamesMax && !unused.has(name) && !wanted.includes(name) && findColumn(wanted, name) < 0)
        unused.add(name)
    }
    const value = memberValue(record, flags.value, destination)
    return value instanceof Uint8Array
      ? { key, value, expiresAt: 0, destination }
      : fieldFault(flags.value, value.fault)
  }
}

/** Whether each column of --key is an element of a tuple. */
function hasTuples(destination: Destination | undefined, { key }: MappingFlags): boolean {
  return key !== undefined && destination?.codecs.key?.name.endsWith('tuple') === true
}

/** Encodes a key, or says why it cannot. `elements` has the JSON of each column of a tuple, or of the whole tuple. */
function keyOf(text: string, elements: readonly string[], destination: Destination | undefined): Uint8Array | string {
  if (destination === undefined) return Buffer.from(text)
  const rounded = elements.find((element) => /^-?\d+$/.test(element) && !Number.isSafeInteger(Number(element)))
  if (rounded !== undefined) return `a tuple would round the number ${rounded.slice(0, 60)}; make it a string`
  const isWhole = elements.length === 1 && elements[0][0] === '['
  return fit('key', destination.codecs.key, elements.length === 0 ? text : isWhole ? elements[0] : `[${elements}]`)
}

function fieldFault(name: string, fault: string, field = 0): Unmapped {
  return { fault: `${JSON.stringify(name)} ${fault}`, field }
}

function fieldName({ fields }: JsonRecord, wanted: string): string | undefined {
  if (Object.hasOwn(fields, wanted)) return wanted
  const names = Object.keys(fields)
  return names[findColumn(names, wanted)]
}

/** A JSON field as a value. Where text or bytes are stored, a string gives its text, and {"base64": …} its bytes. */
function memberValue(
  record: JsonRecord,
  wanted: string,
  destination: Destination | undefined,
): Uint8Array | { readonly fault: string } {
  const name = fieldName(record, wanted)
  const codec = destination?.codecs.value
  if (name !== undefined && holdsJson(codec)) return Buffer.from(memberText(record.text, name))
  const found = name === undefined ? null : record.fields[name]
  if (name === undefined || found === null) return { fault: 'is missing or null' }
  if (codec !== undefined && !holdsText(codec)) {
    const value = fit('value', codec, typeof found === 'string' ? found : memberText(record.text, name))
    return typeof value === 'string' ? { fault: `is refused, since ${value}` } : value
  }
  const isBytes =
    typeof found === 'string' || (codec?.name !== 'utf8' && Object.keys(found as object).join() === 'base64')
  return isBytes ? bytesFromJson(found) : Buffer.from(memberText(record.text, name))
}

/** Writes one cell as a value: as it is for a plain key, and by the value codec for a keyspace. */
function cellWriter(
  name: string,
  field: number,
  type: ColumnType | undefined,
  destination: Destination | undefined,
): (cells: Cells) => Uint8Array | Unmapped {
  const codec = destination?.codecs.value
  return (cells) => {
    const cell = cells[field]
    const isJson = holdsJson(codec) || (cell !== null && type !== undefined && type !== 'string' && type !== 'optional')
    const text = isJson ? cellJson(cell, type) : cell
    if (text === null) return fieldFault(name, 'is null', field)
    if (typeof text !== 'string') return fieldFault(name, text.fault, field)
    const value = codec === undefined || holdsJson(codec) ? Buffer.from(text) : fit('value', codec, text)
    return typeof value === 'string' ? { fault: value, field } : value
  }
}

/** A part of a key: literal text, a column, or the record number. */
type KeyPart = string | { readonly column: string; readonly row: boolean }

function keyParts({ key, keyTemplate, separator = ':' }: MappingFlags): KeyPart[] | undefined {
  if (key !== undefined && keyTemplate !== undefined)
    throw cliErrors.flags_conflict({ first: '--key', second: '--key-template' })
  if (keyTemplate !== undefined) return templateParts(keyTemplate)
  if (key === undefined) return undefined
  return key.split(',').flatMap((name, index) => {
    const part = name === `{${rowName}}` ? { column: rowName, row: true } : { column: name, row: false }
    return index === 0 ? [part] : [separator, part]
  })
}

/** Parses a template such as `order:{id}:{row}`. `{{` and `}}` are literal braces. */
function templateParts(template: string): KeyPart[] {
  const refuse = (fault: string) =>
    cliErrors.flag_invalid({ flag: '--key-template', given: template, fault, command: 'import' })
  const parts: KeyPart[] = []
  for (const [token, name] of template.matchAll(/\{\{|\}\}|\{([^{}]*)\}|[^{}]+|[{}]/g)) {
    if (token === '{{') parts.push('{')
    else if (token === '}}') parts.push('}')
    else if (token === '{' || token === '}')
      throw refuse('has a brace that is not part of {COLUMN}; write {{ or }} for a brace')
    else if (name === undefined) parts.push(token)
    else parts.push({ column: name, row: name === rowName })
  }
  if (parts.every((part) => typeof part === 'string'))
    throw refuse('has no {COLUMN}, so every record would have the same key')
  return parts
}

function rowText(number: number): string {
  return String(number).padStart(rowDigits, '0')
}

/** Writes a row as a JSON object in column order. Unnamed columns appear only if they are not empty. */
function rowWriter(
  header: readonly string[],
  types: readonly (ColumnType | undefined)[],
  valueBytesMax: number | undefined,
): (fields: Cells) => Uint8Array | Unmapped {
  const names = header.map((name) => name.trim())
  const unnamedCount = names.filter((name) => name === '').length
  const labels = names.map(
    (name, i) => `${JSON.stringify(name === '' && unnamedCount > 1 ? `column_${i + 1}` : name)}:`,
  )
  return (fields) => {
    const isLarge = charsOf(fields) > smallRowChars
    const fault = isLarge ? sizeFault(fields, valueBytesMax) : undefined
    if (fault !== undefined) return fault
    const parts: Uint8Array[] = []
    let json = '{'
    let comma = ''
    for (let i = 0; i < labels.length; i++) {
      if ((names[i] === '' || types[i] === 'optional') && !fields[i]) continue
      const cell = cellJson(fields[i], types[i])
      if (typeof cell !== 'string') return fieldFault(names[i], cell.fault, i)
      json += `${comma}${labels[i]}${cell}`
      comma = ','
      if (!isLarge) continue
      // The bytes are outside the heap.
      parts.push(Buffer.from(json))
      json = ''
    }
    const last = Buffer.from(`${json}}`)
    return isLarge ? Buffer.concat([...parts, last]) : last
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

/** Without --key, returns the first named column that is not part of the export format. */
export function extraColumn(header: readonly string[], flags: MappingFlags): string | undefined {
  if (keyParts(flags) !== undefined) return undefined
  const known = exportedColumns
    .slice(0, findColumn(header, 'encoding') < 0 ? -1 : undefined)
    .map((column) => findColumn(header, column))
  return header.find((name, index) => name.trim() !== '' && !known.includes(index))
}
