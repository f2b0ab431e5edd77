/**
 * A long-lived map of short-lived entries, such as the calls that await a reply.
 *
 * A `Map` whose entries come and go keeps replacing its table, and V8 links each old table to the next. Once one table
 * is in the old generation, every later one survives the young collections, and so does every entry that it held. Those
 * collections then take tens of milliseconds. This class ends the chain by moving to a new `Map` from time to time.
 */

/** A copy follows this many deletions, plus one for each entry, so that a deletion takes constant time on average. */
const deletionsPerCopyMin = 64

export class InFlightMap<Key, Value> {
  #entries = new Map<Key, Value>()
  #deletions = 0

  get size(): number {
    return this.#entries.size
  }

  get oldest(): Value | undefined {
    return this.#entries.values().next().value
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key)
  }

  set(key: Key, value: Value): void {
    this.#entries.set(key, value)
  }

  /** Removes an entry and returns its value. */
  take(key: Key): Value | undefined {
    const value = this.#entries.get(key)
    if (this.#entries.delete(key) && ++this.#deletions > deletionsPerCopyMin + this.size) {
      this.#entries = new Map(this.#entries)
      this.#deletions = 0
    }
    return value
  }

  /** A copy of the entries, oldest first. */
  list(): [Key, Value][] {
    return [...this.#entries]
  }
}
