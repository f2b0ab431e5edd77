/**
 * The pending changes of one keyspace in key order, merged with the stored records beneath them.
 *
 * A treap in which each subtree knows by how much it changes the number of keys. Count, select and stepping over a run
 * of deletes are therefore logarithmic, so a script does not slow down as its own writes pile up. Those sums need
 * look-ups in the store and are computed on first use.
 */

import { Random } from '@orbitkv/base'
import { compareBytes, compareKeys, keyAfter } from '@orbitkv/bytes'
import type { Change, Range, RecordView } from '@orbitkv/engine'

/** The records beneath the changes. */
export interface Stored {
  has(key: Uint8Array): boolean
  count(range: Range): number
  range(range: Range): Iterable<RecordView>
}

interface Node {
  readonly key: Uint8Array
  readonly change: Change
  readonly priority: number
  left: Node | undefined
  right: Node | undefined
  isStored: boolean | undefined
  /** The number of stored keys before this one. */
  storedRank: number | undefined
  /** Keys added minus keys deleted in this subtree. */
  growth: number | undefined
}

/** A half-open interval of keys and a direction. */
interface Bounds {
  readonly gte: Uint8Array
  readonly lt?: Uint8Array
  readonly reverse: boolean
}

/** A scan that has met this many deletes in a row seeks past the rest of the run. */
const deletesWalkedMax = 16
const firstKey = new Uint8Array(0)
const priorities = new Random(1)

export class PendingIndex {
  readonly #stored: Stored
  #root: Node | undefined
  /** Noted but not yet in the tree. */
  readonly #queue: Change[] = []

  constructor(stored: Stored) {
    this.#stored = stored
  }

  /** Notes a new change, or that a known one has changed its kind. */
  note(change: Change): void {
    this.#queue.push(change)
  }

  count(range: Range): number {
    this.#update()
    const bounds = boundsOf(range)
    return this.#first(bounds) === undefined
      ? this.#stored.count(range)
      : this.#rank(bounds.lt) - this.#rank(bounds.gte)
  }

  /** Stored records and pending puts in the order of the range. The caller applies `limit`. */
  *range(range: Range): Iterable<RecordView | Change> {
    this.#update()
    let bounds: Bounds | undefined = boundsOf(range)
    let offset = range.offset ?? 0
    if (offset > 0) [bounds, offset] = this.#seek(bounds, offset)
    while (bounds !== undefined) {
      const rest: Bounds | undefined = yield* this.#merge(bounds, offset)
      bounds = rest && this.#seek(rest, 0)[0]
      offset = 0
    }
  }

