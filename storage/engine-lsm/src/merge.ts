/** Sorted sources of entries, and the merge of several in which the newest entry of each key wins. */

import { compareBytes } from '@orbitkv/bytes'
import { readEach } from '@orbitkv/engine'

/** A reusable view of one entry. */
export class Entry {
  bytes: Uint8Array = new Uint8Array(0)
  keyStart = 0
  keyEnd = 0
  /** It has no meaning for a tombstone. */
  valueStart = 0
  /** -1 for a tombstone. */
  valueEnd = 0
}

export function bytesOfEntry({ keyStart, keyEnd, valueStart, valueEnd }: Entry): number {
  return keyEnd - keyStart + (valueEnd < 0 ? 0 : valueEnd - valueStart)
}

/** Entries in one direction, at most one per key. Both moves return false at the end. */
export interface Source {
  readonly entry: Entry
  /** The size of the older entries that the last `next` passed over. */
  readonly skippedBytes?: number
  /** Moves to the first key at or after `key`; in reverse, to the last key before it. */
  seek(key: Uint8Array): boolean
  next(): boolean
  close(): void
}

export class Merge implements Source {
  entry = new Entry()
  skippedBytes = 0
  readonly #sources: readonly Source[]
  readonly #sign: number
  /** Indexes of the sources that have an entry: ordered by its key, then newest first. */
  readonly #order: number[] = []

  /** `sources` are newest first. */
  constructor(sources: readonly Source[], reverse: boolean) {
    this.#sources = sources
    this.#sign = reverse ? -1 : 1
  }

  seek(key: Uint8Array): boolean {
    const order = this.#order
    order.length = 0
    readEach(this.#sources.length, (index) => {
      if (!this.#sources[index]!.seek(key)) return
      order.unshift(index)
      this.#sink(0)
    })
    return this.#settle()
  }

  next(): boolean {
    const order = this.#order
    this.skippedBytes = 0
    // Skip the key's older entries first, while the newest one's bytes are still valid.
    while (order.length > 1 && this.#compare(order[0]!, order[1]!) === 0) {
      this.skippedBytes += bytesOfEntry(this.#sources[order[1]!]!.entry)
      this.#advance(1)
    }
    this.#advance(0)
    return this.#settle()
  }

  close(): void {
    for (const source of this.#sources) source.close()
  }

  #advance(rank: number): void {
    if (this.#sources[this.#order[rank]!]!.next()) this.#sink(rank)
    else this.#order.splice(rank, 1)
  }

  /** Uses insertion sort instead of a heap: there are few sources, and the first usually stays first. */
  #sink(rank: number): void {
    const order = this.#order
    const index = order[rank]!
    for (; rank + 1 < order.length; rank++) {
      const other = order[rank + 1]!
      if ((this.#compare(index, other) || index - other) < 0) break
      order[rank] = other
    }
    order[rank] = index
  }

  #compare(firstIndex: number, secondIndex: number): number {
    const a = this.#sources[firstIndex]!.entry
    const b = this.#sources[secondIndex]!.entry
    return this.#sign * compareBytes(a.bytes, a.keyStart, a.keyEnd, b.bytes, b.keyStart, b.keyEnd)
  }

  #settle(): boolean {
    if (this.#order.length === 0) return false
    this.entry = this.#sources[this.#order[0]!]!.entry
    return true
  }
}
