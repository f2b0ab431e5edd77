/**
 * The CSV export of one keyspace with a column for each field, in both directions. Spec: docs/formats/export-v2.md
 *
 * The last cell of the header has the keyspace's definition and the types of the columns, and a spreadsheet saves it with the rest.
 * Invariant: an unchanged row is read back as an equal record.
 */

import { codecsOf, fromTyped, toTagged, toTyped } from '@orbitkv/codecs'
import * as v from 'valibot'
import { cliErrors } from '../errors.ts'
import { definitionJson, type KeyspaceDefinition, parseDefinition } from '../keyspaces/definition.ts'
import { type Destinations, fit, holdsJson } from '../keyspaces/destinations.ts'
import { isRecord } from '../keyspaces/shape.ts'
import { readTyped, type TextType, typeOfValue } from '../typed/text.ts'
import { type CellForms, cellValue, columnOf, Misfit } from './column-types.ts'
import type { Cells } from './csv.ts'
import { csvLine, guardCell, unguardCell } from './csv-line.ts'
import { expiryOfCell, parseJson } from './exported.ts'
import type { Entry, Mapping } from './mapping.ts'
import { tableMark } from './table.ts'
import { encoded, misfitFault } from './values.ts'

const fieldsMax = 500
/** What an empty cell can stand for, in the order of preference. */
const blanks = { missing: undefined, null: null, empty: '' }
/** A spreadsheet drops control characters, and UTF-8 has no lone surrogates. JSON escapes both. */
const unprintable = /[^\P{Cc}\t\r\n]|\p{Surrogate}/u

const legendSchema = v.strictObject({
  keyspace: v.string(),
  definition: v.unknown(),
  key: v.string(),
  expiry: v.optional(v.string()),
  columns: v.array(
    v.strictObject({
      header: v.string(),
      field: v.string(),
      type: v.picklist(['string', 'number', 'bigint', 'boolean', 'date', 'json']),
      blank: v.picklist(['missing', 'null', 'empty']),
    }),
  ),
})

type Legend = v.InferOutput<typeof legendSchema>

export interface TableWriter {
  readonly header: string
  rowOf(entry: Entry): string
}

/** Reads all records once, to find their fields and types. Throws `cli.flag_invalid` if they do not make a table. */
export async function tableWriter(
  keyspace: KeyspaceDefinition,
  pages: AsyncIterable<readonly Entry[]>,
): Promise<TableWriter> {
  const codecs = codecsOf(keyspace)
  function refuse(problem: string): never {
    const fault = `${problem}; export it without --table`
    throw cliErrors.flag_invalid({ flag: '--keyspace', given: keyspace.name, fault, command: 'export' })
  }
  function recordOf({ key, value }: Entry): Record<string, unknown> {
    const record = holdsJson(codecs.value) && codecs.value!.decode(value, 0, value.length)
    return isRecord(record) ? record : refuse(`the value of ${toTyped(codecs.key, key).slice(0, 60)} has no fields`)
  }
  const fields = new Map<string, { type?: TextType; count: number; hasNull?: boolean; hasEmpty?: boolean }>()
  let [records, expires] = [0, false]
  for await (const page of pages)
    for (const entry of page) {
      records++
      expires ||= entry.expiresAt > 0
      const text = Buffer.from(entry.value).toString()
      for (const [name, value] of Object.entries(recordOf(entry))) {
        if (!fields.has(name) && fields.set(name, { count: 0 }).size > fieldsMax)
          refuse(`it has more than ${fieldsMax} fields`)
        if (isRoundedIn(text, value)) refuse(`${name} has an integer with more digits than a spreadsheet keeps`)
        const field = fields.get(name)!
        field.count++
        if (value === null) field.hasNull = true
        else field.type = (field.type ?? typeOfCell(value)) === typeOfCell(value) ? typeOfCell(value) : 'json'
        if (value === '') field.hasEmpty = true
      }
    }
  const headers = new Set<string>()
  function headerOf(name: string): string {
    const text = guardCell(name.trim())
    return headers.size < headers.add(text).size ? text : headerOf(`_${name}`)
  }
  const columns = Array.from(fields, ([field, { type = 'string', count, hasNull, hasEmpty }]) => {
    const blank = count < records ? 'missing' : hasEmpty && !hasNull && type === 'string' ? 'empty' : 'null'
    return { header: headerOf(field), field, type, blank }
  }) as Legend['columns']
  const [key, expiry] = [headerOf('key'), expires ? headerOf('expires_at') : undefined]
  const legend = { keyspace: keyspace.name, definition: JSON.parse(definitionJson(keyspace)), key, expiry, columns }
  const mark = tableMark + Buffer.from(JSON.stringify(legend)).toString('base64url')
  return {
    header: csvLine([key, ...columns.map(({ header }) => header), ...(expiry ? [expiry] : []), mark]),
    rowOf(entry) {
      const record = recordOf(entry)
      const cells = columns.map(({ field, type, blank }) => {
        const value = record[field]
        if (!Object.hasOwn(record, field) || (blank !== 'missing' && value === blanks[blank])) return ''
        if (type === 'json' || value === null)
          return value === null ? 'null' : guardCell(JSON.stringify(toTagged(value)))
        return type === 'string'
          ? guardCell(value as string)
          : type === 'date'
            ? (value as Date).toISOString()
            : `${value}`
      })
      const expiresAt = expiry ? [entry.expiresAt > 0 ? `${entry.expiresAt}` : ''] : []
      return csvLine([guardCell(toTyped(codecs.key, entry.key)), ...cells, ...expiresAt, ''])
    },
  }
}

