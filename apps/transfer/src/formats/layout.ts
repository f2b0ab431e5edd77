/** Combines the parser and the mapping that a file needs, from its format, its start and the flags. */

import { counted } from '@orbitkv/base/text'
import type { Cells } from './csv.ts'
import type { Format } from './exported.ts'
import { tableMapping } from './field-table.ts'
import { nestedArrayPath } from './json-path.ts'
import { JsonStreamParser } from './json-stream.ts'
import {
  type CsvMapping,
  checkingWidth,
  csvMapping,
  extraColumn,
  jsonMapping,
  type Mapped,
  type MappingContext,
  type MappingFlags,
  missingMember,
  type Refusal,
  wantedColumns,
} from './mapping.ts'
import { MemberSurvey } from './member-survey.ts'
import { type JsonRecord, jsonValuesMax, NdjsonParser } from './ndjson.ts'
import { isBlankRow, openTable, otherHeader, type TableFlags, tableMark } from './table.ts'
import { sizeFault } from './values.ts'
import { fatal, isProblem, notUtf8, type Parsed, type Problem, type Window } from './window.ts'

export interface LayoutFlags extends TableFlags {
  /** `json` is read like `ndjson`, except that it may also be one object that maps keys to values. */
  readonly format: Format | 'json'
  readonly mapping: MappingFlags
  /** The path of the JSON array that holds the records, if it is nested. The path `.` stands for the file's own members. */
  readonly arrayPath?: string | undefined
}

export interface Layout {
  /** The next record, or undefined if the window needs more bytes. `number` is the one that the record gets. */
  next(number: number): Parsed<Mapped> | undefined
  /** What the records so far suggest about the whole file, if that must stop the import. */
  doubt(): Problem | undefined
  /** After a doubt, reads the rest of the file for the sake of `doubt` alone, so that its advice holds for every record. */
  surveyRest?(): Promise<void>
  /** What was detected or skipped. */
  notes(): string[]
  /** The path of an array of objects in the first JSON record. */
  readonly nestedArray?: string | undefined
}

export const correctOrSkip = 'correct it, or skip such records with --on-error skip'

export async function openLayout(
  window: Window,
  flags: LayoutFlags,
  context: MappingContext,
): Promise<Layout | Problem> {
  return flags.format === 'csv' ? openCsv(window, flags, context) : openJson(window, flags, context)
}

