/**
 * Maps the records of a file to store entries: which columns form the key, and what the value is.
 *
 * A mapping is built once per file from the flags and the header, then applied to each record. A record that cannot be
 * mapped is reported with the offending column. exported.ts has the mappings of exports.
 */

import { counted } from '@orbitkv/base/text'
import { cliErrors } from '../errors.ts'
import type { KeyspaceDefinition } from '../keyspaces/definition.ts'
import { type Destination, type Destinations, fit, holdsJson, holdsText } from '../keyspaces/destinations.ts'
import { fieldFinder, missingField, type Shape } from '../keyspaces/shape.ts'
import { storedTypeOf } from '../typed/text.ts'
import { ColumnSurvey } from './column-survey.ts'
import { type CellForms, type Column, type ColumnType, cellJson, columnOf, Misfit } from './column-types.ts'
import type { Cells } from './csv.ts'
import { expiryOfCell, exportedColumns, exportedCsv, exportedJson } from './exported.ts'
import { memberText } from './json-text.ts'
import type { JsonRecord } from './ndjson.ts'
import { findColumn, isBlankRow } from './table.ts'
import { cellWriter, fieldFault, fieldName, memberWriter, misfitFault, objectWriter, rowWriter } from './values.ts'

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
  /** A flag that would read the record. */
  readonly remedy?: string | undefined
  /** Set if the record differs from the keyspace's own, which suggests that the whole file does. */
  readonly isClash?: boolean
}

/** If a line `hasRecord` besides its definitions, it is mapped again once these are known. */
export type Mapped =
  | Entry
  | Unmapped
  | { readonly definitions: readonly KeyspaceDefinition[]; readonly hasRecord: boolean }

/** Converts a record to an entry, or explains why it cannot. `number` is the record's one-based position in its file. */
export type Mapping<Record> = (record: Record, number: number) => Mapped

