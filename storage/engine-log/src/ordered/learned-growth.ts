/**
 * Growth policy of the learned index: when to rebuild, enlarge or split a node, and where.
 *
 * Each node has a model that predicts a key's slot from the 8 key bytes after the node's shared prefix. When a node is
 * full, its model is fitted again. If the model then finds entries in few steps, the node grows slightly, up to a size
 * that keeps inserts short. If the model is poor or many keys have the same 8 bytes, the node must stay small. It then
 * splits between the two adjacent keys that are farthest apart, so each part is more linear or has a longer prefix.
 *
 * A split needs a free slot only in the parent, so full branches on the path are grown first, one per call. A large
 * group of keys with the same 8 bytes gets its own leaf. A leaf with sequential inserts in its middle (a run) splits at
 * the insertion point or moves its free slots (gaps) there; see learned-runs.ts.
 */

import { assert } from '@orbitkv/base'
import type { LeafCopy } from './leaf-copy.ts'
import {
  branchSlotsMax,
  densityInitial,
  fillTrailingGaps,
  isSpread,
  type Layout,
  roundUp,
  type Shape,
  slotsMin,
  stepsMaxFor,
} from './learned-layout.ts'
import { isAtRun, moveTail, openRun, runLeafSlots } from './learned-runs.ts'
import { headDistance, headWord, modelInput, predictSlot } from './learned-search.ts'
import { Stretch } from './learned-stretch.ts'
import { heightMax, type LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  headBytes,
  headerShift,
  highestWord,
  kindPlain,
  lowestWord,
  modelShift,
  noNode,
  noString,
  nodeAppended,
  nodeBase,
  nodeBaseHigh,
  nodeBaseLow,
  nodeCount,
  nodeIntercept,
  nodeKind,
  nodeInitialCount,
  nodeLevel,
  nodeLimit,
  nodeNext,
  nodePrefix,
  nodePrefixBytes,
  nodePrepended,
  nodePrevious,
  nodeSlope,
  nodeSlots,
  nodeSteps,
  nodeWork,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

/** Maximum slots of a leaf. Slightly under 1024, so that power-of-two chunks hold whole leaves with little waste. */
const leafSlotsMax = 1008
/** Maximum slots of a leaf whose model predicts slots poorly. This keeps its binary search within a few cache lines. */
const leafSlotsPoor = 96
/** Maximum slots of a branch with a poor model. It is higher because saving a tree level is worth a longer search. */
const branchSlotsPoor = 512
/** A node is rebuilt once inserts have shifted this many entries per slot, on average, since its last rebuild. */
const workPerSlot = 4
/**
 * A growing leaf scales up its existing model, unless searches average more steps than this. Then it fits a new one.
 */
const stepsStretched = 1.6
/** A node of maximum size splits once more than this fraction of its slots is occupied. */
const densitySplit = 0.7
/** Replaces `densitySplit` for a node whose keys arrive in sorted order. */
const densityFollowed = 0.9
/**
 * After this many appends, a leaf counts as receiving a run of in-order keys. A key whose predicted slot is this many
 * slots past the end of the run starts a new run.
 */
const runSlotsMin = 64
/** A node prefers to split between two adjacent keys that are more than this many times the mean distance apart. */
const wideDistance = 16
/**
 * A tie is a pair of adjacent keys with the same 8 bytes after the node's prefix. If more than 1/`tiesTightened` of a
 * node's keys tie, its prefix is lengthened. If more than 1/`tiesPoor` still do, its model counts as poor.
 */
const tiesTightened = 8
const tiesPoor = 4
/**
 * This many keys with the same 8 bytes after the prefix get their own leaf: its header costs less than comparing their
 * full keys in the log.
 */
const tiesSeparated = 12

/** A key that cannot be inserted until its leaf has grown or split. Its record is already in the log. */
export interface PendingInsert {
  readonly leaf: number
  /** The insertion point: all smaller entries of the leaf precede this slot. */
  readonly insertSlot: number
  /** Negative if the key precedes all the leaf's entries, positive if it follows them all, otherwise 0. */
  readonly side: number
  /** Whether the key should get a leaf of its own. */
  readonly needsOwnLeaf: boolean
  readonly segment: number
  readonly offset8: number
}

export class Growth {
  readonly #tree: LearnedTree
  readonly #layout: Layout
  readonly #stretching: Stretch

  constructor(tree: LearnedTree, layout: Layout) {
    this.#tree = tree
    this.#layout = layout
    this.#stretching = new Stretch(tree)
    layout.layOut(tree.root, 0, 0, slotsMin, 'spread')
  }

  isFull(node: number): boolean {
    const { header } = this.#tree.pool
    const at = node << headerShift
    return (
      header[at + nodeCount] >= header[at + nodeLimit] || header[at + nodeWork] > header[at + nodeSlots] * workPerSlot
    )
  }

  /**
   * Whether a leaf has been filling in key order, but a new key's predicted slot (`near`) is far past its last entry.
   */
  isNewRun(leaf: number, insertSlot: number, near: number): boolean {
    if (near <= insertSlot + runSlotsMin) return false
    const tree = this.#tree
    if (tree.word(leaf, nodeAppended) < runSlotsMin) return false
    const at = tree.word(leaf, nodeBase) + insertSlot * slotWords
    return insertSlot < tree.word(leaf, nodeSlots) && isUntouched(tree.wordsOf(leaf), at)
  }

  /** Takes one step towards making room for a key. The caller must search for the key again afterwards. */
  grow(pending: PendingInsert, key: Uint8Array, start: number, end: number): void {
    const tree = this.#tree
    const { leaf, insertSlot, side, needsOwnLeaf, segment, offset8 } = pending
    for (let level = tree.height; level > 0; level--) {
      const branch = tree.pathNode[level]
      if (!this.isFull(branch)) continue
      this.#grow(branch, this.#shapeOf(branch))
      return
    }
    const isRun = !needsOwnLeaf && side >= 0 && isAtRun(tree, leaf, insertSlot, segment, offset8)
    const isSmall = tree.word(leaf, nodeSlots) < runLeafSlots
    if (needsOwnLeaf) this.#splitAtEdge(leaf, key, start, end, side, slotsMin)
    else if (isRun && side === 0 && isSmall) openRun(tree, leaf, insertSlot)
    else if (isRun && side === 0) this.#splitAtRun(leaf, insertSlot, key.slice(start, end))
    else if (isRun && !isSmall && tree.word(leaf, nodeNext) !== noNode) {
      this.#splitAtEdge(leaf, key, start, end, side, runLeafSlots)
    } else this.#growLeaf(leaf, key, start, end, side)
  }

  /** Splits a leaf where keys are being inserted in order. Later entries move to a new leaf, to make room for more. */
  #splitAtRun(leaf: number, insertSlot: number, added: Uint8Array): void {
    const tree = this.#tree
    const slots = tree.word(leaf, nodeSlots)
    const first = tree.slotFrom(leaf, insertSlot)
    const count = tree.word(leaf, nodeCount) - tree.entriesBefore(leaf, first)
    // If few entries follow the insertion point, the new key and its successors go to the new leaf as well.
    const isNearEnd = slots - first <= runLeafSlots >>> 2
    const separator = isNearEnd
      ? this.#separate(
          this.#keyIn(leaf, tree.slotBefore(tree.wordsOf(leaf), tree.word(leaf, nodeBase), insertSlot)),
          added,
        )
      : this.#separate(added, this.#keyIn(leaf, first))
    const right = tree.pool.make(0)
    this.#linkAfter(leaf, right)
    this.#copyPrefix(leaf, right)
    if (isNearEnd) moveTail(tree, leaf, right, first, count, runLeafSlots, 'gaps-after')
    else moveTail(tree, leaf, right, first, count, roundUp(slots - first + 1), 'spread')
    this.#addChild(1, leaf, right, separator, count)
  }

  /** Appends a leaf whose entries are all at or above `separator`. The first leaf reuses the existing root. */
  append(leaf: LeafCopy, separator: Uint8Array): void {
    const tree = this.#tree
    const layout = this.#layout
    const isFirst = tree.size === 0
    const added = isFirst ? tree.root : tree.pool.make(0)
    tree.setWord(added, nodePrefix, tree.strings.keep(leaf.prefix, 0, leaf.prefix.length))
    tree.setWord(added, nodePrefixBytes, leaf.prefix.length)
    layout.take(leaf)
    layout.layOutLikeLast(added, Math.max(leaf.count, Math.min(leafSlotsMax, leaf.slots)))
    if (!isFirst) {
      const last = this.#prepareAppend(separator)
      this.#linkAfter(last, added)
      this.#addChild(1, last, added, tree.strings.keep(separator, 0, separator.length), 0)
      tree.headPrefix = -1
      tree.descend(separator, 0, separator.length)
    }
    tree.addToPath(leaf.count)
  }

  /** Returns the last leaf, after making room in every branch on the path to it. */
  #prepareAppend(separator: Uint8Array): number {
    const tree = this.#tree
    for (;;) {
      tree.headPrefix = -1
      const last = tree.descend(separator, 0, separator.length)
      let full = noNode
      for (let level = tree.height; level > 0 && full === noNode; level--) {
        const branch = tree.pathNode[level]
        if (this.isFull(branch)) full = branch
      }
      if (full === noNode) return last
      this.#grow(full, this.#shapeOf(full))
    }
  }

  /** Chooses where to put a node's free slots, based on where entries have been inserted since its last rebuild. */
  #shapeOf(node: number): Shape {
    const tree = this.#tree
    const inserted = tree.word(node, nodeCount) - tree.word(node, nodeInitialCount)
    const most = inserted - (inserted >>> 3)
    if (most > 0 && tree.word(node, nodeAppended) >= most) return 'gaps-after'
    if (most > 0 && tree.word(node, nodePrepended) >= most) return 'gaps-before'
    return 'spread'
  }

  #growLeaf(leaf: number, key: Uint8Array, start: number, end: number, side: number): void {
    const tree = this.#tree
    const shape = this.#shapeOf(leaf)
    const follows = (shape === 'gaps-after' && side > 0) || (shape === 'gaps-before' && side < 0)
    const slots = tree.word(leaf, nodeSlots)
    const largest = tree.word(leaf, nodeKind) === kindPlain ? leafSlotsPoor : leafSlotsMax
    // If the leaf is below its entry limit, it is here because inserts have shifted too many entries. If instead keys
    // arriving in order have filled a leaf of maximum size, they continue in a new leaf and this one stays full.
    const hasShiftedTooMuch = tree.word(leaf, nodeCount) < tree.word(leaf, nodeLimit)
    if (hasShiftedTooMuch && !follows && slots > leafSlotsPoor) this.#splitAtInsert(leaf)
    else if (follows && slots >= largest) this.#splitAtEdge(leaf, key, start, end, side, slotsMin)
    else if (follows || !this.#stretch(leaf)) this.#grow(leaf, follows ? shape : 'spread')
  }

  /** Splits a leaf just before the key being inserted, because earlier inserts have used up the free slots there. */
  #splitAtInsert(leaf: number): void {
    const layout = this.#layout
    const { high, low } = this.#tree
    layout.gather(leaf)
    const { count } = layout
    let insertSlot = 0
    for (; insertSlot < count; insertSlot++) {
      const own = layout.high[insertSlot]
      if (own > high || (own === high && layout.low[insertSlot] >= low)) break
    }
    this.#split(leaf, Math.min(Math.max(insertSlot, 1), count - 1), slotsMin, 'spread-with-end')
  }

  /** Enlarges or splits a full leaf without refitting its model. Returns false if the leaf needs a full rebuild. */
  #stretch(leaf: number): boolean {
    const tree = this.#tree
    const count = tree.word(leaf, nodeCount)
    if (count < tree.word(leaf, nodeLimit)) return false
    const slots = roundUp((count + 1) / densityInitial)
    if (tree.word(leaf, nodeKind) === kindPlain) {
      if (slots > leafSlotsPoor) return false
      return this.#layout.layOutEvenly(leaf, slots, Math.floor(count / tiesPoor))
    }
    if (tree.word(leaf, nodeSteps) > stepsStretched * tree.word(leaf, nodeInitialCount)) return false
    if (slots <= leafSlotsMax) return this.#stretching.enlarge(leaf, slots) <= stepsStretched
    this.#divide(leaf)
    return true
  }

  /** Splits a leaf near the middle without refitting: both halves get a scaled copy of its model. */
  #divide(leaf: number): void {
    const tree = this.#tree
    const count = tree.word(leaf, nodeCount)
    const words = tree.wordsOf(leaf)
    const base = tree.word(leaf, nodeBase)
    let last = base - slotWords
    let at = base
    const keep = unevenHalf(leaf, count)
    for (let left = keep; ; at += slotWords) {
      if (words[at + slotA] === 0) continue
      if (left-- === 0) break
      last = at
    }
    const below = this.#layout.keyAt(words[last + slotA], words[last + slotB])
    const above = this.#layout.keyAt(words[at + slotA], words[at + slotB])
    const separator = this.#separate(below, above)
    const right = tree.pool.make(0)
    this.#linkAfter(leaf, right)
    this.#copyPrefix(leaf, right)
    this.#stretching.divide(leaf, right, (at - base) / slotWords, count - keep)
    this.#addChild(1, leaf, right, separator, count - keep)
  }

  /** Rebuilds a node with more slots, or splits it. */
  #grow(node: number, shape: Shape): void {
    const tree = this.#tree
    const layout = this.#layout
    const isBranch = tree.word(node, nodeLevel) > 0
    layout.gather(node)
    const { count } = layout
    const first = isBranch ? 1 : 0
    let ties = layout.countTies(first, count)
    if (ties * tiesTightened > count && layout.extendPrefix(node, 0, count)) ties = layout.countTies(first, count)
    const wanted = isSpread(shape) ? Math.ceil((count + 1) / densityInitial) : 2 * (count + 1)
    const most = isBranch ? branchSlotsMax : leafSlotsMax
    let slots = Math.min(roundUp(wanted), most)
    const fullest = isSpread(shape) ? densitySplit : densityFollowed
    if (!isBranch && this.#isCrowded(0, count, ties)) {
      this.#split(node, layout.headBoundary(), slotsMin, shape)
      return
    }
    const isPoor = layout.fit(isBranch, 0, count, slots, shape) > stepsMaxFor(shape) || ties * tiesPoor > count
    const poorSlotsMax = isBranch ? branchSlotsPoor : leafSlotsPoor
    if (isPoor && slots > poorSlotsMax) {
      slots = poorSlotsMax
      if (count <= slots * fullest) layout.fit(isBranch, 0, count, slots, shape)
    }
    if (count <= slots * fullest) layout.layOutFitted(node, 0, count, slots, shape)
    else this.#split(node, this.#splitPoint(node, isPoor, shape), isPoor ? slots : tree.word(node, nodeSlots), shape)
  }

  /**
   * Whether many, but not all, entries of a leaf have the same 8 bytes after its prefix. In a leaf of their own, a
   * longer prefix would distinguish them.
   */
  #isCrowded(from: number, to: number, ties: number): boolean {
    if (ties < tiesSeparated) return false
    const most = this.#layout.longestTie(from, to)
    return most >= tiesSeparated && most < to - from
  }

  /** The number of entries that a splitting node keeps. */
  #splitPoint(node: number, isPoor: boolean, shape: Shape): number {
    const layout = this.#layout
    const { count, high, low } = layout
    const { at, distance } = layout.widestSplit()
    const last = count - 1
    const whole = headDistance(high[last], low[last], high[1], low[1])
    if (isPoor || distance * count > whole * wideDistance) return at
    if (shape === 'gaps-after') return count - (count >>> 3)
    return unevenHalf(node, count)
  }

  /** Splits a node, which keeps its first `keep` entries. The caller must have copied them out with `Layout.gather`. */
  #split(node: number, keep: number, slots: number, shape: Shape): void {
    const tree = this.#tree
    const layout = this.#layout
    const { count } = layout
    const level = tree.word(node, nodeLevel)
    const most = tree.word(node, nodeSlots)
    const right = tree.pool.make(level)
    let separator: number
    if (level === 0) {
      separator = this.#separate(this.#leafKey(keep - 1), this.#leafKey(keep))
      this.#linkAfter(node, right)
    } else {
      separator = layout.b[keep]
      layout.high[keep] = layout.low[keep] = lowestWord
      layout.b[keep] = noString
    }
    this.#copyPrefix(node, right)
    let entries = 0
    for (let i = keep; i < count; i++) entries += level === 0 ? 1 : layout.below[i]
    this.#layOutPart(right, keep, count, slots, most, shape === 'spread-with-end' ? 'spread' : shape)
    this.#layOutPart(node, 0, keep, slots, most, shape === 'gaps-after' ? 'spread' : shape)
    this.#addChild(level + 1, node, right, separator, entries)
  }

  #layOutPart(node: number, from: number, to: number, slots: number, most: number, shape: Shape): void {
    const layout = this.#layout
    const isBranch = this.#tree.word(node, nodeLevel) > 0
    const first = isBranch ? from + 1 : from
    const count = to - from
    if (layout.countTies(first, to) * tiesTightened > count) layout.extendPrefix(node, from, to)
    // If many keys have the same 8 bytes after the prefix, leave almost no gaps, so that the leaf soon splits again.
    const isCrowded = !isBranch && this.#isCrowded(from, to, layout.countTies(first, to))
    const wanted = isCrowded ? roundUp(count + 1) : Math.max(slots, roundUp((count + 1) / densityInitial))
    layout.layOut(node, from, to, Math.min(most, wanted), shape)
  }

  #linkAfter(leaf: number, right: number): void {
    const tree = this.#tree
    const next = tree.word(leaf, nodeNext)
    tree.setWord(right, nodeNext, next)
    tree.setWord(right, nodePrevious, leaf)
    tree.setWord(leaf, nodeNext, right)
    if (next !== noNode) tree.setWord(next, nodePrevious, right)
  }

  #copyPrefix(from: number, to: number): void {
    const { strings } = this.#tree
    const prefix = this.#tree.word(from, nodePrefix)
    if (prefix === noString) return
    const start = strings.startOf(prefix)
    const bytes = strings.lengthOf(prefix)
    const copy = strings.chunkOf(prefix).slice(start, start + bytes)
    this.#tree.setWord(to, nodePrefix, strings.keep(copy, 0, bytes))
    this.#tree.setWord(to, nodePrefixBytes, bytes)
  }

  /** Returns the full key of entry `i` of the leaf that was last copied out with `Layout.gather`. */
  #leafKey(i: number): Uint8Array {
    const layout = this.#layout
    return layout.keyAt(layout.a[i], layout.b[i])
  }

  /** Stores the shortest string that is greater than `below` and at most `above`, and returns its id. */
  #separate(below: Uint8Array, above: Uint8Array): number {
    let shared = 0
    while (shared < below.length && below[shared] === above[shared]) shared++
    return this.#tree.strings.keep(above, 0, shared + 1)
  }

  /**
   * Adds an empty leaf of at least `newSlotsMin` slots next to `leaf`, for a key that precedes or follows all of its
   * entries.
   */
  #splitAtEdge(leaf: number, key: Uint8Array, start: number, end: number, side: number, newSlotsMin: number): void {
    const tree = this.#tree
    const layout = this.#layout
    const added = key.slice(start, end)
    const right = tree.pool.make(0)
    const isFollowed =
      tree.word(leaf, nodeSlots) >= leafSlotsPoor &&
      tree.word(leaf, nodeKind) !== kindPlain &&
      tree.prefixOrder(leaf, key, start, end) === 0
    const isLast = side > 0 ? tree.word(leaf, nodeNext) === noNode : tree.word(leaf, nodePrevious) === noNode
    const slots = isFollowed && isLast ? tree.word(leaf, nodeSlots) : newSlotsMin
    const count = tree.word(leaf, nodeCount)
    const edge = this.#edgeKey(leaf, side)
    const separator = side > 0 ? this.#separate(edge, added) : this.#separate(added, edge)
    const slope = tree.pool.models[(leaf << modelShift) + nodeSlope]
    const kind = tree.word(leaf, nodeKind)
    this.#linkAfter(leaf, right)
    this.#copyPrefix(leaf, right)
    let empty = right
    if (side < 0) {
      layout.gather(leaf)
      layout.layOut(right, 0, count, roundUp(count), 'gaps-before')
      empty = leaf
    }
    if (side > 0 && count * 4 < tree.word(leaf, nodeSlots) * 3) {
      layout.gather(leaf)
      layout.layOut(leaf, 0, count, roundUp(count), 'gaps-after')
    }
    if (side > 0) this.#resetTrailingGaps(leaf)
    layout.layOut(empty, 0, 0, slots, side > 0 ? 'gaps-after' : 'gaps-before')
    if (isFollowed) {
      // The next keys probably continue the same pattern, so reuse the model.
      const at = empty << headerShift
      const prefixBytes = tree.word(empty, nodePrefixBytes)
      tree.setWord(empty, nodeBaseHigh, headWord(key, start + prefixBytes, end))
      tree.setWord(empty, nodeBaseLow, headWord(key, start + prefixBytes + headBytes / 2, end))
      tree.pool.header[at + nodeKind] = kind
      tree.pool.models[(empty << modelShift) + nodeSlope] = slope
      const high = tree.word(empty, nodeBaseHigh)
      const low = tree.word(empty, nodeBaseLow)
      const origin = slope * modelInput(tree.pool, empty, high, low)
      tree.pool.models[(empty << modelShift) + nodeIntercept] = (side > 0 ? 0 : slots - 1) - origin + 1e-6
    } else tree.dropPrefix(empty)
    this.#addChild(1, leaf, right, separator, side > 0 ? 0 : count)
  }

  /** The key of a leaf's last entry, or of its first if `side` is negative. */
  #edgeKey(leaf: number, side: number): Uint8Array {
    const tree = this.#tree
    const words = tree.wordsOf(leaf)
    const last = () => tree.slotBefore(words, tree.word(leaf, nodeBase), tree.word(leaf, nodeSlots))
    return this.#keyIn(leaf, side > 0 ? last() : tree.firstSlot(leaf))
  }

  /** The key of the entry in a slot of a leaf. */
  #keyIn(leaf: number, slot: number): Uint8Array {
    const words = this.#tree.wordsOf(leaf)
    const at = this.#tree.word(leaf, nodeBase) + slot * slotWords
    return this.#layout.keyAt(words[at + slotA], words[at + slotB])
  }

  /**
   * Resets the free slots after a leaf's last entry. They may still hold bytes of removed keys, which could sort above
   * the separator key between this leaf and its new right neighbour.
   */
  #resetTrailingGaps(leaf: number): void {
    const tree = this.#tree
    const words = tree.wordsOf(leaf)
    const base = tree.word(leaf, nodeBase)
    const slots = tree.word(leaf, nodeSlots)
    const firstGap = tree.slotBefore(words, base, slots) + 1
    fillTrailingGaps(words, base + firstGap * slotWords, base + slots * slotWords)
  }

  /**
   * After a split, adds the new node `right` to the parent of `left`, which is at `level` of the last search path.
   * `entries` is the number of entries that moved from `left` to `right`.
   */
  #addChild(level: number, left: number, right: number, separator: number, entries: number): void {
    const tree = this.#tree
    const { strings } = tree
    if (level > tree.height) this.#addRoot(level, entries)
    const parent = tree.pathNode[level]
    const chunk = strings.chunkOf(separator)
    const start = strings.startOf(separator)
    const end = start + strings.lengthOf(separator)
    tree.known = 0
    if (tree.prefixOrder(parent, chunk, start, end) !== 0) this.#shortenPrefix(parent, chunk, start, end)
    tree.headPrefix = -1
    const slot = tree.childFor(parent, chunk, start, end)
    tree.headPrefix = -1
    const words = tree.wordsOf(parent)
    const base = tree.word(parent, nodeBase)
    const slots = tree.word(parent, nodeSlots)
    assert(words[base + slot * slotWords + slotA] === left, 'a split node is in its parent')
    const count = tree.countAt(parent, slot)
    words[count] = words[count] - entries
    const prefixBytes = tree.word(parent, nodePrefixBytes)
    const high = headWord(chunk, start + prefixBytes, end)
    const low = headWord(chunk, start + prefixBytes + headBytes / 2, end)
    let insertSlot = slot + 1
    for (
      let at = base + insertSlot * slotWords;
      insertSlot < slots && words[at + slotA] === 0;
      insertSlot++, at += slotWords
    ) {
      if (words[at] > high || (words[at] === high && words[at + 1] >= low)) break
    }
    this.countEdgeInsert(parent, insertSlot)
    const near = predictSlot(tree.pool, parent, high, low)
    const inserted = tree.insert(parent, insertSlot, near, high, low, right, separator)
    tree.wordsOf(parent)[tree.countAt(parent, inserted)] = entries
  }

  #addRoot(level: number, entries: number): void {
    const tree = this.#tree
    const layout = this.#layout
    assert(level < heightMax, 'the tree is below its maximum height')
    const root = tree.pool.make(level)
    layout.high[0] = layout.low[0] = lowestWord
    layout.a[0] = tree.root
    layout.b[0] = noString
    layout.below[0] = tree.entriesOf(tree.root) + entries
    layout.layOut(root, 0, 1, slotsMin, 'spread')
    tree.root = root
    tree.height = level
    tree.pathNode[level] = root
  }

  /** Shortens a branch's prefix to the part that a new separator shares. */
  #shortenPrefix(branch: number, key: Uint8Array, start: number, end: number): void {
    const tree = this.#tree
    const layout = this.#layout
    const { strings } = tree
    const prefix = tree.word(branch, nodePrefix)
    const from = strings.startOf(prefix)
    const bytes = strings.chunkOf(prefix)
    let shared = 0
    while (start + shared < end && shared < strings.lengthOf(prefix) && bytes[from + shared] === key[start + shared])
      shared++
    layout.gather(branch)
    layout.setPrefix(branch, key.slice(start, start + shared), shared)
    layout.recomputeHeads(true, 1, layout.count, shared)
    layout.layOut(branch, 0, layout.count, tree.word(branch, nodeSlots), 'spread')
  }

  /** Updates the node's count of appends or prepends, if an insert at `insertSlot` follows or precedes all entries. */
  countEdgeInsert(node: number, insertSlot: number): void {
    const tree = this.#tree
    const words = tree.wordsOf(node)
    const at = tree.word(node, nodeBase) + insertSlot * slotWords
    let field: number
    if (insertSlot === tree.word(node, nodeSlots) || isUntouched(words, at)) {
      field = nodeAppended
    } else if (insertSlot === 0 || (words[at - slotWords + slotA] === 0 && words[at - slotWords] === lowestWord)) {
      field = nodePrepended
    } else return
    tree.setWord(node, field, tree.word(node, field) + 1)
  }
}

/**
 * The number of entries that a node keeps when it splits near the middle. The point varies by node: with exact halves,
 * leaves that fill at the same rate would all split at once and leave the index half empty.
 */
function unevenHalf(node: number, count: number): number {
  const fraction = (Math.imul(node, 0x9e3779b1) >>> 0) / 2 ** 32
  return Math.floor(count * (0.35 + 0.3 * fraction))
}

/** Whether a slot is one of the gaps after the node's last entry, and has not been used since the node was rebuilt. */
function isUntouched(words: Int32Array, at: number): boolean {
  return words[at + slotA] === 0 && words[at] === highestWord && words[at + 1] === highestWord
}
