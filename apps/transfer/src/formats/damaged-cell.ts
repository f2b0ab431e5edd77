/**
 * Finds the end of a rejected CSV record whose quoting is damaged, such as `"a "b" c` and more lines up to `d"`.
 *
 * The first quote inside such a cell seems to close it, so its further lines would look like records. The rule:
 *
 * 1. A row is rejected alone, unless it leaves a quote open.
 * 2. It then extends to the quote that closes the cell, if that comes before the next quoted field. After `validRowsMax`
 *    consecutive lines that fit the header, an inch mark or a quotation at the end of a field ends the search instead.
 *
 * Every row that starts a search also ends the search of an earlier row, so many damaged rows take linear time.
 */

import { recordBytesMax, type Window } from './window.ts'

const quote = 0x22
const backslash = 0x5c
const carriageReturn = 0x0d
const validRowsMax = 10
/** A quote after one of these characters begins a quotation. */
const beforeQuotation = Buffer.from(' ([{=:')

export interface RowShape {
  readonly delimiter: number
  readonly newline: number
  /** Whether a row fits the header. */
  readonly fits: (record: readonly string[]) => boolean
}

/**
 * Takes the index at which the window's first record seems to end, and returns the index of its last line's end.
 * Returns undefined if the window needs more bytes.
 */
export function damagedRecordEnd(window: Window, lineEnd: number, shape: RowShape): number | undefined {
  const { bytes, start, end, final } = window
  const record = new Quotes(bytes, start, shape).readTo(lineEnd)
  if (!record.isOpen) return lineEnd
  let recordEnd = lineEnd
  for (let validRows = 0, from = lineEnd + 1; validRows < validRowsMax || record.isOpen; ) {
    const isDistant = validRows === validRowsMax
    if (isDistant) from = bytes.lastIndexOf(shape.newline, unescapedQuote(window, from) - 1) + 1
    const to = window.find(shape.newline, from)
    if (to === end && !final) return end - start > recordBytesMax ? recordEnd : undefined
    const line = new Quotes(bytes, from, shape).readTo(to)
    if (line.hasQuotedField || (line.startsCell && (line.isOpen || !record.isOpen))) break
    // An inch mark or the end of a quotation may close the cell too, but only if no later quote does.
    const isCertain = line.closingAt >= 0 && (record.hasEscapes || (line.isOpen && !isDigit(bytes[line.closingAt - 1])))
    if (isDistant) {
      if (line.closingAt >= 0 || line.isOpen || to === end) return isCertain ? to : recordEnd
      from = to + 1
      continue
    }
    if (line.closingAt >= 0) {
      recordEnd = to
      if (!record.readTo(to).isOpen && (isCertain || record.hasEscapes)) break
    }
    if (to === end) break
    const cells = bytes.toString('latin1', from, to).split(String.fromCharCode(shape.delimiter))
    if (shape.fits(cells)) validRows++
    else if (to - from > 1) validRows = 0
    from = to + 1
  }
  return recordEnd
}

/** The index of the next quote without a backslash before it, or the end of the window. */
function unescapedQuote(window: Window, from: number): number {
  let at = window.find(quote, from)
  while (at < window.end && window.bytes[at - 1] === backslash) at = window.find(quote, at + 1)
  return at
}

/** Pairs the quotes of a growing range of bytes, each of which it reads once. */
class Quotes {
  /** Whether a backslash precedes a quote. A writer that escapes quotes leaves no others inside a cell. */
  hasEscapes = false
  /** Whether a field begins with a quote. */
  startsCell = false
  /** Whether a field is quoted correctly. */
  hasQuotedField = false
  /** The index of the last quote that ends a field, or -1. */
  closingAt = -1
  readonly #bytes: Buffer
  readonly #shape: RowShape
  #position: number
  #isOdd = false
  #last = -1

  constructor(bytes: Buffer, start: number, shape: RowShape) {
    this.#bytes = bytes
    this.#position = start
    this.#shape = shape
  }

  /** Whether a quote other than an inch mark lacks its partner, or the last one begins a quotation. */
  get isOpen(): boolean {
    const last = this.#last
    return this.#isOdd || (last >= 0 && last !== this.closingAt && beforeQuotation.includes(this.#bytes[last - 1]))
  }

  readTo(end: number): this {
    const bytes = this.#bytes.subarray(0, end)
    for (let at = bytes.indexOf(quote, this.#position); at >= 0; at = bytes.indexOf(quote, at + 1)) {
      if (bytes[at - 1] === backslash) {
        this.hasEscapes = true
        continue
      }
      const endsField = this.#isBoundary(bytes[at + 1])
      if (!endsField && this.#isBoundary(bytes[at - 1])) {
        const closing = closingQuote(bytes, at)
        this.startsCell = true
        this.hasQuotedField ||= closing < end && this.#isBoundary(bytes[closing + 1])
      }
      const closesNothing = this.#isOdd ? !endsField : this.#last < 0 || this.#isBoundary(bytes[this.#last + 1])
      if (endsField) this.closingAt = at
      if (closesNothing && isDigit(bytes[at - 1])) continue
      this.#isOdd = !this.#isOdd
      this.#last = at
    }
    this.#position = end
    return this
  }

  #isBoundary(byte: number | undefined): boolean {
    const { delimiter, newline } = this.#shape
    return byte === undefined || byte === delimiter || byte === newline || byte === carriageReturn
  }
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39
}

/** The index of the quote that closes the one at `open`, or the end of the bytes. */
export function closingQuote(bytes: Buffer, open: number, hasEscapes = false): number {
  if (hasEscapes) {
    let at = open + 1
    while (at < bytes.length && (bytes[at] !== quote || bytes[at + 1] === quote))
      at += bytes[at] === quote || bytes[at] === backslash ? 2 : 1
    return Math.min(at, bytes.length)
  }
  let at = bytes.indexOf(quote, open + 1)
  while (at >= 0 && bytes[at + 1] === quote) at = bytes.indexOf(quote, at + 2)
  return at < 0 ? bytes.length : at
}
