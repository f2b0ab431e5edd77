/**
 * Reads and writes CSV (RFC 4180). By default, a quote inside an unquoted field is text, and a backslash escapes nothing.
 *
 * A malformed record is read to its end and reported as one problem, so that text inside its quotes never becomes a
 * record. A record over the size limit has no known end, which is fatal. Empty lines are skipped.
 */

import { assert, formatBytes } from '@orbitkv/base'
import { exactText } from '@orbitkv/base/text'
import { closingQuote, damagedRecordEnd } from './damaged-cell.ts'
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
const backslash = 0x5c
const tab = 0x09
const space = 0x20
const fieldsMax = 65_536
const tooManyFields = { problem: `has more than ${fieldsMax} fields` }

type Fields = readonly string[]
type Cause = Pick<Problem, 'problem' | 'advice'>

/** `strict` refuses any quote in an unquoted field of CSV, which helps to find the delimiter. With `none`, all quotes are text. */
export type Quoting = 'usual' | 'strict' | 'none'

const quotingAdvice = 'pass --no-quoting if all quotes are text, correct it, or skip such records with --on-error skip'
const unclosedQuote = { problem: 'a quote is opened and never closed', advice: quotingAdvice }
const textAfterQuote = {
  problem: 'there is text after a closing quote; double a quote inside a field',
  advice: quotingAdvice,
}
const strayQuote = {
  problem: 'there is a quote inside an unquoted field; quote the field and double the quote',
  advice: quotingAdvice,
}

export class CsvParser implements Parser<Fields> {
  readonly #delimiter: string
  readonly #delimiterByte: number
  readonly #newline: number
  readonly #quoting: Quoting
  readonly #hasEscapes: boolean
  #line: number
  /** The unread input has no quote character before this file offset. Caching it saves a search on every line. */
  #noQuoteBefore = 0
  /** The first line of a TSV file that suggests that its quotes are all text. Many programs write TSV without quoting. */
  doubtfulLine: number | undefined
  /** The first line with an unquoted field that ends with a quote, after quoted fields. It may be the rest of a cell. */
  strayLine: number | undefined
  /** The first line with a backslash before a quote in an unquoted field, unless backslashes escape. */
  escapeLine: number | undefined
  #hasQuoting = false
  /** Whether a record fits the header. Once this is set, a rejected record includes the rest of a damaged cell. */
  fits: ((record: Fields) => boolean) | undefined

  /**
   * `line` is the line number at the start of the window. `newline` is LF, which also covers CRLF, or CR. With `hasEscapes`,
   * a backslash makes text of a quote, delimiter, line end or backslash that follows it.
   */
  constructor(delimiter = ',', line = 1, newline = lineFeed, quoting: Quoting = 'usual', hasEscapes = false) {
    assert(delimiter.length === 1 && delimiter.charCodeAt(0) < 0x80, 'the delimiter is one ASCII character')
    this.#delimiter = delimiter
    this.#delimiterByte = delimiter.charCodeAt(0)
    this.#newline = newline
    this.#quoting = quoting
    this.#hasEscapes = hasEscapes
    this.#line = line
  }

  get line(): number {
    return this.#line
  }

