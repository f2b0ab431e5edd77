/**
 * Tracks open cursors. Each holds a position and possibly a view of a segment, and must be notified before those
 * records are removed.
 *
 * Callers that need only the first record never close their cursor (`range()[Symbol.iterator]().next()`). Cursors are
 * therefore held strongly only until records are removed or there are many, and then by weak references, so that
 * abandoned ones can be garbage collected.
 */

export interface OpenCursor {
  readonly isOpen: boolean
  /** Makes the cursor forget the record locations that it has cached in `segment`, or in all segments. */
  leave(segment?: number): void
}

const strongRefsMax = 1024

export class OpenCursors {
  readonly #strong = new Set<OpenCursor>()
  #weak: WeakRef<OpenCursor>[] = []
  /** The number of weak references at which dead ones are pruned. */
  #pruneAt = 2 * strongRefsMax

  get areNone(): boolean {
    return this.#strong.size === 0 && this.#weak.length === 0
  }

  add(cursor: OpenCursor): void {
    if (this.#strong.size === strongRefsMax) this.#weaken()
    this.#strong.add(cursor)
  }

  /** Removes a closed cursor. */
  delete(cursor: OpenCursor): void {
    this.#strong.delete(cursor)
  }

  leave(segment?: number): void {
    this.#weaken()
    this.#prune()
    for (const other of this.#weak) other.deref()?.leave(segment)
  }

  #weaken(): void {
    for (const cursor of this.#strong) this.#weak.push(new WeakRef(cursor))
    this.#strong.clear()
    if (this.#weak.length >= this.#pruneAt) this.#prune()
  }

  #prune(): void {
    this.#weak = this.#weak.filter((other) => other.deref()?.isOpen === true)
    this.#pruneAt = 2 * Math.max(strongRefsMax, this.#weak.length)
  }
}
