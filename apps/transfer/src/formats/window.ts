/** The unread part of a file: at most one record and one block. Parsers consume their records from its start. */

import { KiB, MiB } from '@orbitkv/base'
import type { Blocks } from '../source.ts'

/** Longer records are rejected. Otherwise an unclosed quote would pull the rest of the file into memory. */
export const recordBytesMax = 32 * MiB
/** A file's layout is found from this many bytes at its start. */
export const sampleBytes = 64 * KiB

export const lineFeed = 0x0a

export class Window {
  /** The unconsumed bytes are `bytes[start, end)`. A consumed record stays valid, since each read makes a new buffer. */
  bytes: Buffer = Buffer.alloc(0)
  start = 0
  end = 0
  /** The file offset of `start`. */
  offset = 0
  /** True once the last block of the file has been added. */
  final = false
  /** The end of the first line, and its last byte. */
  lineEnd = '\n'
  newline: number = lineFeed
  readonly #blocks: AsyncIterator<Uint8Array>

  private constructor(blocks: Blocks) {
    this.#blocks = blocks[Symbol.asyncIterator]()
  }

  /** Reads a sample, and skips a byte order mark. */
  static async open(blocks: Blocks): Promise<Window> {
    const window = new Window(blocks)
    while (window.end < sampleBytes && !window.final) await window.more()
    if (window.bytes.toString('utf8', 0, 3) === '\ufeff') window.consume(3)
    window.lineEnd = /\r{0,2}\n|\r/.exec(window.sample.toString('latin1'))?.[0] ?? '\n'
    if (window.lineEnd === '\r') window.newline = 0x0d
    return window
  }

  get sample(): Buffer {
    return this.bytes.subarray(this.start, this.start + sampleBytes)
  }

  /** Reads on. For a long record it doubles the bytes, so that the record is copied and scanned only a few times. */
  async more(): Promise<void> {
    const parts: Uint8Array[] = [this.bytes.subarray(this.start)]
    const pending = parts[0].length
    let wanted = pending < sampleBytes ? 1 : Math.min(pending, recordBytesMax + 1 - pending)
    do {
      const { done = false, value } = await this.#blocks.next()
      this.final = done
      if (!done) parts.push(value)
      wanted -= value?.length ?? 0
    } while (wanted > 0 && !this.final)
    this.bytes = Buffer.concat(parts)
    this.start = 0
    this.end = this.bytes.length
  }

  /** Moves the start to `to`, an index in `bytes`. */
  consume(to: number): void {
    this.offset += to - this.start
    this.start = to
  }

  async close(): Promise<void> {
    await this.#blocks.return?.()
  }
}

/** A parsed record, or the reason why a record was rejected. */
export type Parsed<Record> = { readonly record: Record; readonly line: number; readonly raw: Uint8Array } | Problem

export interface Problem {
  readonly problem: string
  /** Replaces the usual advice to skip the record. */
  readonly advice?: string
  /** Skipping is impossible, because the next record cannot be found, or because the whole file may be misread. */
  readonly isFatal?: boolean
  /** The record clashes with another, or with the keyspace's types, which suggests that the whole file needs another flag. */
  readonly isClash?: boolean
  readonly line: number
  /** The one-based column of the problem, in characters. */
  readonly column: number
  readonly raw: Uint8Array
}

export function fatal(line: number, problem: string, advice: string): Problem {
  return { problem, advice, isFatal: true, line, column: 1, raw: new Uint8Array(0) }
}

export const notUtf8 = {
  problem: 'is not UTF-8',
  advice: "name the file's encoding, such as --encoding windows-1252, or convert it to UTF-8",
}

export function isProblem<Record>(parsed: Parsed<Record>): parsed is Problem {
  return 'problem' in parsed
}

export interface Parser<Record> {
  /** The next record or problem. Undefined if the window needs more bytes, or is final and empty. */
  next(window: Window): Parsed<Record> | undefined
}

export function countBytes(bytes: Uint8Array, wanted: number): number {
  let count = 0
  for (let i = 0; i < bytes.length; i++) if (bytes[i] === wanted) count++
  return count
}
