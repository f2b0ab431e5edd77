/**
 * Maps the records of a file to store entries: which columns form the key, and what the value is.
 *
 * A mapping is built once per file from the flags and the header, then applied to each record. A record that cannot be
 * mapped is reported with the offending column.
 */

import { KiB, MiB } from '@orbitkv/base'
import { counted } from '@orbitkv/base/text'
import { encodeText } from '@orbitkv/bytes'
import { cliErrors } from '../errors.ts'
import { serverValueBytesMax } from '../limits.ts'
import { type ColumnType, cellJson } from './column-types.ts'
import { unescapeCell } from './csv.ts'
import { findColumn, isBlankRow } from './dialect.ts'
import { bytesFromJson, fromBase64 } from './encoding.ts'
import { memberText } from './json-text.ts'
import type { JsonRecord } from './ndjson.ts'

export interface Entry {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Unix time in milliseconds; 0 for no expiry. */
  readonly expiresAt: number
  /** The revision that wrote the entry, if the target reports it. */
  readonly revision?: number
}

export interface Unmapped {
  readonly fault: string
  /** The zero-based index of the field in the record. */
  readonly field: number
}

/**
 * Converts a record to an entry, or explains why it cannot. `number` is the record's one-based position in its file.
 */
export type Mapping<Record> = (record: Record, number: number) => Entry | Unmapped

export interface MappingFlags {
  readonly key: string | undefined
  readonly keyTemplate: string | undefined
  readonly separator: string
  readonly value: string | undefined
  /** The types of a CSV file's columns. Any other column is a string. */
  readonly types?: ReadonlyMap<string, ColumnType> | undefined
  /** Whether keys keep their surrounding spaces, and may be empty. */
  readonly hasExactKeys?: boolean
  /** Called for each part of a key that loses its surrounding spaces. */
  readonly onTrim?: () => void
}

/** `{row}` is zero-padded to this width, so keys sort in row order for up to 10^10 rows. */
const rowDigits = 10
const rowName = 'row'
const emptyKey = 'has an empty key'

/** JSON takes up to six times the space of its text, so the size of a longer row is computed before the row is built. */
const smallRowChars = 512 * KiB

const exportedColumns = ['key', 'value', 'encoding', 'expires_at']
/** The maximum number of omitted field names to report. In NDJSON, every record may introduce new names. */
const unusedNamesMax = 20

/** The columns that a header must have. */
export function wantedColumns(flags: MappingFlags): string[] {
  const parts = keyParts(flags)
  if (parts === undefined) return ['key', 'value']
  const names = parts.flatMap((part) => (typeof part === 'string' || part.row ? [] : [part.column]))
  return flags.value === undefined ? names : [...names, flags.value]
}

/**
 * The mapping of a CSV file with this header. Columns that --value leaves out are added to `unused`. Errors:
 * `cli.key_needed`, `cli.no_key_column`.
 */
export function csvMapping(
  file: string,
  header: readonly string[],
  flags: MappingFlags,
  unused = new Set<string>(),
  valueBytesMax?: number,
): Mapping<readonly string[]> {
  const listed = header.slice(0, 100).join(', ').slice(0, 1000)
  const indexOf = (column: string): number => {
    const index = findColumn(header, column)
    if (index < 0) throw cliErrors.no_key_column({ file, column, columns: listed })
    return index
  }
  const parts = keyParts(flags)
  if (parts === undefined) {
    if (findColumn(header, 'key') < 0 || findColumn(header, 'value') < 0)
      throw cliErrors.key_needed({ file, columns: listed })
    return checkingWidth(header, exportedCsv(header, flags))
  }
  const keyFields = parts.map((part) => (typeof part === 'string' ? part : part.row ? -1 : indexOf(part.column)))
  const valueIndex = flags.value === undefined ? undefined : indexOf(flags.value)
  for (const [index, name] of header.entries()) {
    if (valueIndex === undefined || index === valueIndex || keyFields.includes(index)) continue
    if (unused.size < unusedNamesMax) unused.add(name.trim() || `column_${index + 1}`)
  }
  const types: (ColumnType | undefined)[] = []
  for (const [column, type] of flags.types ?? []) types[indexOf(column)] = type
  const valueOf =
    valueIndex === undefined
      ? rowWriter(header, types, valueBytesMax)
      : (fields: readonly string[]) => encodeText(fields[valueIndex] ?? '')
  return checkingWidth(header, (fields, number) => {
    let key = ''
    let isEmpty = true
    for (const part of keyFields) {
      const text = typeof part === 'string' ? part : part < 0 ? rowText(number) : keyPart(fields[part] ?? '', flags)
      isEmpty &&= typeof part === 'string' || text === ''
      key += text
    }
    if (isEmpty && !flags.hasExactKeys)
      return { fault: emptyKey, field: keyFields.find((part) => typeof part === 'number') ?? 0 }
    const value = valueOf(fields)
    return 'fault' in value ? value : entry(key, value, 0)
  })
}

