/**
 * Finds the end of a rejected CSV record whose quoting is damaged, such as `"a \"b\" c` and more lines up to `d"`.
 *
 * The first quote inside such a cell seems to close it, so its further lines would look like records. They show by a
 * later quote that ends a field and closes none. The record extends to the last such quote before the next well-formed
 * quoted field, within the size limit of a record. Once the record's quotes pair up, it also ends before another damaged cell.
 * If its last quote can only have closed the cell, it ends before a row with an inch mark or a quotation too.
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
    if (base + lineEnd < this.#searchedTo) return lineEnd
    const pairing = new Pairing(bytes, start, this.#endsField)
    if (pairing.isClosedAt(lineEnd)) return lineEnd
    const isFull = end - start > recordBytesMax
    let hasEnded = false
    for (let at = window.find(quote, lineEnd); at < end; at = window.find(quote, at + 1)) {
      if (bytes[at - 1] === backslash) continue
      const opens =
        (bytes[at - 1] === this.#delimiter || bytes[at - 1] === this.#newline) && !this.#endsField(bytes[at + 1])
      const closing = opens ? closingQuote(window, at) : at
      if (closing + 1 >= end && !final) break
      const closesField = closing < end && this.#endsField(bytes[closing + 1])
      if (opens && at > lineEnd && (closesField || pairing.isClosedAt(lineEnd))) {
        this.#searchedTo = base + at
        return lineEnd
      }
      if (!closesField) continue
      if (closing > lineEnd) {
        const isStray = !new Pairing(bytes, lineEnd, this.#endsField).isClosedAt(closing + 1)
        if (hasEnded && !isStray) return lineEnd
        lineEnd = window.find(this.#newline, closing)
        hasEnded = pairing.isClosedAt(lineEnd) && (pairing.hasEscapes || (isStray && !isDigit(bytes[closing - 1])))
      }
      at = closing
    }
    if (!final && (!isFull || lineEnd === end)) return undefined
    // A record near the end of a full window needs a search of its own.
    this.#searchedTo = base + (final ? end : start + recordBytesMax / 2)
    return lineEnd
  }

  readonly #endsField = (byte: number | undefined): boolean =>
    byte === undefined || byte === this.#delimiter || byte === this.#newline || byte === carriageReturn
}

/** Pairs the quotes of a growing range of bytes, each of which it reads once. */
class Pairing {
  /** Whether a backslash precedes a quote. A writer that escapes quotes leaves no others inside a cell. */
  hasEscapes = false
  readonly #bytes: Buffer
  readonly #endsField: (byte: number | undefined) => boolean
  #readTo: number
  #isOpen = false
  #last = -1

  constructor(bytes: Buffer, start: number, endsField: (byte: number | undefined) => boolean) {
    this.#bytes = bytes
    this.#readTo = start
    this.#endsField = endsField
  }

  /** Whether the quotes before `end`, other than inch marks, come in pairs, and the last one ends a field or a quotation. */
  isClosedAt(end: number): boolean {
    const bytes = this.#bytes.subarray(0, end)
    for (let at = bytes.indexOf(quote, this.#readTo); at >= 0; at = bytes.indexOf(quote, at + 1)) {
      if (bytes[at - 1] === backslash) {
        this.hasEscapes = true
        continue
      }
      const closesNothing = this.#isOpen
        ? !this.#endsField(bytes[at + 1])
        : this.#last < 0 || this.#endsField(bytes[this.#last + 1])
      if (closesNothing && isDigit(bytes[at - 1])) continue
      this.#isOpen = !this.#isOpen
      this.#last = at
    }
    this.#readTo = end
    const last = this.#last
    const endsQuotation = bytes[last + 1] === space && bytes[last - 1] !== space
    return !this.#isOpen && (last < 0 || endsQuotation || this.#endsField(bytes[last + 1]))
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
