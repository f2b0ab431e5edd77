/**
 * An incremental, stable sort that pauses whenever the caller's time slice ends, so sorting a million items never
 * blocks the event loop.
 *
 * Each item has a two-word sort prefix, its head. The first word is radix sorted. Runs with equal first words are then
 * merge sorted by the second word and finally by the caller's comparison.
 */

import { freeBuffer } from '@orbitkv/bytes'

/** Compares two items whose sort prefixes are equal. Returns a negative number if `first` sorts before `second`. */
export type CompareItems = (first: number, second: number) => number

/** An entry is three words: the high and low halves of an item's sort prefix, and the item's number. */
const entryWords = 3
const digitBits = 11
const digitMask = (1 << digitBits) - 1
const digits = 3
/** Items between clock checks, during the radix sort and during the merge sort. */
const scatteredPerCheck = 2048
const mergedPerCheck = 64

export class HeadSort {
  readonly #compare: CompareItems
  readonly #count: number
  #from: Uint32Array<ArrayBuffer>
  #to: Uint32Array<ArrayBuffer>

  // Radix sort state: the current digit (least significant first), its phase (count, then scatter) and the progress.
  #digit = 0
  #isCounted = false
  #at = 0
  readonly #offsets = new Uint32Array(1 << digitBits)

  // Merge sort state: the current run of equal first words, and the pair of `#width`-sized ranges being merged in it.
  #runStart = 0
  #runEnd = 0
  #width = 1
  #start = 0
  #left = 0
  #right = 0
  #out = 0

  /** Sorts the items 0 to `count` - 1. Give each its sort prefix with `setHead` before the first `step`. */
  constructor(count: number, compare: CompareItems) {
    this.#compare = compare
    this.#count = count
    this.#from = unzeroed(entryWords * count)
    this.#to = unzeroed(entryWords * count)
  }

  setHead(item: number, high: number, low: number): void {
    this.#from[entryWords * item] = high
    this.#from[entryWords * item + 1] = low
    this.#from[entryWords * item + 2] = item
  }

  /** The item at a sorted index. Valid once `step` has returned true. */
  item(index: number): number {
    return this.#from[entryWords * index + 2]
  }

  /** Frees the buffers. The sort cannot be used afterwards. */
  free(): void {
    freeBuffer(this.#from)
    freeBuffer(this.#to)
  }

  /** Sorts while `hasTimeLeft` returns true. Returns true when the sort is complete. */
  step(hasTimeLeft: () => boolean): boolean {
    while (this.#digit < digits) {
      if (this.#isCounted) this.#scatter()
      else this.#countDigits()
      if (!hasTimeLeft()) return false
    }
    let sinceCheck = 0
    while (this.#width < this.#runEnd - this.#runStart || this.#nextRun()) {
      this.#moveOne()
      if (++sinceCheck < mergedPerCheck) continue
      if (!hasTimeLeft()) return false
      sinceCheck = 0
    }
    // The result is kept for a long time and needs only one buffer.
    freeBuffer(this.#to)
    return true
  }

  #countDigits(): void {
    const from = this.#from
    const offsets = this.#offsets
    const shift = this.#digit * digitBits
    const to = Math.min(this.#at + scatteredPerCheck, this.#count)
    for (let at = entryWords * this.#at; at < entryWords * to; at += entryWords) {
      const digit = (from[at] >>> shift) & digitMask
      offsets[digit] = offsets[digit] + 1
    }
    this.#at = to
    if (to < this.#count) return
    let before = 0
    for (let digit = 0; digit <= digitMask; digit++) {
      const count = offsets[digit]
      offsets[digit] = before
      before += count
    }
    this.#isCounted = true
    this.#at = 0
  }

  #scatter(): void {
    const from = this.#from
    const into = this.#to
    const offsets = this.#offsets
    const shift = this.#digit * digitBits
    const to = Math.min(this.#at + scatteredPerCheck, this.#count)
    for (let at = entryWords * this.#at; at < entryWords * to; at += entryWords) {
      const high = from[at]
      const digit = (high >>> shift) & digitMask
      const index = offsets[digit]
      offsets[digit] = index + 1
      into[entryWords * index] = high
      into[entryWords * index + 1] = from[at + 1]
      into[entryWords * index + 2] = from[at + 2]
    }
    this.#at = to
    if (to < this.#count) return
    this.#from = into
    this.#to = from
    this.#digit++
    this.#isCounted = false
    this.#at = 0
    offsets.fill(0)
  }

  /** Advances to the next run of more than one item. Returns false if there is none. */
  #nextRun(): boolean {
    const from = this.#from
    let start = this.#runEnd
    let end = start
    while (start < this.#count) {
      const high = from[entryWords * start]
      for (end = start + 1; end < this.#count && from[entryWords * end] === high; ) end++
      if (end > start + 1) break
      start = end
    }
    this.#runStart = start
    this.#runEnd = end
    this.#width = 1
    this.#begin(start)
    return start < this.#count
  }

  /** Merges one item. At the end of a range, starts the next range or doubles the width. */
  #moveOne(): void {
    const from = this.#from
    const to = this.#to
    const middle = Math.min(this.#start + this.#width, this.#runEnd)
    const end = Math.min(this.#start + 2 * this.#width, this.#runEnd)
    const taken = entryWords * (this.#takesLeft(middle, end) ? this.#left++ : this.#right++)
    const out = entryWords * this.#out
    to[out] = from[taken]
    to[out + 1] = from[taken + 1]
    to[out + 2] = from[taken + 2]
    if (++this.#out < end) return
    // Copy back immediately, because the other runs are still in `from`.
    from.set(to.subarray(entryWords * this.#start, entryWords * end), entryWords * this.#start)
    if (end < this.#runEnd) {
      this.#begin(end)
      return
    }
    this.#width *= 2
    this.#begin(this.#runStart)
  }

  #takesLeft(middle: number, end: number): boolean {
    if (this.#left >= middle) return false
    if (this.#right >= end) return true
    const from = this.#from
    const left = entryWords * this.#left
    const right = entryWords * this.#right
    const low = from[left + 1] - from[right + 1]
    if (low !== 0) return low < 0
    return this.#compare(from[left + 2], from[right + 2]) <= 0
  }

  #begin(start: number): void {
    this.#start = start
    this.#left = start
    this.#right = Math.min(start + this.#width, this.#runEnd)
    this.#out = start
  }
}

/**
 * Allocates without zeroing, which would block for milliseconds at half a million items. Every word is written before
 * it is read.
 */
function unzeroed(words: number): Uint32Array<ArrayBuffer> {
  return new Uint32Array(Buffer.allocUnsafeSlow(4 * words).buffer)
}