/** Whether decoding has rounded an integer of the stored text. */
function isRoundedIn(text: string, value: unknown): boolean {
  return Number.isInteger(value) && !Number.isSafeInteger(value) && !text.includes(`${value}`)
}

/** A value that its plain text would not restore is written as JSON. */
function typeOfCell(value: unknown): TextType {
  const type = typeOfValue(value)
  if (type === 'string') return unprintable.test(value as string) ? 'json' : type
  if (type === 'date') return readTyped(`${(value as Date).toJSON()}`, type) === undefined ? 'json' : type
  if (type === 'number') return Number.isFinite(value) && !Object.is(value, -0) ? type : 'json'
  return type === 'boolean' || type === 'bigint' ? type : 'json'
}

/** The mapping of a file whose header has the mark, or why it cannot be read. */
export async function tableMapping(
  header: readonly string[],
  forms: CellForms,
  destinations: Destinations,
): Promise<Mapping<Cells> | string> {
  const mark = header.find((name) => name.startsWith(tableMark))!
  const parsed = v.safeParse(legendSchema, parseJson(Buffer.from(mark.slice(tableMark.length), 'base64url').toString()))
  if (!parsed.success) return `the cell ${tableMark}… of the header has been changed`
  const legend = parsed.output
  const definition = parseDefinition(legend.keyspace, legend.definition)
  const problem = typeof definition === 'string' ? definition : await destinations.define(definition)
  if (problem !== undefined) return problem
  const destination = destinations.named(legend.keyspace)!
  const [keyIndex, expiryIndex] = [legend.key, legend.expiry].map((name) => header.indexOf(name as string))
  if (keyIndex < 0) return `the column ${legend.key} is missing`
  const columns = header.flatMap((name, index) => {
    if (index === keyIndex || index === expiryIndex) return []
    const known = legend.columns.find((one) => one.header === name)
    const type = forms.types?.get(name) ?? known?.type
    return { index, name, column: type && columnOf(known?.field ?? name, type), blank: known?.blank ?? 'missing' }
  })
  const added = columns.find(({ name, column }) => column === undefined && name !== mark && name !== '')
  if (added !== undefined) return `the column ${JSON.stringify(added.name.slice(0, 60))} has no type`
  return (cells) => {
    const members: [string, unknown][] = []
    for (const { index, column, blank } of columns) {
      const cell = cells[index] ?? ''
      if (cell === '' && blank === 'missing') continue
      if (column === undefined) return { fault: 'has a value in an unnamed column, which would be lost', field: index }
      const isUndefined = column.type === 'json' && cell === '{"$undefined":true}'
      const value =
        cell === ''
          ? blanks[blank]
          : isUndefined
            ? undefined
            : cellValue(cell === 'null' ? null : unguardCell(cell), column, forms)
      if (value instanceof Misfit) return misfitFault(value, column, index)
      members.push([column.name, value])
    }
    const key = cells[keyIndex]
      ? fit('key', destination.codecs.key, unguardCell(cells[keyIndex]), fromTyped)
      : 'has an empty key'
    if (typeof key === 'string') return { fault: key, field: keyIndex }
    const expiresAt = expiryOfCell(cells[expiryIndex], expiryIndex)
    if (typeof expiresAt !== 'number') return expiresAt
    const value = encoded(Object.fromEntries(members), { paths: [] }, destination)
    return value instanceof Uint8Array ? { key, value, expiresAt, destination } : value
  }
}
