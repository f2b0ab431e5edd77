/**
 * The lines of an export, in both directions. Spec: docs/formats/export-v2.md
 *
 * Invariant: every line that is written here is read back as the same entry or definition.
 */

import { messageOf } from '@orbitkv/base'
import { exactText } from '@orbitkv/base/text'
import { fromReadable, fromTyped, type KeyspaceCodecs, toReadable, toTyped } from '@orbitkv/codecs'
import { definitionJson, type KeyspaceDefinition, parseDefinition } from '../keyspaces/definition.ts'
import { type Destination, type Destinations, fit, holdsJson, holdsText } from '../keyspaces/destinations.ts'
import type { Cells } from './csv.ts'
import { csvLine, escapeCell, hasInnerFormula, isFormula, unescapeCell } from './csv-line.ts'
import { bytesFromJson, fromBase64, jsonFromBytes, textFromBytes } from './encoding.ts'
import { memberText } from './json-text.ts'
import type { Entry, Mapped, Mapping, Unmapped } from './mapping.ts'
import type { JsonRecord } from './ndjson.ts'
import { findColumn } from './table.ts'

export type Format = 'csv' | 'ndjson'

/** The keyspace of the entries that are being written. */
export interface Origin {
  readonly name: string
  readonly codecs: KeyspaceCodecs
}

export const exportedColumns: readonly string[] = ['key', 'value', 'encoding', 'expires_at', 'keyspace']
const exportedFields: readonly string[] = ['key', 'value', 'expires_at', 'keyspace', 'definitions']
/** Control characters that a terminal interprets and a spreadsheet drops. */
const control = /[^\P{Cc}\t\r\n]/u
/** Earlier times are more likely to be seconds: in milliseconds, this one is in 1973. */
const expiryMin = 1e11

/** The text before the first record. In NDJSON it begins that record's line, so that every line is a record. */
export function preambleOf(format: Format, keyspaces: readonly KeyspaceDefinition[]): string {
  if (format === 'ndjson') {
    const members = keyspaces.map((one) => `${JSON.stringify(one.name)}:${definitionJson(one)}`)
    return members.length === 0 ? '' : `{"definitions":{${members}}`
  }
  const rows = keyspaces.map((one) => [
    '',
    definitionJson(one).replaceAll(';', '\\u003b'),
    'definition',
    '',
    escapeCell(one.name),
  ])
  return [exportedColumns.slice(0, rows.length > 0 ? 5 : 4), ...rows].map(csvLine).join('')
}

export function jsonLine({ key, value, expiresAt }: Entry, origin: Origin | undefined): string {
  const expiry = expiresAt > 0 ? `,"expires_at":${expiresAt}` : ''
  if (origin === undefined)
    return `{"key":${JSON.stringify(jsonFromBytes(key))},"value":${JSON.stringify(jsonFromBytes(value))}${expiry}}\n`
  const { name, codecs } = origin
  return `{"keyspace":${JSON.stringify(name)},"key":${toReadable(codecs.key, key)},"value":${toReadable(codecs.value, value)}${expiry}}\n`
}

/** The entry with the key and value as they would be typed, for the formats that have cells. */
export function asTyped(entry: Entry, origin: Origin | undefined): Entry {
  if (origin === undefined) return entry
  const { key, value } = origin.codecs
  return { ...entry, key: Buffer.from(toTyped(key, entry.key)), value: Buffer.from(toTyped(value, entry.value)) }
}

