/**
 * Parses commands from a byte stream: RESP arrays of bulk strings, and inline commands. Spec:
 * https://redis.io/docs/latest/develop/reference/protocol-spec/
 *
 * There is one parser per connection. Commands are parsed in place, with no copying or allocation. A frame may be split at
 * any byte. Only an incomplete frame is buffered, along with the parser state, so that parsing resumes where it stopped.
 *
 * Invariants:
 * - The bytes passed to `begin` do not change until `finish`.
 * - Buffered data never exceeds the limits.
 * - After a protocol error the connection is unusable, because the start of the next frame is unknown.
 */

import { assert } from '@orbitkv/base'
import { Arguments } from './arguments.ts'
import type { BufferPool } from './buffers.ts'
import { splitWords } from './inline.ts'
import { findSpans, readFrame } from './key-spans.ts'

export interface ParserLimits {
  /** The maximum size of one argument. */
  readonly bulkBytesMax: number
  /** The maximum number of arguments in one command. */
  readonly argumentsMax: number
  /** The maximum size of an inline command or a length line. */
  readonly lineBytesMax: number
  /** The maximum total size of one command. */
  readonly frameBytesMax: number
  /** Whether these are the limits for unauthenticated connections. Error messages then say so. */
  readonly isForStrangers?: boolean
}

export type ParseResult =
  /** `arguments` holds a command. */
  | 'command'
  /** No complete command remains. */
  | 'more'
  /** `error` says what is wrong with the stream. */
  | 'error'

const star = 0x2a
const dollar = 0x24
const carriageReturn = 0x0d
const lineFeed = 0x0a

/** Special results of `#readLength`, distinct from any valid length. */
const incompleteLine = -2
const notANumber = -3

export class RequestParser {
  /** The command that `next` found; valid until the next call of `next` or `finish`. */
  arguments: Arguments
  /** The error message, in Redis's wording, without the `ERR` prefix. */
  error = ''

  limits: ParserLimits
  readonly #pool: BufferPool
  readonly #shared: Arguments
  #bytes: Uint8Array = new Uint8Array(0)
  #position = 0
  #end = 0
  /** The start offset of the current frame. */
  #frameStart = 0
  /** The number of arguments of the current frame still to be read; 0 between frames. */
  #missing = 0
  /** The length of the next argument, or -1 if its length line has not been read. */
  #bulkBytes = -1
  /** The offset after the last line read. */
  #lineEnd = 0
  /** The number of commands that `lookAhead` has returned and `next` has not, and the offset after them. */
  #aheadCount = 0
  #aheadEnd = 0
  /**
   * A buffer that the parser owns, with a copy of the unparsed input. After `finish`, that input is
   * `held[frameStart, end)`.
   */
  #held: Uint8Array | undefined

  /** `shared` holds the arguments of commands that arrive complete. All connections of a server use the same object. */
  constructor(limits: ParserLimits, pool: BufferPool, shared: Arguments) {
    this.limits = limits
    this.#pool = pool
    this.#shared = shared
    this.arguments = shared
  }

  /** Bytes buffered for frames that are incomplete or not yet consumed. */
  get heldBytes(): number {
    return this.#held === undefined ? 0 : this.#end - this.#frameStart
  }

  /** Supplies the next bytes of the stream. With an empty range, parsing resumes from the buffered input. */
  begin(bytes: Uint8Array, start: number, end: number): void {
    if (this.#held !== undefined) {
      this.#hold(bytes, start, end)
      return
    }
    this.#bytes = bytes
    this.#position = start
    this.#frameStart = start
    this.#end = end
  }

  /**
   * Finds the offsets of argument `index` (1 for the key) in the upcoming commands without consuming them, so that the
   * caller can prefetch. Returns the number of offset pairs written to `spans`.
   */
  peek(index: number, spans: Uint32Array): number {
    return this.#missing > 0 ? 0 : findSpans(this.#bytes, this.#position, this.#end, index, spans)
  }

