/** Finds the watchers of a key. Each keyspace has a hash index for keys and prefixes, and an interval index for ranges. */

import type { Keyspace } from '@orbitkv/engine'
import { HashedIndex, type HasInterval } from './hashed-index.ts'
import { IntervalIndex } from './interval-index.ts'

interface Space<Watcher extends HasInterval> {
  readonly keyspace: Keyspace
  readonly watchers: Set<Watcher>
  readonly hashed: HashedIndex<Watcher>
  readonly intervals: IntervalIndex<Watcher>
}

const none: readonly never[] = []

export class WatcherIndex<Watcher extends HasInterval> {
  readonly #spaces = new Map<Keyspace, Space<Watcher>>()
  readonly #matched: Watcher[] = []
  /** Caches the last lookup, because most records of a batch are in the same keyspace. */
  #newest: Space<Watcher> | undefined
  #size = 0

  get size(): number {
    return this.#size
  }

  add(watcher: Watcher): void {
    const { keyspace } = watcher.interval
    let space = this.#spaces.get(keyspace)
    if (space === undefined) {
      space = { keyspace, watchers: new Set(), hashed: new HashedIndex(), intervals: new IntervalIndex() }
      this.#spaces.set(keyspace, space)
    }
    space.watchers.add(watcher)
    indexOf(space, watcher).add(watcher)
    this.#size++
  }

  remove(watcher: Watcher): void {
    const space = this.#spaces.get(watcher.interval.keyspace)
    if (space === undefined || !space.watchers.delete(watcher)) return
    indexOf(space, watcher).remove(watcher)
    this.#size--
    if (space.watchers.size > 0) return
    this.#spaces.delete(space.keyspace)
    if (this.#newest === space) this.#newest = undefined
  }

  /** Whether any watcher matches the key `bytes[start, end)`. */
  hasMatch(keyspace: Keyspace, bytes: Uint8Array, start: number, end: number): boolean {
    const space = this.#space(keyspace)
    return space !== undefined && (space.hashed.match(bytes, start, end) || space.intervals.match(bytes, start, end))
  }

  /** The watchers that match a key. Valid until the next call. */
  match(keyspace: Keyspace, bytes: Uint8Array, start: number, end: number): readonly Watcher[] {
    const space = this.#space(keyspace)
    if (space === undefined) return none
    const matched = this.#matched
    // Pops instead of setting the length to 0, which would free the array's storage and force a new allocation.
    while (matched.length > 0) matched.pop()
    space.hashed.match(bytes, start, end, matched)
    space.intervals.match(bytes, start, end, matched)
    return matched
  }

  /** A copy of the list of all watchers in a keyspace. */
  of(keyspace: Keyspace): readonly Watcher[] {
    const space = this.#space(keyspace)
    return space === undefined ? none : [...space.watchers]
  }

  #space(keyspace: Keyspace): Space<Watcher> | undefined {
    if (this.#newest?.keyspace === keyspace) return this.#newest
    const space = this.#spaces.get(keyspace)
    if (space !== undefined) this.#newest = space
    return space
  }
}

function indexOf<Watcher extends HasInterval>(space: Space<Watcher>, { interval }: Watcher) {
  return interval.kind === 'range' ? space.intervals : space.hashed
}
