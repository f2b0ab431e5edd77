/**
 * Interprets key heads (the 8 bytes of a key after its node's prefix) as digits in an alphabet, so that a linear model
 * can fit them. Hexadecimal or decimal text is not linear in its raw bytes, because the alphabet has gaps, but it is
 * linear in the number that it spells.
 *
 * An alphabet is the ordered set of bytes that occur in a node's heads, and a byte's digit is its rank in that set. The
 * nodes of an index share a few alphabets.
 */

import { assert } from '@orbitkv/base'

const alphabetsMax = 12
/** Maximum size of an alphabet. An eight-digit number in this base is still exact in a double. */
const lettersMax = 64
const flipTop = 0x80000000 | 0
const setWords = 256 / 32

export class Alphabets {
  /** Maps bytes to digits, 256 entries per alphabet. */
  readonly digits = new Uint8Array(alphabetsMax << 8)
  readonly letters = new Int32Array(alphabetsMax)
  /** Per alphabet, its size to the fourth power: the factor by which the upper four digits of a number are scaled. */
  readonly halves = new Float64Array(alphabetsMax)
  #count = 0
  /** Per alphabet, a bitmap of its bytes. */
  readonly #sets: Int32Array[] = []
  readonly #used = new Int32Array(setWords)

  /** Reads the 8 key bytes in (high, low) as digits of `alphabet`, and returns the number that they spell. */
  valueOf(alphabet: number, high: number, low: number): number {
    const { digits } = this
    const table = alphabet << 8
    const letters = this.letters[alphabet]
    const first = high ^ flipTop
    const second = low ^ flipTop
    // The halves are computed as independent integers, so the CPU can overlap them. Each is at most 2^24.
    let upper = digits[table + (first >>> 24)]
    let lower = digits[table + (second >>> 24)]
    upper = Math.imul(upper, letters) + digits[table + ((first >>> 16) & 0xff)]
    lower = Math.imul(lower, letters) + digits[table + ((second >>> 16) & 0xff)]
    upper = Math.imul(upper, letters) + digits[table + ((first >>> 8) & 0xff)]
    lower = Math.imul(lower, letters) + digits[table + ((second >>> 8) & 0xff)]
    upper = Math.imul(upper, letters) + digits[table + (first & 0xff)]
    lower = Math.imul(lower, letters) + digits[table + (second & 0xff)]
    return upper * this.halves[alphabet] + lower
  }

  /**
   * Finds or creates an alphabet that covers the 8-byte key heads at indexes [from, to). Returns -1 if they are not
   * text, if they use too many distinct bytes, or if no more alphabets can be created.
   */
  alphabetFor(high: Int32Array, low: Int32Array, from: number, to: number): number {
    if (!isText(high, low, from, to)) return -1
    const used = this.#used.fill(0)
    for (let i = from; i < to; i++) {
      const first = high[i] ^ flipTop
      const second = low[i] ^ flipTop
      for (let shift = 0; shift < 32; shift += 8) {
        const [a, b] = [(first >>> shift) & 0xff, (second >>> shift) & 0xff]
        used[a >>> 5] = used[a >>> 5] | (1 << (a & 31))
        used[b >>> 5] = used[b >>> 5] | (1 << (b & 31))
      }
    }
    let letters = 0
    for (let byte = 0; byte < 256; byte++) if (has(used, byte)) letters++
    if (letters > lettersMax) return -1
    for (let alphabet = 0; alphabet < this.#count; alphabet++) {
      // An alphabet with a few extra letters works as well.
      if (this.letters[alphabet] > letters + 2) continue
      const set = this.#sets[alphabet]
      let outside = 0
      for (let word = 0; word < setWords; word++) outside |= used[word] & ~set[word]
      if (outside === 0) return alphabet
    }
    return this.#count === alphabetsMax ? -1 : this.#add(used.slice(), letters)
  }

  #add(set: Int32Array, letters: number): number {
    assert(letters > 0, 'an alphabet has letters')
    const alphabet = this.#count++
    this.#sets.push(set)
    this.letters[alphabet] = letters
    this.halves[alphabet] = letters ** 4
    for (let byte = 0, digit = 0; byte < 256; byte++) {
      this.digits[(alphabet << 8) + byte] = Math.min(digit, letters - 1)
      if (has(set, byte)) digit++
    }
    return alphabet
  }
}

function has(set: Int32Array, byte: number): boolean {
  return ((set[byte >>> 5] >>> (byte & 31)) & 1) !== 0
}

/** Guesses from a sample whether the 8-byte key heads are ASCII text. */
function isText(high: Int32Array, low: Int32Array, from: number, to: number): boolean {
  const step = Math.max(1, (to - from) >>> 3)
  for (let i = from; i < to; i += step) {
    const first = high[i] ^ flipTop
    const second = low[i] ^ flipTop
    // Text has no byte with the top bit set and no control characters. Short keys are padded with zeros.
    if (((first | second) & 0x80808080) !== 0 || (first & 0x60000000) === 0) return false
  }
  return true
}
