/** Finds the header of a CSV or TSV file: the first line that has the wanted columns, which also gives the delimiter. */

import { counted } from '@orbitkv/base/text'
import { parse } from 'csv-parse/sync'
import { type Cells, CsvParser, type Dialect, optionsOf } from './csv.ts'
import { fatal, isProblem, notUtf8, type Problem, type Window } from './window.ts'

const delimiters = [',', ';', '\t', '|']
const titleLinesMax = 50

export interface TableFlags extends Omit<Dialect, 'delimiter'> {
  readonly delimiter?: string | undefined
  readonly headerLine?: number | undefined
  /** The names of the columns. The file then has no header, unless `headerLine` names one to skip. */
  readonly columns?: readonly string[] | undefined
}

export interface Table {
  readonly header: readonly string[]
  /** The line of the header, or of the first record if there is none. */
  readonly line: number
  readonly delimiter: string
  /** It is positioned after the header. */
  readonly parser: CsvParser
  readonly notes: readonly string[]
}

interface Line {
  readonly line: number
  readonly delimiter: string
  readonly cells: readonly string[]
  readonly isQuoted: boolean
}

/** The start of the header's last cell in an export with a column for each field. */
export const tableMark = 'orbitkv-table-1:'

export const otherHeader =
  'correct the header, or name its line with --header-line; for a file without one, pass --columns'

export async function openTable(
  window: Window,
  wanted: readonly string[],
  flags: TableFlags,
): Promise<Table | Problem> {
  const { columns, headerLine } = flags
  // No text begins with a line that has a zero byte, but UTF-16, workbooks and archives do.
  if (/^[^\r\n]*\0/.test(window.sample.toString('latin1'))) {
    const advice = 'save a workbook, an archive or Parquet as CSV; for UTF-16 without a mark, pass --encoding utf-16le'
    return fatal(1, notUtf8.problem, advice)
  }
  for (let line = 1; line < (headerLine ?? 1); line++) await skipLine(window)
  const lines = linesOf(window, wanted, flags)
  const named = lines.findIndex(({ cells }) => wanted.every((name) => findColumn(cells, name) >= 0))
  // A title has fewer cells than the header. Otherwise the line with the names may be a record.
  const hasTitles = named > 0 && lines.slice(0, named).every((title) => filled(title) < filled(lines[named]))
  const first = lines[hasTitles && (columns ?? headerLine) === undefined ? named : 0]
  const { line = headerLine ?? 1, delimiter = flags.delimiter ?? ',', cells = [] } = first ?? {}
  if (wanted.length === 0 && (columns ?? headerLine) === undefined) {
    if (first !== undefined && lines.length > 1 && isBlankRow(cells.slice(1)) && filled(lines[1]) > 1) {
      const advice = 'name the line of the header with --header-line, as in --header-line 1 for this one'
      return fatal(line, 'this line may be a title, since the next one has more cells', advice)
    }
    if (cells.some((cell) => /^ *-?\d[\d.,]* *$/.test(cell)))
      return fatal(line, 'the header has a number, and may be a record', `pass --columns, or --header-line ${line}`)
  }
  for (let skipped = headerLine ?? 1; skipped < line; skipped++) await skipLine(window)
  const hasHeader = columns === undefined || headerLine !== undefined
  // Databases quote nothing in TSV, so a quoted header shows the dialect.
  const isTsv = delimiter === '\t'
  if (isTsv && flags.hasEscapes && flags.quoting === undefined && !hasHeader && first?.isQuoted) {
    const advice =
      'add --no-quoting if quotes are text, as in the files of PostgreSQL, or --quoting if they enclose cells'
    return fatal(line, 'the quotes around a cell may be a part of its text', advice)
  }
  const quoting = flags.quoting ?? (isTsv && flags.hasEscapes && !first?.isQuoted ? 'none' : undefined)
  const isStandard =
    (isTsv && hasHeader && first?.isQuoted) ||
    (flags.isStandard && cells.some((cell) => cell === 'encoding' || cell.startsWith(tableMark)))
  const isPadded = hasHeader && cells.slice(1).some((cell) => /^ +\S/.test(cell))
  const hasQuotedHeader = hasHeader && first?.isQuoted === true
  const dialect = { ...flags, delimiter, quoting, isPadded, hasQuotedHeader, isStandard: isStandard === true }
  const parser = new CsvParser(dialect, line)
  let header = hasHeader ? parser.next(window) : undefined
  for (; hasHeader && header === undefined && !window.final; header = parser.next(window)) await window.more()
  if (header !== undefined && isProblem(header)) return { advice: otherHeader, ...header }
  const names = columns ?? header?.record.map((name) => name ?? '')
  if (names === undefined) return fatal(line, 'there is no header line', 'add one that names the columns')
  const notes: string[] = []
  if (hasTitles && first === lines[named])
    notes.push(`skipped ${counted(line - 1, 'line')} above the header; --header-line overrides this`)
  if (flags.delimiter === undefined && delimiter !== ',')
    notes.push(`the delimiter is ${JSON.stringify(delimiter)}; --delimiter overrides this`)
  return { header: names, line, delimiter, parser, notes }
}

