/** A sparse bitmap of order ids. Recovery uses it to skip the orders that finish later in the replayed events. */

/** A word of this many bits is a V8 small integer on every platform. */
const wordBits = 30
/** Keeps the bitmap below the size limit of a `Map`. Further ids are dropped, which only slows recovery. */
const wordsMax = 2 ** 23

export class FinishedIds {
  readonly #words = new Map<number, number>()

  add(id: number): void {
    const index = Math.floor(id / wordBits)
    if (this.#words.size < wordsMax) this.#words.set(index, (this.#words.get(index) ?? 0) | bitOf(id, index))
  }

  has(id: number): boolean {
    const index = Math.floor(id / wordBits)
    return ((this.#words.get(index) ?? 0) & bitOf(id, index)) !== 0
  }
}

const bitOf = (id: number, index: number): number => 1 << (id - index * wordBits)