  /** Merges until the end, or until a long run of deletes; then it returns the bounds that are left. */
  *#merge(bounds: Bounds, offset: number): Generator<RecordView | Change, Bounds | undefined> {
    const records = this.#stored.range({ ...bounds, offset })[Symbol.iterator]()
    const direction = bounds.reverse ? -1 : 1
    let node = this.#first(bounds)
    let deletes = 0
    try {
      for (let step = records.next(); node !== undefined || !step.done; ) {
        const order = node === undefined ? 1 : step.done ? -1 : direction * compareToRecord(node.key, step.value)
        if (node === undefined || order > 0) {
          deletes = 0
          yield step.value
        } else {
          const rest = after(bounds, node.key)
          if (node.change.kind === 'put') {
            deletes = 0
            yield node.change
          } else if (++deletes > deletesWalkedMax) return rest
          node = this.#first(rest)
        }
        if (order >= 0) step = records.next()
      }
      return undefined
    } finally {
      records.return?.()
    }
  }

  /** Moves past every change ahead of the live key at `offset`. The offset that is left skips stored records only. */
  #seek(bounds: Bounds, offset: number): [Bounds, number] {
    const startRank = this.#rank(bounds.reverse ? bounds.lt : bounds.gte)
    let last: Node | undefined
    let rest = offset
    let growthBefore = 0
    for (let node = this.#root; node !== undefined; ) {
      let side = sideOf(node.key, bounds)
      if (side === 0) {
        node.storedRank ??= this.#stored.count({ lt: node.key })
        const rank = node.storedRank + growthBefore + this.#growth(node.left)
        const liveKeys = bounds.reverse ? startRank - rank : rank + Number(node.change.kind === 'put') - startRank
        const isPassed = liveKeys <= offset
        if (isPassed) [last, rest] = [node, offset - liveKeys]
        side = isPassed === bounds.reverse ? 1 : -1
      }
      if (side < 0) growthBefore += this.#growth(node) - this.#growth(node.right)
      node = side > 0 ? node.left : node.right
    }
    return [last === undefined ? bounds : after(bounds, last.key), rest]
  }

  #first(bounds: Bounds): Node | undefined {
    let found: Node | undefined
    for (let node = this.#root; node !== undefined; ) {
      const side = sideOf(node.key, bounds)
      if (side === 0) found = node
      node = side > 0 || (side === 0 && !bounds.reverse) ? node.left : node.right
    }
    return found
  }

  /** The number of live keys before a key, or of all. */
  #rank(key: Uint8Array | undefined): number {
    if (key === undefined) return this.#stored.count({}) + this.#growth(this.#root)
    let growth = 0
    for (let node = this.#root; node !== undefined; ) {
      const isBefore = compareKeys(node.key, key) < 0
      if (isBefore) growth += this.#growth(node) - this.#growth(node.right)
      node = isBefore ? node.right : node.left
    }
    return this.#stored.count({ lt: key }) + growth
  }

  #growth(node: Node | undefined): number {
    if (node === undefined) return 0
    if (node.growth === undefined) {
      node.isStored ??= this.#stored.has(node.key)
      const own = Number(node.change.kind === 'put') - Number(node.isStored)
      node.growth = own + this.#growth(node.left) + this.#growth(node.right)
    }
    return node.growth
  }

  #update(): void {
    for (const change of this.#queue) {
      this.#root = insert(this.#root, change.key.subarray(change.keyStart, change.keyEnd), change)
    }
    this.#queue.length = 0
  }
}

/** Returns the new root of the subtree. The sums along the path are invalidated. */
function insert(node: Node | undefined, key: Uint8Array, change: Change): Node {
  if (node === undefined) {
    const priority = priorities.below(2 ** 30)
    return {
      key,
      change,
      priority,
      left: undefined,
      right: undefined,
      isStored: undefined,
      storedRank: undefined,
      growth: undefined,
    }
  }
  node.growth = undefined
  const order = compareKeys(key, node.key)
  if (order === 0) return node
  const child = insert(order < 0 ? node.left : node.right, key, change)
  const rotates = child.priority > node.priority
  if (order < 0) {
    node.left = rotates ? child.right : child
    if (rotates) child.right = node
  } else {
    node.right = rotates ? child.left : child
    if (rotates) child.left = node
  }
  return rotates ? child : node
}

function boundsOf({ gt, gte = firstKey, lt, lte, reverse = false }: Range): Bounds {
  const first = gt === undefined ? gte : keyAfter(gt)
  const end = lt ?? (lte && keyAfter(lte))
  return end === undefined ? { gte: first, reverse } : { gte: first, lt: end, reverse }
}

/** The part of the bounds that a scan reaches after a key. */
function after(bounds: Bounds, key: Uint8Array): Bounds {
  return bounds.reverse ? { ...bounds, lt: key } : { ...bounds, gte: keyAfter(key) }
}

/** -1 for a key below the bounds, 1 above, 0 within. */
function sideOf(key: Uint8Array, { gte, lt }: Bounds): number {
  if (compareKeys(key, gte) < 0) return -1
  return lt !== undefined && compareKeys(key, lt) >= 0 ? 1 : 0
}

function compareToRecord(key: Uint8Array, { bytes, keyStart, keyBytes }: RecordView): number {
  return compareBytes(key, 0, key.length, bytes, keyStart, keyStart + keyBytes)
}