function openJson(
  window: Window,
  { format, mapping, arrayPath }: LayoutFlags,
  context: MappingContext,
): Layout | Problem {
  const start = window.sample.toString('latin1').trimStart()
  if (start.slice(0, 4).includes('\0'))
    return fatal(1, notUtf8.problem, 'for UTF-16 without a mark, pass --encoding utf-16le')
  if (format === 'json' && start === '' && window.final) return fatal(1, 'is empty', 'a file without records has []')
  const nestedArray =
    arrayPath === undefined && !start.startsWith('{"definitions"') ? nestedArrayPath(window.sample) : undefined
  const hasKey = (mapping.key ?? mapping.keyTemplate) !== undefined
  const mayBeMap =
    format === 'json' && !hasKey && /^\{\s*(\}|"(?!(key|value|keyspace|expires_at|definitions)"))/.test(start)
  const isMap = arrayPath === '.' || (arrayPath === undefined && mayBeMap)
  if (isMap && nestedArray !== undefined) {
    const advice = `pass --array ${nestedArray} and --key if they are the records, or --array . if the file's members are the keys`
    return fatal(1, `the object has an array of objects at ${nestedArray}`, advice)
  }
  const isArray = arrayPath !== undefined || /^\[\s*[{\]]/.test(start)
  const layout = isMap ? 'members' : isArray ? 'array' : /^\{[ \t]*[\r\n]+\s*"/.test(start) ? 'sequence' : undefined
  // Each JSON value takes at least two bytes, so this limit admits every record that is small enough to store.
  const valuesMax = Math.max(jsonValuesMax, (context.valueBytesMax ?? 0) / 2)
  const parser = layout
    ? new JsonStreamParser({ valuesMax, layout, arrayPath: isMap ? undefined : arrayPath })
    : new NdjsonParser(valuesMax)
  const names = new Set<string>()
  const map = jsonMapping(isMap ? { key: 'key', value: 'value', hasExactKeys: true } : mapping, context, names)
  // Only `structured` tells a Date from its text.
  const hasRecords = hasKey && !isMap && mapping.value === undefined
  const keepsDates = hasRecords && context.destinations.chosen('records')?.codecs.value?.name === 'structured'
  let survey = keepsDates ? new MemberSurvey(mapping, context.destinations.shape) : undefined
  let again: Parsed<JsonRecord> | undefined
  function next(number: number): Parsed<Mapped> | undefined {
    const parsed = again ?? parser.next(window)
    if (parsed && !isProblem(parsed)) survey?.observe(parsed.record.fields, parsed.line)
    const step = parsed && (isProblem(parsed) ? parsed : mapped(parsed, map(parsed.record, number), 1))
    again = step && !isProblem(step) && 'hasRecord' in step.record && step.record.hasRecord ? parsed : undefined
    if (step === undefined || !isProblem(step) || step.isFatal || number > 1) return step
    if (nestedArray === undefined && (format !== 'json' || !hasKey || isArray || start[0] !== '{')) return step
    const problem = step.problem.startsWith('is not JSON')
      ? 'begins a JSON object that does not end on this line'
      : step.problem
    const advice = nestedArray
      ? `pass --array ${nestedArray} if the records are nested in that array`
      : 'leave out --key if the file is one object whose members are the keys'
    return { ...step, problem, advice: `${advice}; otherwise ${correctOrSkip}` }
  }
  let isChecked = false
  function doubt(): Problem | undefined {
    const refusal = isChecked ? undefined : missingMember(mapping, context.destinations.shape, [...names])
    isChecked = refusal === undefined
    const problem = refusal ? fatal(1, refusal.problem, refusal.advice) : survey?.problem()
    if (refusal || !problem) survey = undefined
    return problem
  }
  const surveyRest = async (): Promise<void> => survey && readRest(window, next)
  return { next, doubt, surveyRest, notes: () => [], nestedArray }
}

async function openCsv(window: Window, flags: LayoutFlags, context: MappingContext): Promise<Layout | Problem> {
  const { mapping, columns } = flags
  const isStandard = (mapping.key ?? mapping.keyTemplate) === undefined
  const table = await openTable(window, wantedColumns(mapping), { ...flags, isStandard })
  if ('problem' in table) return table
  const { header, line, parser } = table
  // Without --value, the names are part of every value.
  const tooLarge = mapping.value === undefined ? sizeFault(header, context.valueBytesMax) : undefined
  if (tooLarge !== undefined) return fatal(line, `the header is too large: ${tooLarge.fault}`, otherHeader)
  const names = header.map((name) => name.trim())
  const seen = new Set<string>()
  const twice = names.find((name) => name !== '' && seen.size === seen.add(name).size)
  if (twice !== undefined)
    return fatal(line, `the header names ${JSON.stringify(twice.slice(0, 60))} twice`, otherHeader)
  const planned = await planOf(header, mapping, context, table.delimiter)
  if ('problem' in planned) return fatal(line, planned.problem, planned.advice)
  const { map, survey, columns: valueColumns } = planned
  const { nulls = [''] } = mapping
  const nullable = [...valueColumns].filter(([, { keepsEmpty }]) => !keepsEmpty || mapping.nulls)
  let row: Uint8Array
  // Where null has an escape of its own, an empty cell is the empty text.
  const isQuoted = (index: number): boolean => flags.hasEscapes === true || parser.isQuoted(row, index)
  /** As in PostgreSQL, quotes make a text of a cell that would otherwise be null. */
  function withNulls(record: Cells): Cells {
    let cells: (string | null)[] | undefined
    if (nulls.some((marker) => record.includes(marker)))
      for (const [index, { type, keepsEmpty }] of nullable) {
        const cell = record[index]
        if (!nulls.includes(cell as string) || (cell === '' && keepsEmpty)) continue
        if (type === 'string' && (cell === '' ? isQuoted(index) : parser.isQuoted(row, index))) continue
        cells ??= [...record]
        cells[index] = null
      }
    return cells ?? record
  }
  let repeatedHeaders = 0
  let isSurveying = false
  function next(number: number): Parsed<Mapped> | undefined {
    for (;;) {
      const parsed = parser.next(window)
      if (parsed === undefined || isProblem(parsed)) return parsed
      const { record, line, raw } = parsed
      // psql ends its output with the number of rows.
      if (isBlankRow(record) || (record.length === 1 && /^\(\d+ rows?\)$/.test(record[0] as string))) continue
      if (names.every((name, index) => name === (record[index]?.trim() ?? ''))) {
        // One cell alone may just as well be a record.
        if (names.length === 1) return { problem: 'equals the header', line, column: 1, raw }
        repeatedHeaders++
        continue
      }
      row = raw
      const cells = withNulls(record)
      if (record.length >= valueColumns.size) survey?.observe(record, cells, line, isQuoted)
      if (isSurveying) continue
      const result = map(cells, number)
      if ('fault' in result) {
        // The column is exact only for a row of one line without quotes.
        const before = record.slice(0, Math.max(result.field, 0))
        return mapped(
          parsed,
          result,
          before.reduce((column: number, cell) => column + (cell?.length ?? 2) + 1, 1),
        )
      }
      return { record: result, line, raw }
    }
  }
  const repeated = (): string[] =>
    repeatedHeaders > 0
      ? [`skipped ${counted(repeatedHeaders, 'line')} with the ${columns ? 'names' : 'header'} again`]
      : []
  function surveyRest(): Promise<void> {
    isSurveying = true
    return readRest(window, next)
  }
  return { next, doubt: () => survey?.problem(), surveyRest, notes: () => [...table.notes, ...repeated()] }
}

async function readRest(window: Window, next: Layout['next']): Promise<void> {
  for (let step = next(0); step === undefined ? !window.final : !(step as Problem).isFatal; step = next(0))
    if (step === undefined) await window.more()
}

async function planOf(
  header: readonly string[],
  flags: MappingFlags,
  context: MappingContext,
  delimiter: string,
): Promise<CsvMapping | Refusal> {
  if (header.some((name) => name.startsWith(tableMark))) {
    if ((flags.key ?? flags.keyTemplate) !== undefined)
      return { problem: 'this export has its keys', advice: 'leave out --key' }
    const map = await tableMapping(header, flags, context.destinations)
    if (typeof map !== 'string')
      return {
        map: checkingWidth(
          header.map((name) => (name.startsWith(tableMark) ? '' : name)),
          map,
          false,
        ),
        columns: new Map(),
      }
    return { problem: map, advice: 'keep the header of the export, and name the type of a new column with --types' }
  }
  const { refusal, ...planned } = csvMapping(header, flags, context, delimiter)
  const extra = extraColumn(header, flags)
  if (extra === undefined) return refusal ?? planned
  return {
    problem: `the column ${JSON.stringify(extra.slice(0, 60))} would be lost`,
    advice: 'keep whole records with --key key',
  }
}

function mapped({ line, raw }: Pick<Problem, 'line' | 'raw'>, record: Mapped, column: number): Parsed<Mapped> {
  if (!('fault' in record)) return { record, line, raw }
  const { fault: problem, advice, remedy, isClash = false } = record
  if (advice !== undefined) return fatal(line, problem, advice)
  return { problem, line, column, raw, isClash, ...(remedy && { advice: `${remedy}; otherwise ${correctOrSkip}` }) }
}
