/**
 * Shrinks the learned index. A sparse node is rebuilt with fewer slots. Nodes are freed when empty and never merged,
 * following T. Johnson, D. Shasha, "B-trees with inserts and deletes: why free-at-empty is better than merge-at-half",
 * 1993.
 */

import { assert } from '@orbitkv/base'
import { densityInitial, type Layout, roundUp, slotsMin } from './learned-layout.ts'
import type { LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  lowestWord,
  noNode,
  noString,
  nodeBase,
  nodeCount,
  nodeNext,
  nodePrefix,
  nodePrevious,
  nodeSlots,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

/**
 * A node shrinks when this fraction of its slots or less is in use. Near the index memory limit, it shrinks at
 * `densitySparseShort` instead, and is rebuilt at `densityInitialShort`.
 */
const densitySparse = 0.25
const densitySparseShort = 0.6
const densityInitialShort = 0.8

export class Shrink {
  readonly #tree: LearnedTree
  readonly #layout: Layout

  constructor(tree: LearnedTree, layout: Layout) {
    this.#tree = tree
    this.#layout = layout
  }

  /** Shrinks or frees a leaf after one of its entries was removed. It must be the leaf that the last search reached. */
  afterRemove(leaf: number): void {
    const tree = this.#tree
    const count = tree.word(leaf, nodeCount)
    if (count > 0) this.#shrinkIfSparse(leaf)
    else if (tree.height > 0) this.#freeLeaf(leaf)
    else {
      tree.dropPrefix(leaf)
      this.#layout.layOut(leaf, 0, 0, slotsMin, 'spread')
    }
  }

  #shrinkIfSparse(node: number): void {
    const tree = this.#tree
    const count = tree.word(node, nodeCount)
    const slots = tree.word(node, nodeSlots)
    const isShort = tree.pool.isShort
    if (slots <= slotsMin || count > slots * (isShort ? densitySparseShort : densitySparse)) return
    this.#layout.gather(node)
    this.#layout.layOut(
      node,
      0,
      count,
      roundUp((count + 1) / (isShort ? densityInitialShort : densityInitial)),
      'spread',
    )
  }

  #freeLeaf(leaf: number): void {
    const tree = this.#tree
    const next = tree.word(leaf, nodeNext)
    const previous = tree.word(leaf, nodePrevious)
    if (previous !== noNode) tree.setWord(previous, nodeNext, next)
    if (next !== noNode) tree.setWord(next, nodePrevious, previous)
    this.#freeNode(leaf)
    for (let level = 1; level <= tree.height; level++) {
      const branch = tree.pathNode[level]
      this.#removeChild(branch, tree.pathSlot[level])
      if (tree.word(branch, nodeCount) > 0) {
        this.#shrinkIfSparse(branch)
        break
      }
      assert(level < tree.height, 'the root is never left without a child')
      this.#freeNode(branch)
    }
    while (tree.height > 0 && tree.word(tree.root, nodeCount) === 1) {
      const root = tree.root
      const at = tree.word(root, nodeBase) + tree.firstSlot(root) * slotWords
      tree.root = tree.wordsOf(root)[at + slotA]
      tree.height--
      this.#freeNode(root)
    }
  }

  #freeNode(node: number): void {
    this.#tree.strings.drop(this.#tree.word(node, nodePrefix))
    this.#tree.pool.free(node)
  }

  #removeChild(branch: number, slot: number): void {
    const tree = this.#tree
    const words = tree.wordsOf(branch)
    const base = tree.word(branch, nodeBase)
    const at = base + slot * slotWords
    const wasFirst = tree.firstSlot(branch) === slot
    tree.strings.drop(words[at + slotB])
    words[at + slotA] = 0
    tree.setWord(branch, nodeCount, tree.word(branch, nodeCount) - 1)
    if (!wasFirst || tree.word(branch, nodeCount) === 0) return
    // The next child becomes the first, and takes over the range below its separator.
    const first = tree.firstSlot(branch)
    tree.strings.drop(words[base + first * slotWords + slotB])
    words[base + first * slotWords + slotB] = noString
    for (let i = base; i <= base + first * slotWords; i += slotWords) words[i] = words[i + 1] = lowestWord
  }
}