/** The first lines that are not blank. Each is split by the delimiter that gives the wanted columns, or else the most. */
function linesOf(window: Window, wanted: readonly string[], flags: TableFlags): Line[] {
  const { sample, newline, lineEnd } = window
  // Excel declares the delimiter in a first line such as `sep=;`.
  const declared = /^"?sep=([^"\r\n\x80-\xff])"?[\r\n]/i.exec(sample.toString('latin1', 0, 9))?.[1]
  const given = flags.delimiter ?? declared
  const rank = ({ cells }: Line): number =>
    (flags.columns?.length === cells.length || wanted.every((name) => findColumn(cells, name) >= 0) ? 1e6 : 0) +
    cells.length
  const lines: Line[] = []
  for (let at = 0, line = flags.headerLine ?? 1; at < sample.length && lines.length < titleLinesMax; line++) {
    const rest = sample.subarray(at)
    const splits = (given === undefined ? delimiters : [given]).map((delimiter): Line => {
      const options = optionsOf({ delimiter, quoting: flags.quoting ?? 'cells' }, lineEnd)
      const [cells = ['"']] = parse(rest, { ...options, to: 1, skip_records_with_error: true })
      return { line, delimiter, cells, isQuoted: rest[0] === 0x22 }
    })
    const [best] = splits.sort((a, b) => rank(b) - rank(a))
    if (!isBlankRow(best.cells) && (at > 0 || declared === undefined)) lines.push(best)
    at = sample.indexOf(newline, at) + 1 || sample.length
  }
  return lines
}

async function skipLine(window: Window): Promise<void> {
  for (;;) {
    const end = window.bytes.indexOf(window.newline, window.start)
    window.consume(end + 1 || window.end)
    if (end >= 0 || window.final) return
    await window.more()
  }
}

function filled({ cells }: Line): number {
  return cells.filter((cell) => cell.trim() !== '').length
}

/**
 * Returns the index of the named column, or -1. Without an exact match, it accepts a name that differs only in case or
 * spacing, provided that just one column does.
 */
export function findColumn(header: readonly string[], name: string): number {
  const exact = header.indexOf(name)
  if (exact >= 0) return exact
  for (const fold of [(text: string) => text.trim(), foldName]) {
    const folded = header.map(fold)
    const index = folded.indexOf(fold(name))
    if (index >= 0) return index === folded.lastIndexOf(fold(name)) ? index : -1
  }
  return -1
}

export function foldName(name: string): string {
  return name
    .normalize()
    .toLowerCase()
    .replace(/[\s_-]+/g, '')
}

export function isBlankRow(cells: Cells): boolean {
  return cells.every((cell) => cell?.trim() === '')
}