/** The indexes of the named columns that a row's JSON has as strings, although no flag says so. Key columns do not count. */
export function untypedColumns(header: readonly string[], flags: MappingFlags): number[] {
  if (keyParts(flags) === undefined || flags.value !== undefined) return []
  const named = [...wantedColumns(flags), ...(flags.types?.keys() ?? [])].map((column) => findColumn(header, column))
  return [...header.keys()].filter((index) => header[index].trim() !== '' && !named.includes(index))
}

/** A row may differ from the header only by the empty cells that spreadsheets leave at the end. */
export function widthTest(header: readonly string[]): (fields: readonly string[]) => boolean {
  const named = header.findLastIndex((name) => name.trim() !== '') + 1
  return (fields) =>
    fields.length >= named && (fields.length <= header.length || isBlankRow(fields.slice(header.length)))
}

/** Wraps a mapping to reject rows with the wrong number of fields. */
function checkingWidth(header: readonly string[], mapping: Mapping<readonly string[]>): Mapping<readonly string[]> {
  const fits = widthTest(header)
  return (fields, number) => {
    if (fits(fields)) return mapping(fields, number)
    return {
      fault: `has ${counted(fields.length, 'field')}, the header has ${header.length}`,
      field: Math.min(fields.length, header.length) - 1,
    }
  }
}

/** The mapping of JSON objects. Fields that --value leaves out are added to `unused`. */
export function ndjsonMapping(flags: MappingFlags, unused = new Set<string>()): Mapping<JsonRecord> {
  const parts = keyParts(flags)
  if (parts === undefined) return exportedJson
  const wanted = wantedColumns(flags)
  return (record, number) => {
    let key = ''
    let isEmpty = true
    for (const part of parts) {
      const text = typeof part === 'string' ? part : part.row ? rowText(number) : keyText(record, part.column, flags)
      if (typeof text !== 'string') return text
      isEmpty &&= typeof part === 'string' || text === ''
      key += text
    }
    if (isEmpty && !flags.hasExactKeys) return { fault: emptyKey, field: 0 }
    if (flags.value === undefined) return entry(key, encodeText(record.text), 0)
    for (const name in record.fields) {
      if (unused.size < unusedNamesMax && !unused.has(name) && !wanted.includes(name) && findColumn(wanted, name) < 0)
        unused.add(name)
    }
    const value = valueBytes(record, flags.value)
    return value instanceof Uint8Array ? entry(key, value, 0) : fieldFault(flags.value, value.fault)
  }
}

function keyPart(text: string, { hasExactKeys, onTrim }: MappingFlags): string {
  const part = hasExactKeys ? text : text.trim()
  if (part.length < text.length) onTrim?.()
  return part
}

function fieldFault(name: string, fault: string): Unmapped {
  return { fault: `${JSON.stringify(name)} ${fault}`, field: 0 }
}

function fieldName({ fields }: JsonRecord, wanted: string): string | undefined {
  if (Object.hasOwn(fields, wanted)) return wanted
  const names = Object.keys(fields)
  return names[findColumn(names, wanted)]
}

/** Returns a JSON field as text for a key. Numbers keep their original digits, which a double might not represent. */
function keyText(record: JsonRecord, wanted: string, flags: MappingFlags): string | Unmapped {
  const name = fieldName(record, wanted)
  if (name === undefined) return fieldFault(wanted, 'is missing')
  const found = record.fields[name]
  if (typeof found === 'number') return memberText(record.text, name).replace(/\.0+$/, '')
  if (typeof found === 'string' || typeof found === 'boolean') return keyPart(String(found), flags)
  return fieldFault(wanted, 'must be a string or a number to be part of a key')
}

/**
 * Returns a JSON field as the value to store: a string's text, the bytes of {"base64": …}, or else the original JSON.
 */
function valueBytes(record: JsonRecord, wanted: string): Uint8Array | { readonly fault: string } {
  const name = fieldName(record, wanted)
  const found = name === undefined ? null : record.fields[name]
  if (name === undefined || found === null) return { fault: 'is missing or null' }
  const isBytes = typeof found === 'string' || Object.keys(found as object).join() === 'base64'
  return isBytes ? bytesFromJson(found) : encodeText(memberText(record.text, name))
}

