/**
 * A sliding window over the file being parsed. Blocks are appended at the end and records are consumed from the start.
 *
 * It holds at most one record (`recordBytesMax`) and one block. Offsets are absolute file offsets. Consumed bytes are
 * hashed, so that a resumed import can check that the file has not changed.
 */

import { createHash, type Hash } from 'node:crypto'
import { assert, MiB } from '@orbitkv/base'

/** Longer records are rejected. Otherwise an unclosed quote would pull the rest of the file into memory. */
export const recordBytesMax = 32 * MiB

export const lineFeed = 0x0a

export class Window {
  /** The unconsumed bytes are `bytes[start, end)`. */
  bytes: Buffer = Buffer.allocUnsafe(0)
  start = 0
  end = 0
  /** True once the last block of the file has been added. */
  final = false
  #offset: number
  readonly #hash: Hash
  #hashedTo: number

  /** `offset` is the file offset of the first block, and `hash` covers the bytes before it. */
  constructor(offset = 0, hash: Hash = createHash('sha256')) {
    this.#offset = offset
    this.#hash = hash
    this.#hashedTo = offset
  }

  /** The file offset of `start`. */
  get offset(): number {
    return this.#offset
  }

  add(...blocks: Uint8Array[]): void {
    assert(!this.final, 'no block follows the last one')
    this.#hashTo(this.#offset)
    this.bytes = Buffer.concat([this.bytes.subarray(this.start), ...blocks])
    this.start = 0
    this.end = this.bytes.length
  }

  /** The index of the next occurrence of `byte`, or `end`. */
  find(byte: number, from: number): number {
    const found = this.bytes.indexOf(byte, from)
    return found < 0 ? this.end : found
  }

  /** Moves the start to `to`, an index in `bytes`. */
  consume(to: number): void {
    assert(to >= this.start && to <= this.end, 'only bytes that were read are consumed')
    this.#offset += to - this.start
    this.start = to
  }

  /**
   * Returns the SHA-256 of the file up to `offset`. Those bytes must have been consumed, and hashing only moves
   * forward: `offset` cannot be less than it was at the last `add` or `digest`.
   */
  digest(offset: number): string {
    this.#hashTo(offset)
    return this.#hash.copy().digest('hex')
  }

  #hashTo(offset: number): void {
    assert(offset >= this.#hashedTo && offset <= this.#offset, 'hashed bytes are consumed and not yet hashed')
    const indexOf = (position: number) => this.start - (this.#offset - position)
    this.#hash.update(this.bytes.subarray(indexOf(this.#hashedTo), indexOf(offset)))
    this.#hashedTo = offset
  }
}

/** A parsed record, or the reason why a record was rejected. */
export type Parsed<Record> = { readonly record: Record; readonly line: number; readonly raw: Uint8Array } | Problem

export interface Problem {
  readonly problem: string
  /** Replaces the usual advice to skip the record. */
  readonly advice?: string
  /** The next record cannot be found, so skipping is impossible. */
  readonly isFatal?: boolean
  readonly line: number
  /** The one-based column of the problem, in characters. */
  readonly column: number
  /** The bytes of the rejected record; valid until the next block is added. */
  readonly raw: Uint8Array
}

export const notUtf8 = {
  problem: 'is not UTF-8',
  advice: "name the file's encoding, such as --encoding windows-1252, or convert it to UTF-8",
}

export function isProblem<Record>(parsed: Parsed<Record>): parsed is Problem {
  return 'problem' in parsed
}

/** Consumes records from a window. */
export interface Parser<Record> {
  /** The line that the next record begins on. */
  readonly line: number
  /** The first line whose quotes may have been misread. */
  readonly doubtfulLine?: number | undefined
  /** The first line that may be the rest of an earlier cell. */
  readonly strayLine?: number | undefined
  /** The first line in which a backslash may have been meant to escape a quote. */
  readonly escapeLine?: number | undefined
  /** The next record or problem. Undefined if the window needs more bytes, or is final and empty. */
  next(window: Window): Parsed<Record> | undefined
}

export function skipByteOrderMark(window: Window): void {
  const [first, second, third] = window.bytes.subarray(window.start, window.end)
  if (first === 0xef && second === 0xbb && third === 0xbf) window.consume(window.start + 3)
}

export function countBytes(bytes: Uint8Array, wanted: number): number {
  let count = 0
  for (let i = 0; i < bytes.length; i++) if (bytes[i] === wanted) count++
  return count
}
