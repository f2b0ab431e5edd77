/**
 * Checks the invariants of a learned index and computes statistics on its shape.
 *
 * 1. Each entry's head equals the 8 bytes of its key or separator that follow the node's prefix. Heads are
 *    non-decreasing within a node.
 * 2. Keys ascend strictly within and across linked leaves, and lie between the enclosing separators.
 * 3. All keys of a leaf start with its prefix, as do all separators of a branch except the first, which is empty.
 * 4. Only the root may be an empty leaf. All leaves are at the same depth. Subtree counts are exact.
 *
 * A node's prefix is the bytes that all its keys start with. An entry's head is the only part of its key that it
 * stores.
 */

import { assert } from '@orbitkv/base'
import { compareKeys } from '@orbitkv/bytes'
import { headWord } from './learned-search.ts'
import type { LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  kindPlain,
  lowestWord,
  noNode,
  noString,
  nodeBase,
  nodeBlockWords,
  nodeCount,
  nodeErrorMax,
  nodeKind,
  nodeInitialCount,
  nodeLevel,
  nodeLimit,
  nodeNext,
  nodePrefixBytes,
  nodePrevious,
  nodeSlots,
  nodeSteps,
  slotA,
  slotWords,
} = nodeLayout

export interface TreeShape {
  /** Nodes from the root to a leaf. */
  readonly depth: number
  readonly leaves: number
  readonly branches: number
  /** Nodes that are searched without a model. */
  readonly plainNodes: number
  /** Empty slots in leaves. */
  readonly gaps: number
  /**
   * Mean prediction error of the leaf models, as the bit length of the distance between an entry's predicted and actual
   * slot.
   */
  readonly errorBitsMean: number
  /** The largest prediction error, in slots, among leaves that use their model. */
  readonly errorSlotsMax: number
}

/**
 * Estimates the tree's shape from at most `nodesMax` evenly spaced nodes; exact if there are no more. Reads only node
 * headers.
 */
export function shapeOf(tree: LearnedTree, nodesMax: number): TreeShape {
  const nodes = tree.pool.nodesEnd - 1
  const step = Math.max(1, Math.ceil(nodes / nodesMax))
  let leaves = 0
  let branches = 0
  let plainNodes = 0
  let slots = 0
  let initialCount = 0
  let bits = 0
  let errorSlotsMax = 0
  for (let node = 1; node <= nodes; node += step) {
    if (tree.word(node, nodeBlockWords) === 0) continue
    const isPlain = tree.word(node, nodeKind) === kindPlain
    if (isPlain) plainNodes++
    if (tree.word(node, nodeLevel) > 0) {
      branches++
      continue
    }
    leaves++
    slots += tree.word(node, nodeSlots)
    initialCount += tree.word(node, nodeInitialCount)
    bits += tree.word(node, nodeSteps)
    if (!isPlain) errorSlotsMax = Math.max(errorSlotsMax, tree.word(node, nodeErrorMax))
  }
  return {
    depth: tree.height + 1,
    leaves: leaves * step,
    branches: branches * step,
    plainNodes: plainNodes * step,
    gaps: Math.max(0, slots * step - tree.size),
    errorBitsMean: initialCount === 0 ? 0 : bits / initialCount,
    errorSlotsMax,
  }
}

interface Entry {
  readonly slot: number
  readonly high: number
  readonly low: number
  readonly a: number
  readonly b: number
}

function* entriesOf(tree: LearnedTree, node: number): Iterable<Entry> {
  const words = tree.wordsOf(node)
  const base = tree.word(node, nodeBase)
  for (let slot = 0; slot < tree.word(node, nodeSlots); slot++) {
    const at = base + slot * slotWords
    const [high, low, a, b] = words.subarray(at, at + slotWords) as unknown as [number, number, number, number]
    if (a !== 0) yield { slot, high, low, a, b }
  }
}

export function checkTree(tree: LearnedTree): void {
  tree.known = 0
  const checker = new Checker(tree)
  const entries = checker.visit(tree.root, tree.height, undefined, undefined)
  assert(entries === tree.size, 'the size is the number of entries')
  assert(tree.word(checker.lastLeaf, nodeNext) === noNode, 'the last leaf has no successor')
}

