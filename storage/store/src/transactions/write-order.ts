/**
 * A transaction's writes in the order of their keys, or of their entries in an index. The store and the client share this
 * code, so nothing here may import Node modules. Positions are Latin-1 strings, which sort like their bytes.
 *
 * Each write is sorted in once, by the next scan. The tree is a treap whose nodes never change, so a scan starts in
 * logarithmic time, and later writes do not disturb it.
 */

import { RangeStarts } from './range-starts.ts'

export interface Interval {
  readonly gte?: string | undefined
  readonly lt?: string | undefined
  readonly reverse?: boolean | undefined
}

export type Placed<Key> = readonly [position: string, key: Key]

/** No node has a higher priority than its parent. */
type Tree<Key> = readonly [left: Tree<Key>, item: Placed<Key>, right: Tree<Key>, priority: number] | undefined

export class WriteOrder<Key> {
  readonly starts: RangeStarts = new RangeStarts()
  readonly #written: readonly Key[]
  readonly #positionsOf: (key: Key) => readonly string[] | undefined
  readonly #positions = new Map<Key, readonly string[]>()
  /** For each key, the value of `#sortedCount` before its first write was sorted in. */
  readonly #firstSorted = new Map<Key, number>()
  #sortedCount = 0
  #tree: Tree<Key>
  #priority = 1

  /**
   * The transaction appends the key of each write to `written`. `positionsOf` places a key's latest write, and
   * returns undefined for a key that has only been read.
   */
  constructor(written: readonly Key[], positionsOf: (key: Key) => readonly string[] | undefined) {
    this.#written = written
    this.#positionsOf = positionsOf
  }

  scan(interval: Interval): Generator<Placed<Key>, undefined> {
    this.#sort()
    return walk(this.#tree, interval)
  }

  /** Returns a test of whether a key has a position now, which later writes do not change. An unwritten key has any. */
  placesNow(): (position: string, key: Key) => boolean {
    this.#sort()
    const tree = this.#tree
    const count = this.#sortedCount
    return (position, key) =>
      (this.#firstSorted.get(key) ?? count) >= count || !walk(tree, { gte: position, lt: `${position}\0` }).next().done
  }

  #sort(): void {
    for (const key of new Set(this.#written.slice(this.#sortedCount))) {
      const positions = this.#positionsOf(key)
      if (positions === undefined) continue
      for (const position of this.#positions.get(key) ?? []) this.#tree = join(...split(this.#tree, position))
      for (const position of positions) {
        const [below, above] = split(this.#tree, position)
        // The Lehmer generator gives priorities that are unrelated to the positions.
        this.#priority = (this.#priority * 48_271) % 0x7fffffff
        this.#tree = join(join(below, [undefined, [position, key], undefined, this.#priority]), above)
      }
      this.#positions.set(key, positions)
      if (!this.#firstSorted.has(key)) this.#firstSorted.set(key, this.#sortedCount)
    }
    this.#sortedCount = this.#written.length
  }
}

/** The items below and above a position, without the one at it. */
function split<Key>(tree: Tree<Key>, position: string): [below: Tree<Key>, above: Tree<Key>] {
  if (tree === undefined) return [tree, tree]
  const [left, item, right, priority] = tree
  if (position === item[0]) return [left, right]
  const isLeft = position < item[0]
  const [below, above] = split(isLeft ? left : right, position)
  return isLeft ? [below, [above, item, right, priority]] : [[left, item, below, priority], above]
}

function join<Key>(below: Tree<Key>, above: Tree<Key>): Tree<Key> {
  if (below === undefined || above === undefined) return below ?? above
  const [left, item, right, priority] = below[3] > above[3] ? below : above
  return item === below[1] ? [left, item, join(right, above), priority] : [join(below, left), item, right, priority]
}

function* walk<Key>(tree: Tree<Key>, interval: Interval): Generator<Placed<Key>, undefined> {
  if (tree === undefined) return
  const [left, item, right] = tree
  const { gte = '', lt, reverse } = interval
  if (item[0] < gte) return yield* walk(right, interval)
  if (lt !== undefined && item[0] >= lt) return yield* walk(left, interval)
  yield* walk(reverse ? right : left, interval)
  yield item
  yield* walk(reverse ? left : right, interval)
}