export function csvRow(entry: Entry, origin: Origin | undefined, hasKeyspaces: boolean): string {
  const { key, value, expiresAt } = asTyped(entry, origin)
  const rest = [expiresAt > 0 ? String(expiresAt) : '', ...(hasKeyspaces ? [escapeCell(origin?.name ?? '')] : [])]
  const keyText = exactText(key)
  const valueText = exactText(value)
  if (!isSafeText(keyText) || !isSafeText(valueText))
    return csvLine([...[key, value].map((bytes) => escapeCell(textFromBytes(bytes, 'base64'))), 'base64', ...rest])
  // Under the semicolon, the first cell is the whole line, so even a negative number begins a formula there.
  const isSigned = keyText[0] === '-'
  if (!isSigned && !isFormula(keyText) && !isFormula(valueText)) return csvLine([keyText, valueText, 'utf8', ...rest])
  return csvLine([isSigned ? `'${keyText}` : escapeCell(keyText), escapeCell(valueText), 'escaped', ...rest])
}

function isSafeText(text: string | undefined): text is string {
  return text !== undefined && !control.test(text) && !hasInnerFormula(text)
}

const decoders = new Map<string, (cell: string) => Uint8Array | undefined>([
  ['', (cell) => Buffer.from(cell)],
  ['utf8', (cell) => Buffer.from(cell)],
  ['base64', (cell) => fromBase64(unescapeCell(cell))],
  ['escaped', (cell) => Buffer.from(unescapeCell(cell))],
])

/** The mapping of a CSV file that has an `encoding` column. */
export function exportedCsv(header: readonly string[], destinations: Destinations): Mapping<Cells> {
  const [key, value, encoding, expiry, keyspace] = exportedColumns.map((column) => findColumn(header, column))
  return (cells) => {
    const form = cells[encoding] ?? ''
    const name = unescapeCell(cells[keyspace] ?? '')
    if (form === 'definition') return defined([[name, parseJson(cells[value] ?? '')]], false)
    const decode = decoders.get(form)
    if (decode === undefined)
      return { fault: `encoding is ${JSON.stringify(form.slice(0, 60))}, not utf8, escaped or base64`, field: encoding }
    const [keyBytes, valueBytes] = [decode(cells[key] ?? ''), decode(cells[value] ?? '')]
    if (keyBytes === undefined) return { fault: 'key is not base64', field: key }
    if (valueBytes === undefined) return { fault: 'value is not base64', field: value }
    const expiresAt = expiryOfCell(cells[expiry], expiry)
    if (typeof expiresAt !== 'number') return expiresAt
    if (name === '') return encoded({ key: keyBytes, value: valueBytes, expiresAt }, destinations.chosen('encoded'))
    const [keyText, valueText] = [exactText(keyBytes), exactText(valueBytes)]
    if (keyText === undefined || valueText === undefined) return { fault: 'is not the base64 of a text', field: key }
    return typed(destinations.named(name), name, keyText, valueText, expiresAt, fromTyped)
  }
}

/** The mapping of JSON objects with `key` and `value`. */
export function exportedJson(destinations: Destinations): Mapping<JsonRecord> {
  let isFirst = true
  let defining: object | undefined
  return ({ fields, text }) => {
    const { keyspace } = fields
    if (fields.definitions !== undefined && fields !== defining) {
      defining = fields
      return defined(Object.entries(Object(fields.definitions)), Object.keys(fields).length > 1)
    }
    if (!Object.hasOwn(fields, 'key') || !Object.hasOwn(fields, 'value'))
      return { fault: 'has no "key" and "value"; name the fields that make the key with --key', field: 0 }
    for (const name in fields) {
      if (exportedFields.includes(name)) continue
      const fault = `has ${JSON.stringify(name)} besides "key" and "value", which would be lost; keep whole records with --key key`
      return { fault, field: 0 }
    }
    const expiresAt = expiryOf(fields.expires_at ?? 0, 0)
    if (typeof expiresAt !== 'number') return expiresAt
    if (keyspace !== undefined) {
      const [key, value] = [memberText(text, 'key'), memberText(text, 'value')]
      return typed(destinations.named(String(keyspace)), String(keyspace), key, value, expiresAt, fromReadable)
    }
    const destination = destinations.chosen('encoded')
    const doubt = isFirst && destination !== undefined ? mayBeDigits(fields, destination) : undefined
    isFirst = false
    if (doubt !== undefined) return doubt
    const key = bytesFromJson(fields.key)
    if (!(key instanceof Uint8Array)) return { fault: `"key" ${key.fault}${destination ? notAnExport : ''}`, field: 0 }
    const value = bytesFromJson(fields.value)
    if (value instanceof Uint8Array) return encoded({ key, value, expiresAt }, destination)
    return { fault: `"value" ${value.fault}${notAnExport}`, field: 0 }
  }
}

