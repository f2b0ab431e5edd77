/**
 * Finds the range watchers that contain a key. It is an interval tree: a treap ordered by interval start, where each node
 * stores the largest end in its subtree, so a lookup skips subtrees that end before the key. Cost: O(log n), plus the steps
 * to each match.
 */

import { compareBytes, compareKeys } from '@orbitkv/bytes'
import type { HasInterval } from './hashed-index.ts'

interface Node<Watcher> {
  readonly watcher: Watcher
  readonly start: Uint8Array
  readonly end: Uint8Array | undefined
  /** Breaks ties between intervals with the same start. */
  readonly order: number
  /** At most the priority of its children. This heap order keeps the tree balanced. */
  readonly priority: number
  /** The largest end in this subtree, or undefined for the end of the keyspace. */
  maxEnd: Uint8Array | undefined
  left: Tree<Watcher>
  right: Tree<Watcher>
}

type Tree<Watcher> = Node<Watcher> | undefined

/** An odd multiplier that maps consecutive integers to distinct, well-spread 32-bit priorities. */
const spread = 0x9e3779b1

export class IntervalIndex<Watcher extends HasInterval> {
  #root: Tree<Watcher>
  #added = 0
  readonly #orderOf = new Map<Watcher, number>()

  add(watcher: Watcher): void {
    const order = this.#added++
    this.#orderOf.set(watcher, order)
    const { start, end } = watcher.interval
    const priority = Math.imul(order + 1, spread) >>> 0
    this.#root = insert(this.#root, {
      watcher,
      start,
      end,
      order,
      priority,
      maxEnd: end,
      left: undefined,
      right: undefined,
    })
  }

  remove(watcher: Watcher): void {
    const order = this.#orderOf.get(watcher)
    if (order === undefined) return
    this.#orderOf.delete(watcher)
    this.#root = remove(this.#root, watcher.interval.start, order)
  }

  /**
   * Whether any watched range contains the key `bytes[start, end)`. If `into` is given, all matching watchers are added
   * to it. Otherwise the search stops at the first match.
   */
  match(bytes: Uint8Array, start: number, end: number, into?: Watcher[]): boolean {
    return this.#root !== undefined && collect(this.#root, bytes, start, end, into)
  }
}

function collect<Watcher>(
  node: Node<Watcher>,
  bytes: Uint8Array,
  from: number,
  to: number,
  into: Watcher[] | undefined,
): boolean {
  if (endsBefore(node.maxEnd, bytes, from, to)) return false
  let isFound = node.left !== undefined && collect(node.left, bytes, from, to, into)
  if (isFound && into === undefined) return true
  const { start } = node
  if (compareBytes(start, 0, start.length, bytes, from, to) > 0) return isFound
  if (!endsBefore(node.end, bytes, from, to)) {
    isFound = true
    into?.push(node.watcher)
  }
  if (isFound && into === undefined) return true
  return (node.right !== undefined && collect(node.right, bytes, from, to, into)) || isFound
}

function endsBefore(end: Uint8Array | undefined, bytes: Uint8Array, from: number, to: number): boolean {
  return end !== undefined && compareBytes(end, 0, end.length, bytes, from, to) <= 0
}

function insert<Watcher>(tree: Tree<Watcher>, node: Node<Watcher>): Node<Watcher> {
  if (tree === undefined) return node
  if (compareNodes(node.start, node.order, tree) < 0) {
    tree.left = insert(tree.left, node)
    return tree.left.priority < tree.priority ? rotateRight(tree, tree.left) : updateMaxEnd(tree)
  }
  tree.right = insert(tree.right, node)
  return tree.right.priority < tree.priority ? rotateLeft(tree, tree.right) : updateMaxEnd(tree)
}

function remove<Watcher>(tree: Tree<Watcher>, start: Uint8Array, order: number): Tree<Watcher> {
  if (tree === undefined) return undefined
  const side = compareNodes(start, order, tree)
  if (side === 0) return merge(tree.left, tree.right)
  if (side < 0) tree.left = remove(tree.left, start, order)
  else tree.right = remove(tree.right, start, order)
  return updateMaxEnd(tree)
}

/** Joins two trees. Every node of the first must sort before every node of the second. */
function merge<Watcher>(first: Tree<Watcher>, second: Tree<Watcher>): Tree<Watcher> {
  if (first === undefined) return second
  if (second === undefined) return first
  if (first.priority < second.priority) {
    first.right = merge(first.right, second)
    return updateMaxEnd(first)
  }
  second.left = merge(first, second.left)
  return updateMaxEnd(second)
}

function rotateRight<Watcher>(node: Node<Watcher>, left: Node<Watcher>): Node<Watcher> {
  node.left = left.right
  left.right = updateMaxEnd(node)
  return updateMaxEnd(left)
}

function rotateLeft<Watcher>(node: Node<Watcher>, right: Node<Watcher>): Node<Watcher> {
  node.right = right.left
  right.left = updateMaxEnd(node)
  return updateMaxEnd(right)
}

function compareNodes<Watcher>(start: Uint8Array, order: number, node: Node<Watcher>): number {
  return compareKeys(start, node.start) || order - node.order
}

/** Recomputes a node's `maxEnd` from its children. */
function updateMaxEnd<Watcher>(node: Node<Watcher>): Node<Watcher> {
  let last = node.end
  for (const child of [node.left, node.right]) {
    if (last === undefined) break
    if (child === undefined) continue
    const { maxEnd } = child
    if (maxEnd === undefined || compareKeys(maxEnd, last) > 0) last = maxEnd
  }
  node.maxEnd = last
  return node
}