/** A part of a key: literal text, a column, or the record number. */
type KeyPart = string | { readonly column: string; readonly row: boolean }

function keyParts({ key, keyTemplate, separator }: MappingFlags): KeyPart[] | undefined {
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
): (fields: readonly string[]) => Uint8Array | Unmapped {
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
      if (names[i] === '' && !fields[i]) continue
      const cell = cellJson(fields[i], types[i])
      if (typeof cell !== 'string') return { ...fieldFault(names[i], cell.fault), field: i }
      json += `${comma}${labels[i]}${cell}`
      comma = ','
      if (!isLarge) continue
      // The bytes are outside the heap.
      parts.push(encodeText(json))
      json = ''
    }
    const last = encodeText(`${json}}`)
    return isLarge ? Buffer.concat([...parts, last]) : last
  }
}

function charsOf(fields: readonly string[]): number {
  let chars = 0
  for (const field of fields) chars += field.length
  return chars
}

/** Refuses cells that are far too large for one value. A smaller row is refused later, with the exact size of its value. */
export function sizeFault(fields: readonly string[], limit = serverValueBytesMax): Unmapped | undefined {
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
  const known = exportedColumns.map((column) => findColumn(header, column))
  return header.find((name, index) => name.trim() !== '' && !known.includes(index))
}

const decoders = new Map<string, (cell: string) => Uint8Array | undefined>([
  ['', encodeText],
  ['utf8', encodeText],
  ['base64', fromBase64],
  ['escaped', (cell) => encodeText(unescapeCell(cell))],
])

function exportedCsv(header: readonly string[], flags: MappingFlags): Mapping<readonly string[]> {
  const [key = 0, value = 0, encoding = 0, expiresAt = 0] = exportedColumns.map((column) => findColumn(header, column))
  const unnamed = [...header.keys()].filter((index) => header[index]?.trim() === '')
  // A file with an encoding column comes from `orbit export`.
  const isExact = encoding >= 0 || flags.hasExactKeys
  return (fields) => {
    const extra = unnamed.find((index) => fields[index]?.trim())
    if (extra !== undefined) return { fault: 'has a value in an unnamed column, which would be lost', field: extra }
    const form = fields[encoding] ?? ''
    const decode = decoders.get(form)
    if (decode === undefined)
      return { fault: `encoding is ${JSON.stringify(form.slice(0, 60))}, not utf8, escaped or base64`, field: encoding }
    const keyCell = isExact ? fields[key] : keyPart(fields[key], flags)
    if (!isExact && keyCell === '') return { fault: emptyKey, field: key }
    const keyBytes = decode(keyCell)
    if (keyBytes === undefined) return { fault: 'key is not base64', field: key }
    const valueBytes = decode(fields[value])
    if (valueBytes === undefined) return { fault: 'value is not base64', field: value }
    const expiry = Number(fields[expiresAt] ?? '')
    if (!isTime(expiry)) return { fault: 'expires_at is not a time in milliseconds since 1970', field: expiresAt }
    return entry(keyBytes, valueBytes, expiry)
  }
}

const exportedFields: readonly string[] = ['key', 'value', 'expires_at']

function exportedJson({ fields }: JsonRecord): Entry | Unmapped {
  if (!Object.hasOwn(fields, 'key') || !Object.hasOwn(fields, 'value')) {
    return { fault: 'has no "key" and "value"; name the fields that make the key with --key', field: 0 }
  }
  const unexpected = Object.keys(fields).find((name) => !exportedFields.includes(name))
  if (unexpected !== undefined) {
    return {
      fault: `has ${JSON.stringify(unexpected)} besides "key" and "value", which would be lost; keep whole records with --key key`,
      field: 0,
    }
  }
  const key = bytesFromJson(fields.key)
  if (!(key instanceof Uint8Array)) return { fault: `"key" ${key.fault}`, field: 0 }
  const value = bytesFromJson(fields.value)
  if (!(value instanceof Uint8Array)) return { fault: `"value" ${value.fault}`, field: 0 }
  const expiresAt = fields.expires_at ?? 0
  if (!isTime(expiresAt)) return { fault: '"expires_at" is not a time in milliseconds since 1970', field: 0 }
  return entry(key, value, expiresAt)
}

function isTime(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
}

function entry(key: string | Uint8Array, value: Uint8Array, expiresAt: number): Entry | Unmapped {
  return { key: typeof key === 'string' ? encodeText(key) : key, value, expiresAt }
}
