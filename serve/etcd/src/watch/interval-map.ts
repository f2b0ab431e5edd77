/**
 * Finds the items whose interval contains a key. Each item is indexed by the prefix that all keys in its interval
 * share. Clients mostly watch single keys and prefixes, and for those a search costs one hash lookup per distinct
 * prefix length.
 */

import { contains, type Interval } from '../key-range.ts'

export class IntervalMap<Item extends { readonly interval: Interval }> {
  readonly #byLength = new Map<number, Map<string, Set<Item>>>()

  add(item: Item): void {
    const prefix = sharedPrefix(item.interval)
    const byPrefix = this.#byLength.get(prefix.length) ?? new Map<string, Set<Item>>()
    byPrefix.set(prefix, (byPrefix.get(prefix) ?? new Set<Item>()).add(item))
    this.#byLength.set(prefix.length, byPrefix)
  }

  delete(item: Item): void {
    const prefix = sharedPrefix(item.interval)
    const byPrefix = this.#byLength.get(prefix.length)
    const items = byPrefix?.get(prefix)
    items?.delete(item)
    if (items?.size === 0) byPrefix?.delete(prefix)
    if (byPrefix?.size === 0) this.#byLength.delete(prefix.length)
  }

  containing(key: string): Item[] {
    const found: Item[] = []
    for (const [length, byPrefix] of this.#byLength) {
      for (const item of byPrefix.get(key.slice(0, length)) ?? []) if (contains(item.interval, key)) found.push(item)
    }
    return found
  }
}

function sharedPrefix({ start, end }: Interval): string {
  let length = 0
  while (length < start.length && start[length] === end[length]) length++
  const endIsSuccessor = end.length === length + 1 && end.charCodeAt(length) === start.charCodeAt(length) + 1
  return start.slice(0, endIsSuccessor ? length + 1 : length)
}
