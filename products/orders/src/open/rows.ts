/**
 * The allocator for a shard's open orders. Each order is a row: eight words of index links followed by the order
 * record. A row is identified by the index of its first word, and 0 means no row.
 *
 * All rows are in one buffer on huge pages. Physical memory is allocated only as pages are used, and a large buffer grows
 * in place.
 */

import { GiB, KiB, MiB } from '@orbitkv/base'
import { grown, takePages } from '@orbitkv/bytes'
import { recordsErrors, SplitTable } from '@orbitkv/records'
import { lengthOf, recordBytesMax } from '../format/record.ts'
import { copyWords } from '../format/schema.ts'
import { prefetch } from './prefetch.ts'
import { Slabs } from './slabs.ts'

/** The word offsets of a row's links into the indexes. */
export const link = {
  levelPrevious: 0,
  levelNext: 1,
  level: 2,
  userPrevious: 3,
  userNext: 4,
  account: 5,
  clientHash: 6,
  /** The row's position in the expiry heap, or 0 if the order never expires. */
  expiry: 7,
} as const

const linkBytes = 32
const lineWords = 16
const pageWords = (2 * MiB) / 4
const sizeStepBytes = 16
const bufferBytes = [16 * KiB, 256 * KiB, 2 * MiB, 64 * MiB, 256 * MiB, GiB, 2 * GiB, 4 * GiB - MiB]

/** The offset of a row's record in `view`. */
export const recordOf = (row: number): number => row * 4 + linkBytes
const sizeClassOf = (recordBytes: number): number => Math.ceil((linkBytes + recordBytes) / sizeStepBytes)

/** Prefetches three cache lines, which cover a typical row. */
export function prefetchRow(words: Int32Array, row: number): void {
  prefetch.add(words, row)
  prefetch.add(words, row + lineWords)
  prefetch.add(words, row + 2 * lineWords)
}

/** A traversal of a linked list of rows. It starts at `row` and follows `link` for up to `steps` rows. */
export interface Walk {
  row: number
  readonly link: number
  readonly steps: number
}

/** Prefetches the rows of several linked lists. It advances them in lockstep, so that their cache misses overlap. */
export function prefetchWalks(words: Int32Array, walks: readonly Walk[]): void {
  for (let step = 0, goesOn = true; goesOn; step++) {
    goesOn = false
    for (const walk of walks) {
      if (walk.row === 0 || step >= walk.steps) continue
      if (step > 0) walk.row = words[walk.row + walk.link]!
      prefetchRow(words, walk.row)
      goesOn = true
    }
    prefetch.load()
  }
}

export class Rows {
  /** Two views of the row buffer. `add` replaces both when it grows the buffer. */
  words: Int32Array = new Int32Array(bufferBytes[0]! / 4)
  view: DataView = new DataView(this.words.buffer)
  /** Memory for the hash tables and filters of the shard's instruments. */
  readonly slabs = new Slabs()
  #count = 0
  #endWord = 16
  #prefaultAtWord = pageWords / 2
  /** For each size class, a list of free rows that is linked through their first words. */
  readonly #free = new Int32Array(sizeClassOf(recordBytesMax) + 1)

  newTable(): SplitTable {
    return new SplitTable(this.slabs)
  }

  /** Copies a record into a new row. Throws `records.table_full`. */
  add(source: DataView, at: number): number {
    const sizeClass = sizeClassOf(lengthOf(source, at))
    let row = this.#free[sizeClass]!
    if (row !== 0) this.#free[sizeClass] = this.words[row]!
    else {
      row = this.#endWord
      const endWord = row + (sizeClass * sizeStepBytes) / 4
      if (endWord > this.words.length) this.#grow()
      this.#endWord = endWord
      if (endWord > this.#prefaultAtWord) this.#prefault()
    }
    this.#count++
    this.overwrite(row, source, at)
    return row
  }

  /** Replaces a row's record with one of the same length. */
  overwrite(row: number, source: DataView, at: number): void {
    copyWords(source, at, at + lengthOf(source, at), this.view, recordOf(row))
  }

  free(row: number): void {
    const sizeClass = sizeClassOf(lengthOf(this.view, recordOf(row)))
    this.words[row] = this.#free[sizeClass]!
    this.#free[sizeClass] = row
    this.#count--
  }

  /** Prefaults the next huge page on another thread. Zeroing it here would stop trading for milliseconds. */
  #prefault(): void {
    const { buffer, byteLength } = this.view
    const start = 4 * (this.#prefaultAtWord + pageWords / 2)
    takePages(new Uint8Array(buffer, 0, byteLength), start, Math.min(8 * pageWords, byteLength - start))
    this.#prefaultAtWord += pageWords
  }

  #grow(): void {
    const bytes = bufferBytes.find((one) => one > this.view.byteLength)
    if (bytes === undefined) throw recordsErrors.table_full({ table: 'orders', max: this.#count })
    this.words = grown(this.words, bytes / 4)
    this.view = new DataView(this.words.buffer, 0, bytes)
  }
}
