/**
 * Finds the end of a rejected CSV record whose quoting is damaged, such as `"a \"b\" c` and more lines up to `d"`.
 *
 * The first quote inside such a cell seems to close it, so its further lines would look like records. They show by a
 * later quote that ends a field and closes none. The record extends to the last such quote before the next well-formed
 * quoted field, within the size limit of a record.
 */

import { recordBytesMax, type Window } from './window.ts'

const quote = 0x22
const space = 0x20
const backslash = 0x5c
const carriageReturn = 0x0d

export class DamagedCells {
  readonly #delimiter: number
  readonly #newline: number
  /** No record that ends before this file offset is extended. Caching it keeps many damaged records linear. */
  #searchedTo = 0

  constructor(delimiter: number, newline: number) {
    this.#delimiter = delimiter
    this.#newline = newline
  }

  /**
   * Takes the index at which the window's first record seems to end, and returns the index of its last line's end.
   * Returns undefined if the window needs more bytes.
   */
  endOf(window: Window, lineEnd: number): number | undefined {
    const { bytes, start, end, final } = window
    const base = window.offset - start
    if (base + lineEnd < this.#searchedTo || this.#isClosed(bytes.subarray(start, lineEnd))) return lineEnd
    const isFull = end - start > recordBytesMax
    let at = window.find(quote, lineEnd)
    for (; at < end; at = window.find(quote, at + 1)) {
      if (bytes[at - 1] === backslash) continue
      const opens = bytes[at - 1] === this.#delimiter || bytes[at - 1] === this.#newline
      const closing = opens && !this.#endsField(bytes[at + 1]) ? closingQuote(window, at) : at
      if (closing + 1 >= end && !final) break
      if (closing === end || !this.#endsField(bytes[closing + 1])) continue
      if (closing > at && at > lineEnd) {
        this.#searchedTo = base + at
        return lineEnd
      }
      if (closing > lineEnd) lineEnd = window.find(this.#newline, closing)
      at = closing
    }
    if (!final && (!isFull || lineEnd === end)) return undefined
    // A record near the end of a full window needs a search of its own.
    this.#searchedTo = base + (final ? end : start + recordBytesMax / 2)
    return lineEnd
  }

  /** Whether the quotes other than inch marks come in pairs, and the last one ends a field or a quotation. */
  #isClosed(record: Buffer): boolean {
    let isOpen = false
    let last = -1
    for (let at = record.indexOf(quote); at >= 0; at = record.indexOf(quote, at + 1)) {
      if (record[at - 1] === backslash) continue
      const closesNothing = isOpen ? !this.#endsField(record[at + 1]) : last < 0 || this.#endsField(record[last + 1])
      if (closesNothing && isDigit(record[at - 1])) continue
      isOpen = !isOpen
      last = at
    }
    const endsQuotation = record[last + 1] === space && record[last - 1] !== space
    return !isOpen && (last < 0 || endsQuotation || this.#endsField(record[last + 1]))
  }

  #endsField(byte: number | undefined): boolean {
    return byte === undefined || byte === this.#delimiter || byte === this.#newline || byte === carriageReturn
  }
}

function isDigit(byte: number): boolean {
  return byte >= 0x30 && byte <= 0x39
}

/** The index of the quote that closes the one at `open`, or the end of the window. */
export function closingQuote(window: Window, open: number): number {
  let at = window.find(quote, open + 1)
  while (window.bytes[at + 1] === quote) at = window.find(quote, at + 2)
  return at
}
