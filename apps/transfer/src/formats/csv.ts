/**
 * Reads and writes CSV (RFC 4180).
 *
 * A malformed record is read to its end and reported as one problem, so that text inside its quotes never becomes a
 * record. A record over the size limit has no known end, which is fatal. Empty lines are skipped.
 */

import { assert, formatBytes } from '@orbitkv/base'
import { exactText } from '@orbitkv/base/text'
import {
  countBytes,
  lineFeed,
  notUtf8,
  type Parsed,
  type Parser,
  type Problem,
  recordBytesMax,
  type Window,
} from './window.ts'

const carriageReturn = 0x0d
const quote = 0x22
const tab = 0x09
const fieldsMax = 65_536
const tooManyFields = { problem: `has more than ${fieldsMax} fields` }

type Fields = readonly string[]
type Cause = Pick<Problem, 'problem' | 'advice'>

export class CsvParser implements Parser<Fields> {
  readonly #delimiter: string
  readonly #delimiterByte: number
  readonly #newline: number
  #line: number
  /** The unread input has no quote character before this file offset. Caching it saves a search on every line. */
  #noQuoteBefore = 0

  /** `line` is the line number at the start of the window. `newline` is LF, which also covers CRLF, or CR. */
  constructor(delimiter = ',', line = 1, newline = lineFeed) {
    assert(delimiter.length === 1 && delimiter.charCodeAt(0) < 0x80, 'the delimiter is one ASCII character')
    this.#delimiter = delimiter
    this.#delimiterByte = delimiter.charCodeAt(0)
    this.#newline = newline
    this.#line = line
  }

  get line(): number {
    return this.#line
  }

  next(window: Window): Parsed<Fields> | undefined {
    while (window.start < window.end) {
      const lineEnd = window.find(this.#newline, window.start)
      if (lineEnd === window.end && !window.final) return this.#needMore(window)
      if (this.#quoteBefore(window, lineEnd)) return this.#quoted(window)
      const line = this.#line++
      const raw = take(window, lineEnd)
      if (raw.length === 0) continue
      const record = exactText(raw)?.split(this.#delimiter, fieldsMax + 1)
      if (record !== undefined && record.length <= fieldsMax) return { record, line, raw }
      return { ...(record === undefined ? notUtf8 : tooManyFields), line, column: 1, raw }
    }
    return undefined
  }

  /** Reads a record with a quote in its first line, field by field. */
  #quoted(window: Window): Parsed<Fields> | undefined {
    const { bytes, start, end } = window
    const record: string[] = []
    let failure: (Cause & { at: number }) | undefined
    let at = start
    for (; ; at++) {
      const fieldStart = at
      const isQuoted = bytes[at] === quote
      if (isQuoted) {
        at = closingQuote(window, at) + 1
        if (at > end) failure ??= { at: fieldStart, problem: 'a quote is opened and never closed' }
        at = Math.min(at, end)
      }
      const bareStart = at
      for (; at < end && bytes[at] !== this.#delimiterByte && bytes[at] !== this.#newline; at++) {
        // Allow a quote inside an unquoted field in TSV, since programs that write TSV often do no quoting at all.
        if (bytes[at] === quote && !isQuoted && this.#delimiterByte !== tab)
          failure ??= { at, problem: 'there is a quote inside an unquoted field; quote the field and double the quote' }
      }
      if (at === end && !window.final) return this.#needMore(window)
      const isLast = bytes[at] !== this.#delimiterByte
      const bareEnd = isLast && at > bareStart && bytes[at - 1] === carriageReturn ? at - 1 : at
      if (isQuoted && bareEnd > bareStart)
        failure ??= { at: bareStart, problem: 'there is text after a closing quote; double a quote inside a field' }
      if (record.length === fieldsMax) failure ??= { at: start, ...tooManyFields }
      if (failure === undefined) {
        const text = exactText(
          isQuoted ? bytes.subarray(fieldStart + 1, bareStart - 1) : bytes.subarray(fieldStart, bareEnd),
        )
        if (text === undefined) failure = { at: fieldStart, ...notUtf8 }
        else record.push(isQuoted ? text.replaceAll('""', '"') : text)
      }
      if (isLast) break
    }
    const line = this.#line
    const raw = take(window, at)
    this.#line += 1 + countBytes(raw, this.#newline)
    if (failure === undefined) return { record, line, raw }
    const { at: failedAt, ...cause } = failure
    const before = bytes.subarray(start, failedAt)
    const column = before.toString('utf8', before.lastIndexOf(this.#newline) + 1).length + 1
    return { ...cause, line: line + countBytes(before, this.#newline), column, raw }
  }

  #needMore(window: Window): Problem | undefined {
    if (window.end - window.start <= recordBytesMax) return undefined
    return {
      problem: `the record is larger than ${formatBytes(recordBytesMax)}`,
      advice: 'look for a missing quote, or remove the record',
      isFatal: true,
      line: this.#line,
      column: 1,
      raw: new Uint8Array(0),
    }
  }

  #quoteBefore(window: Window, lineEnd: number): boolean {
    const base = window.offset - window.start
    if (this.#noQuoteBefore >= base + lineEnd) return false
    const found = window.find(quote, window.start)
    this.#noQuoteBefore = base + found
    return found < lineEnd
  }
}

/** Consumes a record and its line end, and returns the record. */
function take(window: Window, lineEnd: number): Uint8Array {
  const { bytes, start, end } = window
  window.consume(Math.min(lineEnd + 1, end))
  return bytes.subarray(start, lineEnd > start && bytes[lineEnd - 1] === carriageReturn ? lineEnd - 1 : lineEnd)
}

/** The index of the quote that closes the one at `open`, or the end of the window. */
function closingQuote(window: Window, open: number): number {
  let at = window.find(quote, open + 1)
  while (window.bytes[at + 1] === quote) at = window.find(quote, at + 2)
  return at
}

/** Formats one record as a line that ends with CRLF. */
export function csvLine(fields: Fields): string {
  // A lone empty field would read back as an empty line.
  if (fields.length === 1 && fields[0] === '') return '""\r\n'
  return `${fields.map(csvField).join(',')}\r\n`
}

/**
 * Quotes a field if necessary. Fields with semicolons or tabs are quoted too, because spreadsheets may split on them.
 */
function csvField(field: string): string {
  return /[",;\t\r\n]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field
}

/** Whether a spreadsheet would evaluate the cell. Plain numbers are harmless. */
export function isFormula(cell: string): boolean {
  return /^\s*[=+\-@＝＋－＠]|^[\t\r]/.test(cell) && !/^-\d+(\.\d+)?$/.test(cell)
}

/**
 * Prefixes a formula with an apostrophe, which makes a spreadsheet show it as text. A cell that already starts with an
 * apostrophe gets another, so that `unescapeCell` can restore it.
 */
export function escapeCell(cell: string): string {
  return isFormula(cell) || cell.startsWith("'") ? `'${cell}` : cell
}

export function unescapeCell(cell: string): string {
  return cell.startsWith("'") ? cell.slice(1) : cell
}
