/** The latest finished jobs of a shard's actors, for `inspect`. They are kept in the leader's memory only. */

import type { RecentCall } from '../api/types.ts'

const keptMax = 2000
const shownMax = 20

export class RecentCalls {
  /** A ring buffer, in which `#count` gives the next position. */
  readonly #entries: { readonly label: string; readonly call: RecentCall }[] = []
  #count = 0

  add(label: string, call: RecentCall): void {
    this.#entries[this.#count++ % keptMax] = { label, call }
  }

  /** The calls of one actor, newest first. */
  of(label: string): RecentCall[] {
    const calls: RecentCall[] = []
    for (let age = 1; age <= this.#entries.length && calls.length < shownMax; age++) {
      const entry = this.#entries[(this.#count - age) % keptMax]
      if (entry.label === label) calls.push(entry.call)
    }
    return calls
  }
}