  next(window: Window): Parsed<Fields> | undefined {
    while (window.start < window.end) {
      const lineEnd = window.find(this.#newline, window.start)
      if (lineEnd === window.end && !window.final) return this.#needMore(window)
      if (this.#quoting !== 'none' && this.#quoteBefore(window, lineEnd)) return this.#quoted(window)
      if (this.#hasEscapes && window.bytes.subarray(window.start, lineEnd).includes(backslash))
        return this.#quoted(window)
      const line = this.#line++
      const raw = take(window, lineEnd)
      if (raw.length === 0) continue
      const record = exactText(raw)?.split(this.#delimiter, fieldsMax + 1)
      if (record !== undefined && record.length <= fieldsMax) return { record, line, raw }
      return { ...(record === undefined ? notUtf8 : tooManyFields), line, column: 1, raw }
    }
    return undefined
  }

  /** Reads a record with a quote or an escape in its first line, field by field. */
  #quoted(window: Window): Parsed<Fields> | undefined {
    const { bytes, start, end } = window
    const isTsv = this.#delimiterByte === tab
    const hasQuotes = this.#quoting !== 'none'
    const record: string[] = []
    let failure: (Cause & { at: number }) | undefined
    let hasQuotedField = false
    let hasStrayQuote = false
    let at = start
    for (; ; at++) {
      const fieldStart = at
      const isQuoted = hasQuotes && bytes[at] === quote && !this.#startsWithQuotation(window, at)
      if (isQuoted) {
        hasQuotedField = true
        at = closingQuote(bytes, at, this.#hasEscapes) + 1
        if (at > end) failure ??= { at: fieldStart, ...unclosedQuote }
        at = Math.min(at, end)
      }
      const bareStart = at
      for (let isBlank = true; at < end && bytes[at] !== this.#delimiterByte && bytes[at] !== this.#newline; at++) {
        // A quote after nothing but spaces may be meant to open a quoted field.
        if (bytes[at] === quote && hasQuotes && !isQuoted && !isTsv && (isBlank || this.#quoting === 'strict')) {
          failure ??= { at, ...strayQuote }
          hasStrayQuote = true
        }
        isBlank &&= bytes[at] === space || bytes[at] === tab
        if (this.#hasEscapes) at += this.#escapedBytes(bytes, at)
      }
      if (at === end && !window.final) return this.#needMore(window)
      const isLast = bytes[at] !== this.#delimiterByte
      const bareEnd = isLast && at > bareStart && bytes[at - 1] === carriageReturn ? at - 1 : at
      if (isQuoted && bareEnd > bareStart) failure ??= { at: bareStart, ...textAfterQuote }
      if (record.length === fieldsMax) failure ??= { at: start, ...tooManyFields }
      if (failure === undefined) {
        const written = isQuoted ? bytes.subarray(fieldStart + 1, bareStart - 1) : bytes.subarray(fieldStart, bareEnd)
        const field = this.#hasEscapes ? this.#unescaped(written, isQuoted) : isQuoted ? undoubled(written) : written
        const isDoubtful =
          isTsv && (isQuoted ? field.includes(tab) && field.includes(this.#newline) : field[0] === quote)
        if (isDoubtful && hasQuotes) this.doubtfulLine ??= this.#line
        const isEscaped = this.#hasEscapes && written.at(-2) === backslash
        if (this.#hasQuoting && !isQuoted && field.at(-1) === quote && !isEscaped) this.strayLine ??= this.#line
        const text = exactText(field)
        if (!isQuoted && !this.#hasEscapes && text?.includes('\\"')) this.escapeLine ??= this.#line
        if (text === undefined) failure = { at: fieldStart, ...notUtf8 }
        else record.push(text)
      }
      if (isLast) break
    }
    if (this.fits !== undefined && (hasQuotedField || hasStrayQuote) && (failure !== undefined || !this.fits(record))) {
      const shape = { delimiter: this.#delimiterByte, newline: this.#newline, fits: this.fits }
      const recordEnd = damagedRecordEnd(window, at, shape)
      if (recordEnd === undefined) return this.#needMore(window)
      at = recordEnd
    }
    const line = this.#line
    const raw = take(window, at)
    this.#line += 1 + countBytes(raw, this.#newline)
    this.#hasQuoting ||= hasQuotedField
    if (failure === undefined) return { record, line, raw }
    const { at: failedAt, ...cause } = failure
    const before = bytes.subarray(start, failedAt)
    const column = before.toString('utf8', before.lastIndexOf(this.#newline) + 1).length + 1
    return { ...cause, line: line + countBytes(before, this.#newline), column, raw }
  }

  /** The number of bytes that a backslash at this index escapes. Before any other character, a backslash is text. */
  #escapedBytes(bytes: Buffer, at: number): number {
    if (bytes[at] !== backslash) return 0
    const next = bytes[at + 1]
    if (next === carriageReturn && bytes[at + 2] === lineFeed) return 2
    return next === quote || next === backslash || next === this.#delimiterByte || next === this.#newline ? 1 : 0
  }

  #unescaped(field: Buffer, isQuoted: boolean): Buffer {
    const copy = Buffer.allocUnsafe(field.length)
    let length = 0
    for (let at = 0; at < field.length; at++) {
      if (this.#escapedBytes(field, at) > 0 || (isQuoted && field[at] === quote)) at++
      copy[length++] = field[at]
    }
    return copy.subarray(0, length)
  }

  /** Whether a field of TSV is text like `"Hello" again`. As a quoted field it would be malformed. */
  #startsWithQuotation(window: Window, at: number): boolean {
    if (this.#delimiterByte !== tab || this.#quoting === 'strict') return false
    const { bytes, end } = window
    const after = closingQuote(bytes, at, this.#hasEscapes) + 1
    const endsField = (byte: number): boolean => byte === tab || byte === lineFeed || byte === carriageReturn
    return after < end && !endsField(bytes[after]) && !bytes.subarray(at, after).some(endsField)
  }

  #needMore(window: Window): Problem | undefined {
    if (window.end - window.start <= recordBytesMax) return undefined
    return {
      problem: `the record is larger than ${formatBytes(recordBytesMax)}`,
      advice: 'look for a missing quote, pass --no-quoting if all quotes are text, or remove the record',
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

/** Replaces each pair of quotes with one. `replaceAll` on the text would take dozens of bytes for each pair. */
function undoubled(field: Buffer): Buffer {
  if (!field.includes(quote)) return field
  const copy = Buffer.allocUnsafe(field.length)
  let length = 0
  for (let at = 0; at < field.length; at += field[at] === quote ? 2 : 1) copy[length++] = field[at]
  return copy.subarray(0, length)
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
