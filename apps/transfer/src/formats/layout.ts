/** Combines the parser and the mapping that a file needs, from its format, its start and the flags. */

import { counted } from '@orbitkv/base/text'
import type { Format } from './exported.ts'
import { nestedArrayPath } from './json-path.ts'
import { JsonStreamParser } from './json-stream.ts'
import {
  csvMapping,
  extraColumn,
  jsonMapping,
  type Mapped,
  type MappingContext,
  type MappingFlags,
  sizeFault,
  wantedColumns,
} from './mapping.ts'
import { type JsonRecord, jsonValuesMax, NdjsonParser } from './ndjson.ts'
import { isBlankRow, openTable, otherHeader, type TableFlags } from './table.ts'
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
  /** What was detected or skipped. */
  notes(): string[]
  /** The path of an array of objects in the first JSON record. */
  readonly nestedArray?: string | undefined
}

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
  const map = jsonMapping(isMap ? { key: 'key', value: 'value', hasExactKeys: true } : mapping, context)
  let again: Parsed<JsonRecord> | undefined
  function next(number: number): Parsed<Mapped> | undefined {
    const parsed = again ?? parser.next(window)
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
    return { ...step, problem, advice: `${advice}; otherwise correct it, or skip such records with --on-error skip` }
  }
  return { next, doubt: () => undefined, notes: () => [], nestedArray }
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
  const { map, untyped } = csvMapping(header, mapping, context)
  const extra = extraColumn(header, mapping)
  if (extra !== undefined)
    return fatal(
      line,
      `the column ${JSON.stringify(extra.slice(0, 60))} would be lost`,
      'keep whole records with --key key',
    )
  let repeatedHeaders = 0
  function next(number: number): Parsed<Mapped> | undefined {
    for (;;) {
      const parsed = parser.next(window)
      if (parsed === undefined || isProblem(parsed)) return parsed
      const { record, line, raw } = parsed
      if (isBlankRow(record)) continue
      if (names.every((name, index) => name === (record[index]?.trim() ?? ''))) {
        // One cell alone may just as well be a record.
        if (names.length === 1) return { problem: 'equals the header', line, column: 1, raw }
        repeatedHeaders++
        continue
      }
      const result = map(record, number)
      if ('fault' in result) {
        // The column is exact only for a row of one line without quotes.
        const before = record.slice(0, Math.max(result.field, 0))
        return mapped(
          parsed,
          result,
          before.reduce((column: number, cell) => column + (cell?.length ?? 2) + 1, 1),
        )
      }
      untyped?.observe(record, line)
      return { record: result, line, raw }
    }
  }
  const repeated = (): string[] =>
    repeatedHeaders > 0
      ? [`skipped ${counted(repeatedHeaders, 'line')} with the ${columns ? 'names' : 'header'} again`]
      : []
  return { next, doubt: () => untyped?.problem, notes: () => [...table.notes, ...repeated()] }
}

function mapped({ line, raw }: Pick<Problem, 'line' | 'raw'>, record: Mapped, column: number): Parsed<Mapped> {
  if (!('fault' in record)) return { record, line, raw }
  return record.advice === undefined
    ? { problem: record.fault, line, column, raw }
    : fatal(line, record.fault, record.advice)
}
