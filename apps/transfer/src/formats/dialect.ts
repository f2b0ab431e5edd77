/**
 * Detects a file's dialect from a sample of its start: line endings, delimiter, header line and JSON layout. Flags
 * override detection. The default is RFC 4180 with the header on the first line.
 */

import { CsvParser, type Quoting } from './csv.ts'
import { isProblem, lineFeed, Window } from './window.ts'

/** The delimiters to try, in order of preference. */
const delimiters = [',', ';', '\t', '|']
const rowsMax = 50

export interface DialectFlags {
  readonly delimiter: string | undefined
  readonly headerLine: number | undefined
  /** Whether every quote is text. */
  readonly hasNoQuoting?: boolean
  readonly hasBackslashEscapes?: boolean
  /** The names of the columns. The file then has no header, unless `headerLine` names one to skip. */
  readonly columns?: readonly string[] | undefined
}

export interface CsvDialect {
  readonly delimiter: string
  readonly newline: number
  /** For a file without a header, the line of the first record. */
  readonly headerLine: number
}

interface Row {
  readonly line: number
  /** Empty if the row is malformed. */
  readonly cells: readonly string[]
}

/** Detects the line terminator: CR if the first line ending outside quotes is a bare CR, otherwise LF. */
export function newlineOf(sample: Buffer): number {
  const text = sample.toString('latin1')
  const first = /\r{0,2}\n|\r/.exec(text.replace(/"[^"]*"/g, '""')) ?? /\r{0,2}\n|\r/.exec(text)
  return first?.[0] === '\r' ? 0x0d : lineFeed
}

export function jsonLayout(sample: Buffer): 'array' | 'sequence' | 'lines' {
  const text = sample.toString('latin1').trimStart()
  if (/^\[\s*[{\]]/.test(text)) return 'array'
  return /^\{[ \t]*[\r\n]+\s*"/.test(text) ? 'sequence' : 'lines'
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

function foldName(name: string): string {
  return name
    .normalize()
    .toLowerCase()
    .replace(/[\s_-]+/g, '')
}

export function isBlankRow(cells: readonly string[]): boolean {
  return cells.every((cell) => cell.trim() === '')
}

/**
 * Detects the delimiter, line terminator and header line of a CSV file. `isWhole` is true if the sample is the entire
 * file, and `wanted` lists the columns that the import needs.
 */
export function csvDialect(
  sample: Buffer,
  isWhole: boolean,
  wanted: readonly string[],
  flags: DialectFlags,
  quoting: Quoting = flags.hasNoQuoting ? 'none' : 'strict',
): CsvDialect {
  const newline = newlineOf(sample)
  // Excel declares the delimiter in a first line such as `sep=;`.
  const declared = /^"?sep=([^"\r\n\x80-\xff])"?[\r\n]/i.exec(sample.toString('latin1', 0, 9))?.[1]
  const given = flags.delimiter ?? declared
  const firstLine = flags.headerLine ?? (declared === undefined ? 1 : 2)
  const tables = (given === undefined ? delimiters : [given]).map((delimiter) => ({
    delimiter,
    rows: rowsOf(sample, isWhole, new CsvParser(delimiter, 1, newline, quoting, flags.hasBackslashEscapes)).filter(
      ({ line }) => line >= firstLine,
    ),
  }))
  const { columns } = flags
  if (columns !== undefined) {
    const fitting = (rows: readonly Row[]): number => rows.filter(({ cells }) => cells.length === columns.length).length
    const [best] = tables.sort((a, b) => fitting(b.rows) - fitting(a.rows))
    if (fitting(best.rows) > 0 || quoting !== 'strict')
      return { delimiter: best.delimiter, newline, headerLine: firstLine }
    return csvDialect(sample, isWhole, wanted, flags, 'usual')
  }
  const byName = (rows: readonly Row[]) => (wanted.length === 0 ? -1 : headerByName(rows, wanted))
  for (const find of [byName, headerByShape]) {
    const candidates = tables.flatMap(({ delimiter, rows }) => {
      const index = find(rows)
      const header = rows[index]
      if (header === undefined || (flags.headerLine !== undefined && index > 0)) return []
      const width = header.cells.length
      if (width < 2 && (find !== byName || delimiter !== (given ?? ','))) return []
      const misfits = rows.slice(index).filter(({ cells }) => cells.length !== width).length
      return [{ delimiter, headerLine: flags.headerLine ?? header.line, misfits }]
    })
    const [best] = candidates.sort((a, b) => a.misfits - b.misfits || a.headerLine - b.headerLine)
    if (best !== undefined) return { delimiter: best.delimiter, newline, headerLine: best.headerLine }
  }
  if (quoting === 'strict') return csvDialect(sample, isWhole, wanted, flags, 'usual')
  return { delimiter: given ?? ',', newline, headerLine: flags.headerLine ?? tables[0]?.rows[0]?.line ?? firstLine }
}

function rowsOf(sample: Buffer, isWhole: boolean, parser: CsvParser): Row[] {
  const window = new Window()
  window.add(sample)
  window.final = isWhole
  const rows: Row[] = []
  while (rows.length < rowsMax) {
    const line = parser.line
    const parsed = parser.next(window)
    if (parsed === undefined) break
    if (isProblem(parsed)) rows.push({ line: rows.length === 0 ? line : parsed.line, cells: [] })
    else if (!isBlankRow(parsed.record)) rows.push({ line: parsed.line, cells: parsed.record })
  }
  return rows
}

const filled = ({ cells }: Row): number => cells.filter((cell) => cell.trim() !== '').length

/**
 * Finds the header as the first row that has all wanted columns. Returns -1 if there is none, or if an earlier row has
 * as many filled cells and so could be the header itself.
 */
function headerByName(rows: readonly Row[], wanted: readonly string[]): number {
  const index = rows.findIndex(({ cells }) => wanted.every((name) => findColumn(cells, name) >= 0))
  const header = rows[index]
  return header !== undefined && rows.slice(0, index).every((row) => filled(row) < filled(header)) ? index : -1
}

/**
 * Skips title rows, which have text only in their first cell, and returns the index of the next row as the header.
 * Returns -1 if titles were skipped and that row does not have the most common number of cells.
 */
function headerByShape(rows: readonly Row[]): number {
  const widths = rows.map(({ cells }) => cells.length)
  const count = (width: number) => widths.filter((other) => other === width).length
  const usual = widths.filter((width) => width > 0).toSorted((a, b) => count(b) - count(a) || b - a)[0]
  // A row of two cells is never a title: `name,` could be a header whose second column is unnamed.
  const isTitle = ({ cells }: Row) => cells.length > 0 && isBlankRow(cells.slice(1)) && cells.length !== 2
  const index = rows.findIndex((row) => !isTitle(row))
  return widths[index] === usual || index === 0 ? index : -1
}
