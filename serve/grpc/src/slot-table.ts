/**
 * A collection for objects that come and go with each call. A Set or Map would do, but V8 links each table that it outgrows to
 * the next, with the entries still in it. Once one such table is old, every later entry survives until a full collection, and
 * each collection of the young generation takes milliseconds.
 */

/** An empty table keeps room for this many items. */
const keptSlotsMax = 256

export class SlotTable<Item> {
  #items: (Item | undefined)[] = []
  #free: number[] = []

  get size(): number {
    return this.#items.length - this.#free.length
  }

  /** Returns the item's slot, which is reused once it has been deleted. */
  add(item: Item): number {
    const slot = this.#free.pop() ?? this.#items.length
    this.#items[slot] = item
    return slot
  }

  get(slot: number): Item | undefined {
    return this.#items[slot]
  }

  /** Must be called only once for each `add`. */
  delete(slot: number): void {
    this.#items[slot] = undefined
    if (this.#free.push(slot) < this.#items.length || this.#items.length <= keptSlotsMax) return
    this.#items = []
    this.#free = []
  }

  /** Items may be deleted meanwhile. */
  *[Symbol.iterator](): Generator<Item> {
    for (const item of this.#items) if (item !== undefined) yield item
  }
}