export interface MappingFlags extends CellForms {
  readonly key?: string | undefined
  readonly keyTemplate?: string | undefined
  readonly separator?: string | undefined
  readonly value?: string | undefined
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
const keepKey = 'pass --exact-keys if it is a key'
const emptyKey = 'has an empty key'

/** What a spreadsheet leaves in a column of keys: a rounded number, or the label of a row of sums. */
const unlikelyKey = /^(?:\d(?:[.,]\d+)?E\+\d+|(?:Grand )?Total:?|TOTAL)$/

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

/** Whether the key joins several columns, which a program could just as well keep as a tuple. */
export function joinsColumns({ key, separator }: MappingFlags): boolean {
  return key?.includes(',') === true && !key.includes(`{${rowName}}`) && (separator ?? ':') === ':'
}

export interface CsvMapping {
  readonly map: Mapping<Cells>
  /** The columns of the value that can be null, by their places in the header. */
  readonly columns: ReadonlyMap<number, Column>
  readonly survey?: ColumnSurvey | undefined
  /** Why the keyspace cannot take a file with this header. */
  readonly refusal?: Refusal | undefined
}

export type Refusal = NonNullable<ReturnType<typeof missingField>>

/** The mapping of a CSV file with this header. Errors: `cli.key_needed`, `cli.no_key_column`, `cli.keyspace_unfit`. */
export function csvMapping(
  header: readonly string[],
  given: MappingFlags,
  context: MappingContext,
  delimiter = ',',
): CsvMapping {
  const { file, destinations, unused } = context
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
    return { map: checkingWidth(header, exportedCsv(header, destinations), true), columns: new Map() }
  const flags = hasKey ? given : { ...given, key: 'key', value: 'value' }
  const destination = destinations.chosen(flags.value === undefined ? 'records' : 'cells')
  const { shape } = destinations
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
  const find = fieldFinder(shape)
  // `optional` may also name an indexed field that the file lacks.
  for (const [column, type] of flags.types ?? [])
    if (type !== 'optional' || findColumn(header, column) >= 0 || !find(column)?.index) types[indexOf(column)] = type
  const elements = keyIndexes.map((index, at) =>
    index < 0 ? columnOf(rowName, 'number') : columnOf(header[index], types[index], { types: shape.key[at] ?? [] }),
  )
  const names = header.map((name) => name.trim())
  const taken = new Set(names)
  const columns = names.map((name, index): Column => {
    if (index === valueIndex && holdsJson(destination?.codecs.value))
      return { ...columnOf(name, types[index], { types: shape.value }), keepsEmpty: true }
    if (destination === undefined || valueIndex >= 0 || name === '') return columnOf(name, types[index] ?? 'string')
    const found = find(name)
    // Two columns never share a field.
    const field = found && (found.name === name || taken.size < taken.add(found.name).size) ? found : undefined
    const at = keyIndexes.indexOf(index)
    if (at < 0 || field?.types.length) return columnOf(field?.name ?? name, types[index], field ?? absent(shape))
    // A key column that the records do not have yet gets the type that it has in the key.
    const own = isTuple ? elements[at].field?.types : keyTypesOf(destination, flags)
    return columnOf(field?.name ?? name, types[index], { types: own ?? [] })
  })
  const valueOf =
    valueIndex < 0
      ? rowWriter(columns, flags, context, destination)
      : cellWriter(columns[valueIndex], valueIndex, flags, destination)
  const map: Mapping<Cells> = (cells, number) => {
    let text = ''
    let isEmpty = true
    const tuple: string[] = []
    for (const part of keyFields) {
      if (typeof part === 'string') {
        text += part
        continue
      }
      const written = part < 0 ? rowText(number) : (cells[part] ?? '')
      const cell = flags.hasExactKeys ? written : written.trim()
      if (isEmpty && !flags.hasExactKeys && unlikelyKey.test(cell) && destination?.codecs.key?.name !== 'float64')
        return {
          fault: `the key ${cell} may be a spreadsheet's sum or rounding`,
          field: part,
          remedy: keepKey,
          isClash: true,
        }
      isEmpty &&= cell === ''
      text += cell
      const element = isTuple ? cellJson(cell, elements[tuple.length], flags) : ''
      if (element instanceof Misfit) return misfitFault(element, elements[tuple.length], part)
      if (isTuple) tuple.push(element)
    }
    if (isEmpty && !flags.hasExactKeys) return { fault: emptyKey, field: keyIndexes[0] }
    const key = keyOf(text, tuple, destination)
    if (typeof key === 'string') return { fault: key, field: keyIndexes[0] }
    const expiresAt = expiryIndex < 0 ? 0 : expiryOfCell(cells[expiryIndex], expiryIndex)
    if (typeof expiresAt !== 'number') return expiresAt
    const value = valueOf(cells)
    return value instanceof Uint8Array ? { key, value, expiresAt, destination } : value
  }
  const watched = new Map([...columns.entries()].filter(([, { origin }]) => origin !== 'given'))
  for (const [at, index] of keyIndexes.entries())
    if (isTuple && elements[at].origin === 'open') watched.set(index, elements[at])
    else if (watched.get(index)?.type === 'string' && watched.get(index)?.origin === 'stored') watched.delete(index)
  const isValue = valueIndex >= 0
  const typed = [...columns.keys()].filter((index) => columns[index].type !== 'string')
  return {
    map: checkingWidth(header, map, !hasKey),
    columns: new Map([...columns.entries()].filter(([at]) => (isValue ? at === valueIndex : !keyIndexes.includes(at)))),
    survey:
      watched.size > 0 ? new ColumnSurvey({ header, columns: watched, typed, forms: flags, delimiter }) : undefined,
    refusal:
      (isTuple ? keyRefusal(shape, elements) : undefined) ??
      (isValue ? undefined : missingMember(flags, shape, names.filter(Boolean))),
  }
}

/** A field that none of the stored records has is left out where it has no value. */
function absent({ hasRecords }: Shape): Column['field'] {
  return hasRecords ? { types: [], blank: 'missing' } : undefined
}

/** The type of a key column under a codec other than a tuple, if the codec decides it. */
function keyTypesOf({ codecs: { key }, hasDefaultKeys }: Destination, flags: MappingFlags): Shape['value'] {
  if (holdsJson(key) || (hasDefaultKeys && joinsColumns(flags))) return []
  return [holdsText(key) ? 'string' : key?.name === 'u64Big' ? 'bigint' : 'number']
}

function keyRefusal({ key }: Shape, elements: readonly Column[]): Refusal | undefined {
  const differs = ({ type }: Column, at: number): boolean => key[at].length === 1 && key[at][0] !== storedTypeOf(type)
  if (key.length === 0 || (elements.length === 1 && /json|]/.test(elements[0].type))) return undefined
  if (key.length === elements.length && !elements.some(differs)) return undefined
  return {
    problem: `the keys would be [${elements.map(({ type }) => type).join(', ')}], and the keyspace has [${key.map((types) => types.join(' or ')).join(', ')}]`,
    advice: 'name one column for each element in --key, with the type of that element',
  }
}

