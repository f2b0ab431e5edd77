/**
 * Buffers the new keys found during replay and inserts them into the ordered indexes in sorted runs (key-run.ts). In log
 * order, each insert would descend the tree, and take a cache miss on a different leaf.
 *
 * The ordered indexes lack these keys until `flush` is called, so call it before using them.
 */

import type { Segment } from '@orbitkv/log'
import { noteProgress } from '@orbitkv/runtime'
import { prefetchKeysMax } from '../versions/prefetch.ts'
import type { VersionIndex } from '../versions/version-index.ts'
import { deadBit } from '../versions/versions.ts'
import { entryWord, type KeyRun } from './key-run.ts'

export class NewKeys {
  readonly #index: VersionIndex
  readonly #run: KeyRun
  /** Sink for the prefetching reads, so that the compiler does not eliminate them. */
  touched = 0

  constructor(index: VersionIndex, run: KeyRun) {
    this.#index = index
    this.#run = run
  }

  /** Buffers the new key at the bytes [start, end) of a segment's `words`, and its record's location. */
  add(keyspace: number, words: Uint32Array, start: number, end: number, segment: number, offset8: number): void {
    this.#run.add(keyspace, words, start, end, segment, offset8)
    if (this.#run.isFull) this.flush()
  }

  /**
   * Whether the key of the put at a location may be in the buffer. It cannot be if every buffered key is newer. The keys
   * of the sorted segments must have been flushed.
   */
  mayHold({ kind, number }: Segment, offset8: number): boolean {
    const { count, words } = this.#run
    if (count === 0 || kind === 'sorted') return false
    return number === words[entryWord.segment] ? offset8 >= words[entryWord.offset8] : number > words[entryWord.segment]
  }

  flush(): void {
    const run = this.#run
    run.sort()
    for (let from = 0; from < run.count; from += prefetchKeysMax) {
      this.#insert(from, Math.min(from + prefetchKeysMax, run.count))
      noteProgress(prefetchKeysMax)
    }
    run.clear()
  }

  #insert(from: number, to: number): void {
    const run = this.#run
    const { words, bytes } = run
    const { point, superseded } = this.#index.parts
    let sum = 0
    for (let i = from; i < to; i++) sum ^= words[run.startOf(i)] ^ words[run.startOf(i) + 12]
    this.touched = sum
    let space = this.#index.space(words[run.startOf(from) + entryWord.keyspace] >>> 0)
    for (let i = from; i < to; i++) {
      const entry = run.startOf(i)
      const segment = words[entry + entryWord.segment]
      const offset8 = words[entry + entryWord.offset8]
      const keyspace = words[entry + entryWord.keyspace] >>> 0
      const start = 4 * (entry + entryWord.key)
      const end = start + words[entry + entryWord.keyBytes]
      if (keyspace !== space.id) space = this.#index.space(keyspace)
      // The key may have been deleted since, or deleted and added again.
      const mayBeDeleted = space.tombstones > 0 && superseded.has(segment, offset8)
      if (mayBeDeleted && point.find(keyspace, bytes, start, end) && point.segment >= deadBit) continue
      if (!space.index.find(bytes, start, end)) space.index.insert(bytes, start, end, segment, offset8)
    }
  }
}
