/**
 * The pending changes of one keyspace in key order, merged with the stored records beneath them.
 *
 * The structure is a treap in which each subtree caches its net effect on the key count. Those sums need lookups in the
 * store and are computed on first use. The index also remembers long runs of deleted keys, so that scans can skip them.
 * Both keep a script from slowing down as its own writes accumulate. Queries to the store are restricted to the
 * caller's range and limit, because counting may require a scan.
 */

import { Random } from '@orbitkv/base'
import { compareBytes, compareKeys, keyAfter } from '@orbitkv/bytes'
import { type Change, EmptyRanges, type Range, type RecordView } from '@orbitkv/engine'

/** The stored records that the pending changes are layered over. */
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
  /** Keys added minus keys deleted in this subtree. */
  growth: number | undefined
}

/** A half-open interval of keys and a direction. */
interface Bounds {
  readonly gte: Uint8Array
  readonly lt?: Uint8Array
  readonly reverse: boolean
}

/** The consecutive deletes that a scan has passed since its last live key. */
interface Run {
  first: Uint8Array | undefined
  last: Uint8Array
  deletes: number
}

/** A run of more deletes than this is remembered, so that later scans can seek past it. */
const deletesWalkedMax = 16
const firstKey = new Uint8Array(0)
const priorities = new Random(1)

export class PendingIndex {
  readonly #stored: Stored
  readonly #deletedRuns = new EmptyRanges()
  #root: Node | undefined
  /** Changes recorded but not yet inserted into the tree. */
  readonly #queue: Change[] = []

  constructor(stored: Stored) {
    this.#stored = stored
  }

  /** Records a new change, or that an existing change has switched between put and delete. */
  add(change: Change): void {
    this.#queue.push(change)
  }

  count(range: Range): number {
    this.#update()
    return this.#count(boundsOf(range), range.limit ?? Number.POSITIVE_INFINITY)
  }

  /** Iterates over the stored records in a range, with the pending changes applied. The caller applies `limit`. */
  *range(range: Range): Iterable<RecordView | Change> {
    this.#update()
    let bounds: Bounds | undefined = boundsOf(range)
    let offset = range.offset ?? 0
    if (offset > 0) [bounds, offset] = this.#seek(bounds, offset)
    const run: Run = { first: undefined, last: firstKey, deletes: 0 }
    while (bounds !== undefined) {
      const expected = range.limit === undefined ? undefined : { expected: range.limit }
      bounds = yield* this.#merge(bounds, this.#stored.range({ ...bounds, ...expected, offset }), run)
      offset = 0
    }
  }

  /**
   * Yields the stored records merged with the changes. On reaching a remembered run of deletes, it stops and returns
   * the bounds beyond that run, from which the caller continues. Returns undefined at the end of the range.
   */
  *#merge(bounds: Bounds, stored: Iterable<RecordView>, run: Run): Generator<RecordView | Change, Bounds | undefined> {
    const records = stored[Symbol.iterator]()
    const direction = bounds.reverse ? -1 : 1
    let node = this.#first(bounds)
    try {
      for (let step = records.next(); node !== undefined || !step.done; ) {
        const order = node === undefined ? 1 : step.done ? -1 : direction * compareToRecord(node.key, step.value)
        if (node === undefined || order > 0) {
          this.#endRun(run)
          yield step.value
        } else if (node.change.kind === 'put') {
          this.#endRun(run)
          yield node.change
        } else {
          const known = this.#deletedRuns.containing(node.key, 0, node.key.length)
          run.first ??= node.key
          run.last = node.key
          run.deletes += known === undefined ? 1 : deletesWalkedMax
          if (known !== undefined)
            return bounds.reverse ? { ...bounds, lt: known.start } : { ...bounds, gte: known.end }
        }
        if (node !== undefined && order <= 0) node = this.#first(after(bounds, node.key))
        if (order >= 0) step = records.next()
      }
      this.#endRun(run)
      return undefined
    } finally {
      records.return?.()
    }
  }

  #endRun(run: Run): void {
    const { first, last, deletes } = run
    if (first === undefined) return
    const [start, end] = compareKeys(first, last) <= 0 ? [first, last] : [last, first]
    if (deletes > deletesWalkedMax) this.#deletedRuns.add({ start, end: keyAfter(end) })
    run.first = undefined
    run.deletes = 0
  }

  /**
   * Narrows `bounds` to start after the last change that precedes the live key at `offset`. Returns the new bounds and
   * the remaining offset, which then skips only stored records.
   */
  #seek(bounds: Bounds, offset: number): [Bounds, number] {
    for (let node = this.#root; node !== undefined; ) {
      let side = sideOf(node.key, bounds)
      if (side === 0) {
        const liveKeys = this.#count(through(bounds, node.key), offset + 1)
        const isPassed = liveKeys <= offset
        if (isPassed) [bounds, offset] = [after(bounds, node.key), offset - liveKeys]
        side = isPassed === bounds.reverse ? 1 : -1
      }
      node = side > 0 ? node.left : node.right
    }
    return [bounds, offset]
  }

  #count(bounds: Bounds, limit: number): number {
    const isChanged = this.#first(bounds) !== undefined
    const growth = isChanged ? this.#growthBefore(bounds.lt) - this.#growthBefore(bounds.gte) : 0
    return growth >= limit ? limit : growth + this.#stored.count({ ...bounds, limit: limit - growth })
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

  /** The net change in key count from the changes before `key`, or from all changes if it is undefined. */
  #growthBefore(key: Uint8Array | undefined): number {
    if (key === undefined) return this.#growth(this.#root)
    let growth = 0
    for (let node = this.#root; node !== undefined; ) {
      const isBefore = compareKeys(node.key, key) < 0
      if (isBefore) growth += this.#growth(node) - this.#growth(node.right)
      node = isBefore ? node.right : node.left
    }
    return growth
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
      if (change.kind === 'put') this.#deletedRuns.notePut(change.key, change.keyStart, change.keyEnd)
    }
    this.#queue.length = 0
  }
}

/**
 * Inserts a change into a subtree and returns the subtree's new root. Clears the cached `growth` of the nodes on the
 * path.
 */
function insert(node: Node | undefined, key: Uint8Array, change: Change): Node {
  if (node === undefined) {
    const priority = priorities.below(2 ** 30)
    return { key, change, priority, left: undefined, right: undefined, isStored: undefined, growth: undefined }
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

/** The part of the bounds that a scan covers up to and including a key. */
function through(bounds: Bounds, key: Uint8Array): Bounds {
  return bounds.reverse ? { ...bounds, gte: key } : { ...bounds, lt: keyAfter(key) }
}

/** Returns -1 if the key is below the bounds, 1 if it is above them, and 0 if it is within them. */
function sideOf(key: Uint8Array, { gte, lt }: Bounds): number {
  if (compareKeys(key, gte) < 0) return -1
  return lt !== undefined && compareKeys(key, lt) >= 0 ? 1 : 0
}

function compareToRecord(key: Uint8Array, { bytes, keyStart, keyBytes }: RecordView): number {
  return compareBytes(key, 0, key.length, bytes, keyStart, keyStart + keyBytes)
}