/** A row may differ from the header only by the empty cells that spreadsheets leave at the end. */
export function checkingWidth(
  header: readonly string[],
  mapping: Mapping<Cells>,
  dropsUnnamed: boolean,
): Mapping<Cells> {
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

/** The mapping of JSON objects. It adds the names of their members to `seen`. */
export function jsonMapping(
  flags: MappingFlags,
  { destinations, unused }: MappingContext,
  seen: Set<string> = new Set(),
): Mapping<JsonRecord> {
  const parts = keyParts(flags)
  if (parts === undefined) return exportedJson(destinations)
  const wanted = wantedColumns(flags)
  const destination = destinations.chosen(flags.value === undefined ? 'records' : 'cells')
  const { shape } = destinations
  const isTuple = hasTuples(destination, flags)
  const valueOf =
    flags.value === undefined
      ? objectWriter(flags, shape, destination, seen)
      : memberWriter(flags.value, flags, shape, destination)
  /** An element gets the type that the stored keys have in its place. */
  function elementOf({ fields, text }: JsonRecord, name: string, at: number): string | Unmapped {
    const column = columnOf(name, undefined, { types: shape.key[at] ?? [] })
    const [found, json] = [fields[name], memberText(text, name)]
    if (column.origin === 'open' || typeof found === 'object') return json
    const element = cellJson(typeof found === 'string' ? found : json, column, flags)
    return element instanceof Misfit ? misfitFault(element, column, 0) : element
  }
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
      const element = !isTuple ? '' : part.row ? String(number) : elementOf(record, name, elements.length)
      if (typeof element !== 'string') return element
      if (isTuple) elements.push(element)
      else if (typeof found === 'object') return fieldFault(name, 'must be a string or a number to be part of a key')
      isEmpty &&= found === ''
      // Numbers keep their original digits, which a double might not represent.
      text += typeof found === 'number' ? memberText(record.text, name).replace(/\.0+$/, '') : isTuple ? '' : found
    }
    if (isEmpty && !flags.hasExactKeys) return { fault: emptyKey, field: 0 }
    const key = /\p{Surrogate}/u.test(text) ? 'the key has an unpaired surrogate' : keyOf(text, elements, destination)
    if (typeof key === 'string') return { fault: key, field: 0 }
    if (flags.value !== undefined)
      for (const name in record.fields)
        if (unused.size < unusedNamesMax && !unused.has(name) && findColumn(wanted, name) < 0) unused.add(name)
    const value = valueOf(record)
    return value instanceof Uint8Array ? { key, value, expiresAt: 0, destination } : value
  }
}

/** Says why records with these names would be left out of an index. */
export function missingMember(flags: MappingFlags, shape: Shape, names: readonly string[]): Refusal | undefined {
  const known = [...wantedColumns(flags), ...(flags.types?.keys() ?? [])]
  return names.length === 0 ? undefined : missingField(shape, names, (name) => findColumn(known, name) >= 0)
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

/** Without --key, returns the first named column that is not part of the export format. */
export function extraColumn(header: readonly string[], flags: MappingFlags): string | undefined {
  if (keyParts(flags) !== undefined) return undefined
  const known = exportedColumns
    .slice(0, findColumn(header, 'encoding') < 0 ? -1 : undefined)
    .map((column) => findColumn(header, column))
  return header.find((name, index) => name.trim() !== '' && !known.includes(index))
}