type Bound = Uint8Array | undefined

class Checker {
  readonly #tree: LearnedTree
  lastLeaf = noNode
  #lastKey: Bound

  constructor(tree: LearnedTree) {
    this.#tree = tree
  }

  /** Checks a subtree whose keys must lie in [from, to) and returns its number of entries. */
  visit(node: number, level: number, from: Bound, to: Bound): number {
    const tree = this.#tree
    assert(tree.word(node, nodeLevel) === level, 'the level of a node matches its depth')
    this.#checkSlots(node)
    return level === 0 ? this.#visitLeaf(node, from, to) : this.#visitBranch(node, level, from, to)
  }

  #checkSlots(node: number): void {
    const tree = this.#tree
    const words = tree.wordsOf(node)
    const base = tree.word(node, nodeBase)
    const slots = tree.word(node, nodeSlots)
    let count = 0
    for (let slot = 0, at = base; slot < slots; slot++, at += slotWords) {
      if (words[at + slotA] !== 0) count++
      if (slot === 0) continue
      const [high, before] = [words[at], words[at - slotWords]]
      const isInOrder = high > before || (high === before && words[at + 1] >= words[at + 1 - slotWords])
      assert(isInOrder, 'heads never descend')
    }
    assert(count === tree.word(node, nodeCount), 'the count of a node matches its entries')
    assert(tree.word(node, nodeLimit) <= slots, 'the limit of a node is within its slots')
  }

  #visitBranch(node: number, level: number, from: Bound, to: Bound): number {
    const tree = this.#tree
    const entries = [...entriesOf(tree, node)]
    assert(entries.length > 0, 'a branch has a child')
    const first = entries[0]
    assert(first.high === lowestWord && first.low === lowestWord, 'the first child has the lowest head')
    assert(first.b === noString, 'the first child has no separator')
    let below = 0
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]
      const lower = i === 0 ? from : this.#separator(entry.b)
      const upper = i + 1 < entries.length ? this.#separator(entries[i + 1].b) : to
      if (i > 0) this.#checkHead(node, entry, lower as Uint8Array)
      const within = this.visit(entry.a, level - 1, lower, upper)
      assert(within === tree.wordsOf(node)[tree.countAt(node, entry.slot)], 'the subtree count of a child is exact')
      below += within
    }
    return below
  }

  #visitLeaf(node: number, from: Bound, to: Bound): number {
    const tree = this.#tree
    let entries = 0
    assert(tree.word(node, nodePrevious) === this.lastLeaf, 'a leaf is linked to the one before it')
    if (this.lastLeaf !== noNode)
      assert(tree.word(this.lastLeaf, nodeNext) === node, 'the previous leaf is linked to this one')
    for (const entry of entriesOf(tree, node)) {
      const { bytes, keyStart, keyBytes } = tree.keys.keyAt(entry.a, entry.b)
      const key = bytes.slice(keyStart, keyStart + keyBytes)
      assert(from === undefined || compareKeys(from, key) <= 0, 'a key is not below its range')
      assert(to === undefined || compareKeys(key, to) < 0, 'a key is below the end of its range')
      assert(this.#lastKey === undefined || compareKeys(this.#lastKey, key) < 0, 'keys ascend strictly')
      this.#checkHead(node, entry, key)
      this.#lastKey = key
      entries++
    }
    assert(entries > 0 || node === tree.root, 'only the root may be an empty leaf')
    this.lastLeaf = node
    return entries
  }

  #checkHead(node: number, { high, low }: Entry, key: Uint8Array): void {
    const prefixBytes = this.#tree.word(node, nodePrefixBytes)
    assert(this.#tree.prefixOrder(node, key, 0, key.length) === 0, "a key begins with its node's prefix")
    assert(high === headWord(key, prefixBytes, key.length), 'the high half of a head is that of its key')
    assert(low === headWord(key, prefixBytes + 4, key.length), 'the low half of a head is that of its key')
  }

  #separator(id: number): Uint8Array {
    const { strings } = this.#tree
    const start = strings.startOf(id)
    return strings.chunkOf(id).slice(start, start + strings.lengthOf(id))
  }
}
