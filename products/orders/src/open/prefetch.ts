/**
 * Prefetches scattered words into the CPU cache.
 *
 * JavaScript has no prefetch instruction, so ordinary loads are used. The CPU overlaps cache misses only if few
 * instructions lie between the loads, so the addresses are collected first and then loaded in one short loop. That
 * takes about 25 ns per word, against 200 ns for an isolated miss.
 */

const wordsMax = 1024

class Prefetch {
  /** Accumulates the loaded words, so that the compiler cannot optimise the loads away. */
  #sink = 0
  readonly #empty = new Int32Array(1)
  readonly #arrays = new Array<Int32Array>(wordsMax).fill(this.#empty)
  readonly #indexes = new Int32Array(wordsMax)
  #count = 0

  add(array: Int32Array, index: number): void {
    if (this.#count === wordsMax) this.load()
    this.#arrays[this.#count] = array
    this.#indexes[this.#count++] = index
  }

  /** Loads the words that were added. */
  load(): void {
    const arrays = this.#arrays
    const indexes = this.#indexes
    const count = this.#count
    let sink = this.#sink
    for (let i = 0; i < count; i++) sink ^= arrays[i]![indexes[i]!]!
    // Drop the references, so that this global object does not keep a closed book's arrays alive.
    for (let i = 0; i < count; i++) arrays[i] = this.#empty
    this.#sink = sink
    this.#count = 0
  }
}

export const prefetch = new Prefetch()