const notAnExport = '; if the file is not an export, add --key key --value value'

/** Releases up to 0.10.0 wrote a number's bytes as a text if they could, so `"1001"` could also be the u32 825241649. */
function mayBeDigits(fields: JsonRecord['fields'], { codecs }: Destination): Unmapped | undefined {
  const what = (['key', 'value'] as const).find((member) => {
    const [codec, text] = [codecs[member], fields[member]]
    return codec && !holdsText(codec) && !holdsJson(codec) && typeof text === 'string' && /^[-+\d.e]+$/.test(text)
  })
  if (what === undefined) return undefined
  const bytes = JSON.stringify({ base64: btoa(String(fields[what])) })
  const advice = `add --key key --value value if it is a number; in the export of an earlier release, write it as ${bytes}`
  return { fault: `the ${what} ${JSON.stringify(fields[what])} may be a number or its encoded bytes`, field: 0, advice }
}

function defined(members: readonly (readonly [keyspace: string, json: unknown])[], hasRecord: boolean): Mapped {
  const parsed = members.map(([keyspace, json]) => parseDefinition(keyspace, json))
  const fault = parsed.find((one) => typeof one === 'string')
  if (fault !== undefined) return { fault, field: 0, advice: 'correct the file' }
  return { definitions: parsed as KeyspaceDefinition[], hasRecord }
}

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

function typed(
  destination: Destination | undefined,
  name: string,
  keyText: string,
  valueText: string,
  expiresAt: number,
  read: typeof fromTyped,
): Mapped {
  if (destination === undefined) {
    const advice =
      'keep the first lines of the export, which have the definitions; if the file is not an export, pass --key'
    return { fault: `no earlier line defines the keyspace ${JSON.stringify(name.slice(0, 60))}`, field: 0, advice }
  }
  const key = fit('key', destination.codecs.key, keyText, read)
  if (typeof key === 'string') return { fault: key, field: 0 }
  const value = fit('value', destination.codecs.value, valueText, read)
  return typeof value === 'string' ? { fault: value, field: 1 } : { key, value, expiresAt, destination }
}

/** A plain entry, or one of an earlier release's export of a keyspace, whose bytes the recorded codecs must be able to read. */
function encoded(entry: Entry, destination: Destination | undefined): Mapped {
  if (destination === undefined) return entry
  for (const what of destination.definition.valueCodec === undefined ? ['key' as const] : (['key', 'value'] as const)) {
    try {
      destination.codecs[what]?.decode(entry[what], 0, entry[what].length)
    } catch (error) {
      return { fault: `the ${what} does not fit the ${what} codec: ${messageOf(error)}${notAnExport}`, field: 0 }
    }
  }
  return { ...entry, destination }
}

export function expiryOfCell(cell: string | null | undefined, field: number): number | Unmapped {
  const text = cell?.trim() ?? ''
  if (!/e\+?\d+$/i.test(text)) return expiryOf(/^\d*(\.0+)?$/.test(text) ? Number(text) : text, field)
  return {
    fault: `expires_at is ${text.slice(0, 60)}, which a spreadsheet may have rounded; write all its digits`,
    field,
  }
}

function expiryOf(time: unknown, field: number): number | Unmapped {
  if (typeof time !== 'number' || !Number.isSafeInteger(time) || time < 0)
    return { fault: 'expires_at is not a time in milliseconds since 1970', field }
  if (time === 0 || time >= expiryMin) return time
  return { fault: `expires_at is ${time}, which looks like seconds; it must be in milliseconds since 1970`, field }
}
