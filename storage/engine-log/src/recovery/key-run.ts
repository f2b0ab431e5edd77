/**
 * A run of keys with the locations of their records, which can be sorted. The keys are copied, so that neither the sort
 * nor its caller goes back to the log, where each key is on another page. Only new-keys.ts uses it.
 *
 * An entry is these words: segment | offset8 | bytes in the key | keyspace | the key, padded with zeros.
 *
 * The sort is stable, and takes one word of the keys at a time. It ignores what follows the first `levelsMax` words
 * after the common prefix, and trailing zeros, so a caller may rely on it only for speed.
 */

import { freeBuffer, largeBuffer } from '@orbitkv/bytes'
import { noteProgress } from '@orbitkv/runtime'

export const entryWord = { segment: 0, offset8: 1, keyBytes: 2, keyspace: 3, key: 4 } as const

const entryWordsMax = entryWord.key + 2 ** 14
const levelsMax = 32
/** Fewer entries than this are sorted by insertion. */
const radixEntriesMin = 48

export class KeyRun {
  readonly words: Int32Array<ArrayBuffer>
  readonly bytes: Uint8Array
  count = 0
  #end = 0
  /** The first word in which the entries may differ, apart from their locations and lengths. */
  #shared = 0
  /** While sorting: pairs of an entry's start and the word that is being sorted by, and room for a copy. */
  readonly #pairs: Int32Array<ArrayBuffer>
  readonly #spare: Int32Array<ArrayBuffer>
  readonly #offsets = new Int32Array(256)

  /** Memory is taken as the run fills. */
  constructor({ bytesMax, keysMax }: { readonly bytesMax: number; readonly keysMax: number }) {
    const words = Math.ceil(bytesMax / 4)
    const pairBytes = 8 * Math.min(keysMax, 1 + (words >>> 3))
    this.words = new Int32Array(largeBuffer(4 * (words + entryWordsMax)))
    this.bytes = new Uint8Array(this.words.buffer)
    this.#pairs = new Int32Array(largeBuffer(pairBytes))
    this.#spare = new Int32Array(largeBuffer(pairBytes))
  }

  get isFull(): boolean {
    return 2 * this.count === this.#pairs.length || this.#end + entryWordsMax > this.words.length
  }

  /** Copies the key at the bytes [start, end) of `source`. It must start at a word, as the key of a record does. */
  add(keyspace: number, source: Uint32Array, start: number, end: number, segment: number, offset8: number): void {
    const { words } = this
    const entry = this.#end
    words[entry + entryWord.segment] = segment
    words[entry + entryWord.offset8] = offset8
    words[entry + entryWord.keyBytes] = end - start
    words[entry + entryWord.keyspace] = keyspace
    let at = entry + entryWord.key
    for (let from = start >>> 2; from < end >>> 2; from++) words[at++] = source[from]
    if ((end & 3) !== 0) words[at++] = source[end >>> 2] & ((1 << (8 * (end & 3))) - 1)
    const most = entry === 0 ? at : Math.min(this.#shared, at - entry)
    let shared: number = entryWord.keyspace
    while (shared < most && words[entry + shared] === words[shared]) shared++
    this.#shared = shared
    this.#pairs[2 * this.count++] = entry
    this.#end = at
  }

  /** The index in `words` at which an entry starts. */
  startOf(index: number): number {
    return this.#pairs[2 * index]
  }

  sort(): void {
    this.#sort(0, 2 * this.count, this.#shared)
  }

  clear(): void {
    this.count = this.#end = 0
  }

  /** Frees the memory at once, since the garbage collector may take minutes. */
  free(): void {
    for (const array of [this.words, this.#pairs, this.#spare]) freeBuffer(array)
  }

  /** Sorts `#pairs[from, to)`, whose entries agree in the words before `level`. */
  #sort(from: number, to: number, level: number): void {
    const pairs = this.#pairs
    const differing = this.#loadWords(from, to, level)
    if (differing === undefined) return
    if (to - from < 2 * radixEntriesMin) sortByInsertion(pairs, from, to)
    else this.#sortByBytes(from, to, differing)
    if (level + 1 === this.#shared + levelsMax) return
    for (let start = from, end = from; start < to; start = end) {
      for (end += 2; end < to && pairs[end + 1] === pairs[start + 1]; ) end += 2
      if (end > start + 2) this.#sort(start, end, level + 1)
    }
  }

  /** Loads each entry's word, with its first byte on top. Returns the bits that differ, or undefined if all keys have ended. */
  #loadWords(from: number, to: number, level: number): number | undefined {
    const { words } = this
    const pairs = this.#pairs
    const offset = 4 * (level - entryWord.key)
    let hasWords = false
    let inSome = 0
    let inAll = -1
    for (let at = from; at < to; at += 2) {
      const entry = pairs[at]
      let word = 0
      if (offset < words[entry + entryWord.keyBytes]) {
        const stored = words[entry + level]
        word = (stored << 24) | ((stored & 0xff00) << 8) | ((stored >>> 8) & 0xff00) | (stored >>> 24)
        hasWords = true
      }
      pairs[at + 1] = word
      inSome |= word
      inAll &= word
    }
    return hasWords ? inSome ^ inAll : undefined
  }

  /** A radix sort that skips the bytes in which no words differ. */
  #sortByBytes(from: number, to: number, differing: number): void {
    let [source, target] = [this.#pairs, this.#spare]
    for (let shift = 0; shift < 32; shift += 8) {
      if (((differing >>> shift) & 0xff) === 0) continue
      this.#scatter(source, target, from, to, shift)
      const sorted = target
      target = source
      source = sorted
      noteProgress((to - from) >>> 6)
    }
    if (source !== this.#pairs) this.#pairs.set(source.subarray(from, to), from)
  }

  #scatter(source: Int32Array, target: Int32Array, from: number, to: number, shift: number): void {
    const offsets = this.#offsets.fill(0)
    for (let at = from; at < to; at += 2) offsets[(source[at + 1] >>> shift) & 0xff] += 2
    for (let byte = 0, next = from; byte < 256; byte++) {
      const length = offsets[byte]
      offsets[byte] = next
      next += length
    }
    for (let at = from; at < to; at += 2) {
      const word = source[at + 1]
      const place = offsets[(word >>> shift) & 0xff]
      offsets[(word >>> shift) & 0xff] = place + 2
      target[place] = source[at]
      target[place + 1] = word
    }
  }
}

function sortByInsertion(pairs: Int32Array, from: number, to: number): void {
  for (let next = from + 2; next < to; next += 2) {
    const entry = pairs[next]
    const word = pairs[next + 1]
    let at = next
    for (; at > from && pairs[at - 1] >>> 0 > word >>> 0; at -= 2) {
      pairs[at] = pairs[at - 2]
      pairs[at + 1] = pairs[at - 1]
    }
    pairs[at] = entry
    pairs[at + 1] = word
  }
}