  /**
   * Fills `args` with the next command that neither this nor `next` has returned, without consuming it. Returns false if
   * there is none, or if `countMax` commands are already ahead.
   */
  lookAhead(args: Arguments, countMax: number): boolean {
    if (this.#missing > 0 || this.#aheadCount >= countMax) return false
    const end = readFrame(this.#bytes, this.#aheadCount > 0 ? this.#aheadEnd : this.#position, this.#end, args)
    if (end < 0) return false
    this.#aheadEnd = end
    this.#aheadCount++
    return true
  }

  restartLookAhead(): void {
    this.#aheadCount = 0
  }

  /** The bytes that are being parsed. */
  get bytes(): Uint8Array {
    return this.#bytes
  }

  /** Finds the next command. */
  next(): ParseResult {
    if (this.#missing === 0) {
      const header = this.#readHeader()
      if (header !== undefined) return header
    }
    return this.#readArguments()
  }

  /** Buffers the unparsed input. Call it when `next` returns `more`, or to stop reading commands for now. */
  finish(): void {
    if (this.#missing === 0) this.#frameStart = this.#position
    if (this.#frameStart === this.#end) {
      this.release()
      return
    }
    const shift = this.#frameStart
    // Moving a long backlog to the front after every run would take quadratic time.
    if (this.#held !== undefined && this.#missing === 0 && shift < this.#end / 2) return
    if (this.#missing > 0) this.#keepArguments(shift)
    if (this.#held === undefined) {
      this.#held = this.#pool.take(this.#end - shift)
      this.#held.set(this.#bytes.subarray(shift, this.#end))
    } else if (shift > 0) {
      this.#held.copyWithin(0, shift, this.#end)
    }
    this.#bytes = this.#held
    this.#position -= shift
    this.#end -= shift
    this.#aheadEnd -= shift
    this.#frameStart = 0
  }

  /** Releases all buffered input. Called when the connection closes or the input is fully consumed. */
  release(): void {
    if (this.#held !== undefined) this.#pool.give(this.#held)
    this.#held = undefined
    this.#position = 0
    this.#end = 0
    this.#frameStart = 0
    this.#aheadCount = 0
    this.#missing = 0
    this.#bulkBytes = -1
    this.arguments = this.#shared
  }

  /**
   * Reads an array header (`*<count>`) or an inline command. Returns undefined if the caller must now read the
   * arguments.
   */
  #readHeader(): ParseResult | undefined {
    for (;;) {
      this.#frameStart = this.#position
      if (this.#position >= this.#end) return 'more'
      if (this.#bytes[this.#position] !== star) {
        const result = this.#readInline()
        if (result !== undefined) return result
        continue
      }
      const count = this.#readLength(this.#position + 1)
      if (count === incompleteLine) return this.#incomplete('too big mbulk count string')
      if (count === notANumber || count > this.limits.argumentsMax) {
        return this.#fail(this.#frameTooLarge('multibulk length', count !== notANumber))
      }
      this.#position = this.#lineEnd
      // An empty array is skipped without a reply.
      if (count <= 0) continue
      this.#missing = count
      this.#bulkBytes = -1
      this.arguments = this.#shared
      this.arguments.count = 0
      return undefined
    }
  }

  #readArguments(): ParseResult {
    const args = this.arguments
    const bytes = this.#bytes
    const end = this.#end
    while (this.#missing > 0) {
      if (this.#bulkBytes < 0) {
        const problem = this.#readBulkLength()
        if (problem !== undefined) return problem
      }
      const start = this.#position
      const valueEnd = start + this.#bulkBytes
      // The two extra bytes are the line ending. As in Redis, their values are not checked.
      if (valueEnd + 2 > end) return 'more'
      args.add(start, valueEnd)
      this.#position = valueEnd + 2
      this.#bulkBytes = -1
      this.#missing--
    }
    args.bytes = bytes
    if (this.#aheadCount > 0) this.#aheadCount--
    return 'command'
  }

  #readBulkLength(): ParseResult | undefined {
    if (this.#position >= this.#end) return 'more'
    const length = this.#readLength(this.#position + 1)
    if (length === incompleteLine) return this.#incomplete('too big bulk count string')
    const first = this.#bytes[this.#position]
    if (first !== dollar) return this.#fail(`expected '$', got '${printable(first)}'`)
    if (length < 0 || length > this.limits.bulkBytesMax)
      return this.#fail(this.#frameTooLarge('bulk length', length >= 0))
    if (this.#lineEnd - this.#frameStart + length > this.limits.frameBytesMax) return this.#fail(this.#lineTooLong())
    this.#position = this.#lineEnd
    this.#bulkBytes = length
    return undefined
  }

  /**
   * Reads a length line at `start` and sets `#lineEnd`. Returns the length, -1 for any negative one, `incompleteLine` or
   * `notANumber`.
   */
  #readLength(start: number): number {
    const bytes = this.#bytes
    const end = this.#end
    let position = start
    let value = 0
    // Nine digits cannot overflow, and no limit needs more.
    const digitsEnd = Math.min(end, start + 9)
    while (position < digitsEnd) {
      const digit = bytes[position] - 0x30
      if (digit < 0 || digit > 9) break
      value = value * 10 + digit
      position++
    }
    const hasDigits = position > start
    const hasLeadingZero = position > start + 1 && bytes[start] === 0x30
    if (hasDigits && !hasLeadingZero && position + 1 < end && bytes[position] === carriageReturn) {
      this.#lineEnd = position + 2
      return value
    }
    return this.#readOddLength(start)
  }

  /** The slow path, for a length that is incomplete, negative, malformed or long. */
  #readOddLength(start: number): number {
    const bytes = this.#bytes
    let lineEnd = start
    while (lineEnd < this.#end && bytes[lineEnd] !== carriageReturn) lineEnd++
    if (lineEnd + 1 >= this.#end) return incompleteLine
    this.#lineEnd = lineEnd + 2
    const text = String.fromCharCode(...bytes.subarray(start, Math.min(lineEnd, start + 24)))
    if (/^-[1-9]\d{0,17}$/.test(text)) return -1
    return /^[1-9]\d{0,17}$/.test(text) ? Number(text) : notANumber
  }

  /** Reads an inline command. Returns undefined if the line is empty and must be skipped. */
  #readInline(): ParseResult | undefined {
    const bytes = this.#bytes
    const lineFeedAt = bytes.indexOf(lineFeed, this.#position)
    if (lineFeedAt < 0 || lineFeedAt >= this.#end) return this.#incomplete('too big inline request')
    if (lineFeedAt - this.#position > this.limits.lineBytesMax) return this.#fail('too big inline request')
    const hasReturn = lineFeedAt > this.#position && bytes[lineFeedAt - 1] === carriageReturn
    const words = splitWords(bytes, this.#position, hasReturn ? lineFeedAt - 1 : lineFeedAt)
    if (words === undefined) return this.#fail('unbalanced quotes in request')
    this.#position = lineFeedAt + 1
    this.#frameStart = this.#position
    if (words.length === 0) return undefined
    this.arguments = new Arguments()
    this.arguments.bytes = new Uint8Array(words.reduce((sum, word) => sum + word.length, 0))
    let offset = 0
    for (const word of words) {
      this.arguments.bytes.set(word, offset)
      this.arguments.add(offset, offset + word.length)
      offset += word.length
    }
    return 'command'
  }

  /** Waits for the rest of a line, or fails if the line is already too long. */
  #incomplete(problem: string): ParseResult {
    return this.#end - this.#position > this.limits.lineBytesMax ? this.#fail(problem) : 'more'
  }

  #frameTooLarge(what: string, isNumber: boolean): string {
    return `${isNumber && this.limits.isForStrangers === true ? 'unauthenticated' : 'invalid'} ${what}`
  }

  #fail(problem: string): ParseResult {
    this.error = `Protocol error: ${problem}`
    return 'error'
  }

  #lineTooLong(): string {
    return `a command of more than ${this.limits.frameBytesMax} bytes`
  }

  /**
   * Moves the argument offsets of an incomplete frame out of the shared `Arguments` object. It subtracts `shift` from
   * them, because the frame is about to move to the start of the parser's own buffer.
   */
  #keepArguments(shift: number): void {
    const own = this.arguments === this.#shared ? new Arguments() : this.arguments
    own.takeFrom(this.arguments, -shift)
    this.arguments = own
  }

  /** Appends bytes to the buffered input. */
  #hold(bytes: Uint8Array, start: number, end: number): void {
    let held = this.#held as Uint8Array
    const needed = this.#end + end - start
    if (needed > held.length) {
      // Double the buffer, but not beyond the announced end of the argument. Announcing a length allocates nothing.
      const announcedEnd = this.#position + this.#bulkBytes + 2
      const doubled = held.length * 2
      const larger = this.#pool.take(
        Math.max(needed, announcedEnd >= needed ? Math.min(doubled, announcedEnd) : doubled),
      )
      larger.set(held.subarray(0, this.#end))
      this.#pool.give(held)
      held = larger
      this.#held = held
    }
    assert(held.length >= needed, 'held bytes fit their buffer')
    held.set(bytes.subarray(start, end), this.#end)
    this.#end = needed
    this.#bytes = held
  }
}

function printable(byte: number): string {
  return byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '?'
}
