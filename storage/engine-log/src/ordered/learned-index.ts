/**
 * The ordered index of one keyspace: an adaptive tree of linear models over gapped arrays that maps each key to the
 * location of one of its records. Based on J. Ding et al., "ALEX: An Updatable Adaptive Learned Index", SIGMOD 2020,
 * extended to keys of any length.
 *
 * The index stores no full keys. A node stores its keys' common prefix and the next 8 bytes of each key (the head), and
 * reads the key from the log (`KeySource`) when heads are equal.
 *
 * See learned-tree.ts (descent), learned-search.ts (search within a node), learned-layout.ts (models),
 * learned-growth.ts, learned-stretch.ts, learned-runs.ts and learned-shrink.ts (resizing, splits and frees),
 * learned-pool.ts (memory) and learned-check.ts (invariants).
 *
 * `find` sets the current position. `insert`, `replace` and `remove` act on that position and may only follow a `find`.
 */

import { ChunkStore } from './chunk-store.ts'
import { IndexReferences } from './index-references.ts'
import type { KeySource } from './key-source.ts'
import { copySlots, type LeafCopy, type Locate, locateEntries } from './leaf-copy.ts'
import { checkTree, shapeOf, type TreeShape } from './learned-check.ts'
import { Growth } from './learned-growth.ts'
import { openLeafSlot } from './learned-insert.ts'
import { Layout } from './learned-layout.ts'
import { binaryBound, endOfTies, isHead, lowerBound, predictSlot } from './learned-search.ts'
import { Shrink } from './learned-shrink.ts'
import { LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  headerShift,
  highestWord,
  kindPlain,
  noNode,
  noString,
  nodeBase,
  nodeChunk,
  nodeCount,
  nodeKind,
  nodeNext,
  nodePrefixBytes,
  nodePrevious,
  nodeSlots,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

/** A point-in-time copy of a leaf's entries. */
export interface LeafEntries {
  /** The entries' locations, as (segment, offset8) pairs. */
  readonly locations: Uint32Array
  readonly slots: Uint32Array
}

/** Learns of each location that an entry points to. The constructor also takes the method under its older name, `note`. */
type References = Pick<IndexReferences, 'mark'>

export class LearnedIndex {
  readonly #keys: KeySource
  readonly #tree: LearnedTree
  readonly #layout: Layout
  readonly #growth: Growth
  readonly #shrink: Shrink
  readonly #references: References
  #changes = 0

  // The current position, set by the last find, and the slot that the model predicted.
  #leaf = noNode
  #slot = 0
  #near = 0

  // Finger search: a cached leaf, and a range of keys known to belong to it, given by two heads in the leaf's parent.
  // A search for a key in that range skips the descent from the root.
  #finger = noNode
  #fingerHigh = 0
  #fingerLow = 0
  #fingerEndHigh = 0
  #fingerEndLow = 0
  /**
   * Set by `find`: 0 if the key starts with the common prefix of its leaf, otherwise negative or positive as it sorts
   * before or after that prefix.
   */
  #outside = 0
  /** The location of the entry that the last find or step reached. */
  segment = 0
  offset8 = 0

  constructor(
    keys: KeySource,
    store: ChunkStore = new ChunkStore(),
    references: References | { note: References['mark'] } = new IndexReferences(),
  ) {
    this.#references = 'mark' in references ? references : { mark: references.note.bind(references) }
    this.#keys = keys
    this.#tree = new LearnedTree(keys, store)
    this.#layout = new Layout(this.#tree)
    this.#growth = new Growth(this.#tree, this.#layout)
    this.#shrink = new Shrink(this.#tree, this.#layout)
    this.#leaf = this.#tree.root
  }

  get size(): number {
    return this.#tree.size
  }

  /** Incremented by every insert and remove. A cursor seeks again when it changes. */
  get changeCount(): number {
    return this.#changes
  }

  get bytes(): number {
    return this.#tree.pool.bytes + this.#tree.strings.bytes
  }

  /** The part of `bytes` that is reused before more memory is allocated. */
  get reusableBytes(): number {
    return this.#tree.pool.reusableBytes
  }

  /**
   * Upper bound on the one-off allocations, such as node splits, that inserting `entries` keys may cause. It excludes
   * the cost per key, `entryBytesMax`.
   */
  stepBytesMax(entries: number): number {
    return this.#tree.pool.stepBytesMax(entries)
  }

  get height(): number {
    return this.#tree.height + 1
  }

  /** Looks up `key[start, end)`. If found, returns true and sets `segment` and `offset8` to its location. */
  find(key: Uint8Array, start: number, end: number): boolean {
    return this.#find(key, start, end, 0, 0)
  }

  /** Like `find`, but succeeds only if the key's entry has this location, and reads no record. */
  findAt(key: Uint8Array, start: number, end: number, segment: number, offset8: number): boolean {
    return this.#find(key, start, end, segment, offset8)
  }

  /**
   * Like `find`, for a key that is known to have an entry, but reads no record: if only one entry stores the key's 8 bytes,
   * it is the key's. Returns false if there are several or none; use `find` in that case.
   */
  findSole(key: Uint8Array, start: number, end: number): boolean {
    // No entry has this location, so the search stops at the first slot with the key's 8 bytes.
    this.#find(key, start, end, -1, 0)
    const tree = this.#tree
    const words = tree.wordsOf(this.#leaf)
    const [base, slots] = [tree.word(this.#leaf, nodeBase), tree.word(this.#leaf, nodeSlots)]
    let entries = 0
    for (let slot = this.#slot; slot < slots && isHead(words, base + slot * slotWords, tree.high, tree.low); slot++) {
      if (words[base + slot * slotWords + slotA] !== 0 && entries++ === 0) this.#slot = slot
    }
    return entries === 1 && this.#outside === 0
  }

  /** If `atSegment` is not 0, an entry is recognized by its location instead of its key. */
  #find(key: Uint8Array, start: number, end: number, atSegment: number, atOffset8: number): boolean {
    const tree = this.#tree
    tree.headPrefix = -1
    const leaf = this.#isNearFinger(key, start, end) ? this.#finger : this.#descend(key, start, end)
    const { header, chunks } = tree.pool
    const at = leaf << headerShift
    const words = chunks[header[at + nodeChunk]]
    const base = header[at + nodeBase]
    const slots = header[at + nodeSlots]
    const prefixBytes = header[at + nodePrefixBytes]
    if (tree.headPrefix !== prefixBytes) tree.readHead(key, start, end, prefixBytes)
    const { high, low } = tree
    this.#leaf = leaf
    this.#outside = 0
    let bound: number
    if (header[at + nodeKind] === kindPlain) {
      bound = binaryBound(words, base, 0, slots, high, low)
      this.#near = bound
    } else {
      const near = predictSlot(tree.pool, leaf, high, low)
      bound = lowerBound(words, base, slots, near, high, low)
      this.#near = near
    }
    this.#slot = bound
    let slot = bound
    while (slot < slots && isHead(words, base + slot * slotWords, high, low)) {
      const entry = base + slot * slotWords
      const segment = words[entry + slotA]
      const offset8 = words[entry + slotB]
      if (segment === 0 || (atSegment !== 0 && (segment !== atSegment || offset8 !== atOffset8))) {
        slot++
        continue
      }
      const order = atSegment === 0 ? this.#keys.compareKeyAt(segment, offset8, key, start, end) : 0
      if (order === 0) {
        this.#slot = slot
        this.segment = segment
        this.offset8 = offset8
        return true
      }
      if (order > 0) break
      return this.#findAmongTies(slot + 1, key, start, end)
    }
    return prefixBytes === 0 ? false : this.#notFound(key, start, end)
  }

  /** Whether a key is known to belong to the leaf that the previous search reached, so that no descent is needed. */
  #isNearFinger(key: Uint8Array, start: number, end: number): boolean {
    if (this.#finger === noNode) return false
    const tree = this.#tree
    const parent = tree.pathNode[1]
    const prefixBytes = tree.word(parent, nodePrefixBytes)
    tree.known = 0
    if (prefixBytes > 0 && tree.prefixOrder(parent, key, start, end) !== 0) return false
    // The last leaf has no upper separator, and so may hold keys without the parent's prefix.
    if (tree.word(this.#finger, nodeNext) !== noNode) tree.known = prefixBytes
    tree.readHead(key, start, end, prefixBytes)
    const { high, low } = tree
    if (high < this.#fingerHigh || (high === this.#fingerHigh && low <= this.#fingerLow)) return false
    return high < this.#fingerEndHigh || (high === this.#fingerEndHigh && low < this.#fingerEndLow)
  }

  #descend(key: Uint8Array, start: number, end: number): number {
    const leaf = this.#tree.descend(key, start, end)
    this.#finger = noNode
    if (leaf === this.#leaf) this.#pointAt(leaf)
    return leaf
  }

  /**
   * Remembers a leaf that two searches in a row have reached, so that the next search can skip the descent. Keys that
   * arrive in order will probably continue there.
   */
  #pointAt(leaf: number): void {
    const tree = this.#tree
    if (tree.height === 0) return
    const parent = tree.pathNode[1]
    const words = tree.wordsOf(parent)
    const base = tree.word(parent, nodeBase)
    const own = base + tree.pathSlot[1] * slotWords
    const isLast = tree.word(leaf, nodeNext) === noNode
    const next = isLast ? 0 : tree.slotFrom(parent, tree.pathSlot[1] + 1)
    // One bound of a branch's first or last child is in a higher branch.
    if (words[own + slotB] === noString || next === tree.word(parent, nodeSlots)) return
    this.#finger = leaf
    this.#fingerHigh = words[own]
    this.#fingerLow = words[own + 1]
    this.#fingerEndHigh = isLast ? highestWord : words[base + next * slotWords]
    this.#fingerEndLow = isLast ? highestWord : words[base + next * slotWords + 1]
  }

  /**
   * Ends a failed find. If the key does not share the leaf's prefix, moves the position to the proper end of the leaf.
   */
  #notFound(key: Uint8Array, start: number, end: number): false {
    const order = this.#tree.prefixOrder(this.#leaf, key, start, end)
    if (order !== 0) {
      this.#outside = order
      this.#slot = order < 0 ? 0 : this.#tree.word(this.#leaf, nodeSlots)
    }
    return false
  }

  /**
   * Finishes `find` when several entries store the same 8 key bytes as the search key. Binary searches them from slot
   * `first`, comparing the full keys from the log.
   */
  #findAmongTies(first: number, key: Uint8Array, start: number, end: number): boolean {
    const tree = this.#tree
    const leaf = this.#leaf
    const words = tree.wordsOf(leaf)
    const base = tree.word(leaf, nodeBase)
    let from = first
    let to = endOfTies(words, base, tree.word(leaf, nodeSlots), first - 1, tree.high, tree.low)
    while (from < to) {
      const middle = (from + to) >>> 1
      let slot = middle
      while (slot >= from && words[base + slot * slotWords + slotA] === 0) slot--
      if (slot < from) {
        from = middle + 1
        continue
      }
      const segment = words[base + slot * slotWords + slotA]
      const offset8 = words[base + slot * slotWords + slotB]
      const order = this.#keys.compareKeyAt(segment, offset8, key, start, end)
      if (order === 0) {
        this.#slot = slot
        this.segment = segment
        this.offset8 = offset8
        return true
      }
      if (order < 0) from = middle + 1
      else to = slot
    }
    this.#slot = from
    return this.#notFound(key, start, end)
  }

  /** After a successful find, points the entry to another location. */
  replace(segment: number, offset8: number): void {
    this.storeAt(this.#leaf, this.#slot, segment, offset8)
  }

  /** After a failed find, reads the keys that `insert` may need, for the sake of their misses. */
  readForInsert(): void {
    if (this.#growth.isFull(this.#leaf)) this.#layout.readKeysForGrowth(this.#leaf)
  }

  /** After a failed find of this key, adds it. The record must already be readable at its location. */
  insert(key: Uint8Array, start: number, end: number, segment: number, offset8: number): void {
    const tree = this.#tree
    const growth = this.#growth
    while (this.#outside !== 0 || growth.isFull(this.#leaf) || growth.isNewRun(this.#leaf, this.#slot, this.#near)) {
      this.#grow(key, start, end, segment, offset8)
    }
    const leaf = this.#leaf
    const { header, chunks } = tree.pool
    const { high, low } = tree
    const at = leaf << headerShift
    const words = chunks[header[at + nodeChunk]]
    const slot = openLeafSlot(words, header, leaf, this.#slot, this.#near, high, low)
    words[slot] = high
    words[slot + 1] = low
    words[slot + slotA] = segment
    words[slot + slotB] = offset8
    this.#references.mark(segment, offset8)
    header[at + nodeCount] = header[at + nodeCount] + 1
    tree.addToPath(1)
    this.#changes++
  }

  #grow(key: Uint8Array, start: number, end: number, segment: number, offset8: number): void {
    const leaf = this.#leaf
    const insertSlot = this.#slot
    let side = this.#outside
    if (side === 0 && this.entryFrom(leaf, insertSlot) === this.leafSlots(leaf)) side = 1
    else if (side === 0 && this.entryBefore(leaf, insertSlot) < 0) side = -1
    this.#finger = noNode
    const needsOwnLeaf = this.#outside !== 0 || (side > 0 && this.#growth.isNewRun(leaf, insertSlot, this.#near))
    this.#growth.grow({ leaf, insertSlot, side, needsOwnLeaf, segment, offset8 }, key, start, end)
    this.find(key, start, end)
  }

  /** After a successful find, removes the entry. */
  remove(): void {
    const tree = this.#tree
    const leaf = this.#leaf
    tree.wordsOf(leaf)[tree.word(leaf, nodeBase) + this.#slot * slotWords + slotA] = 0
    tree.setWord(leaf, nodeCount, tree.word(leaf, nodeCount) - 1)
    tree.addToPath(-1)
    this.#changes++
    this.#finger = noNode
    this.#shrink.afterRemove(leaf)
  }

  // ---- rank and select

  /**
   * Counts the keys below `key[start, end)`, including the key itself if `past`. Moves the position, as `find` does.
   */
  rank(key: Uint8Array, start: number, end: number, past = false): number {
    const found = this.find(key, start, end)
    return this.placeRank + (found && past ? 1 : 0)
  }

  /** The number of keys below the key of the last `find`. */
  get placeRank(): number {
    const tree = this.#tree
    let below = tree.entriesBefore(this.#leaf, this.#slot)
    for (let level = 1; level <= tree.height; level++) {
      below += tree.entriesBefore(tree.pathNode[level], tree.pathSlot[level])
    }
    return below
  }

  /** Moves to the entry with the given zero-based rank and loads it. Returns false if there is none. */
  select(rank: number): boolean {
    const tree = this.#tree
    if (rank < 0 || rank >= tree.size) return false
    let node = tree.root
    let left = rank
    for (let level = tree.height; level > 0; level--) {
      const words = tree.wordsOf(node)
      const counts = tree.countAt(node, 0)
      let slot = 0
      while (left >= words[counts + slot]) left -= words[counts + slot++]
      node = words[tree.word(node, nodeBase) + slot * slotWords + slotA]
    }
    const words = tree.wordsOf(node)
    const base = tree.word(node, nodeBase)
    let slot = 0
    for (; ; slot++) if (words[base + slot * slotWords + slotA] !== 0 && left-- === 0) break
    this.#leaf = node
    this.#slot = slot
    this.load(node, slot)
    return true
  }

  /** Moves to the entry at `fraction` (0 to 1) of the key order. Returns false if the index is empty. */
  sample(fraction: number): boolean {
    return this.select(Math.min(Math.floor(fraction * this.size), this.size - 1))
  }

  // ---- positions: a position is a leaf and a slot, and is valid until the next insert or remove

  /** The position of the last find: the entry found, or the key's insertion point. */
  get placeLeaf(): number {
    return this.#leaf
  }

  get placeSlot(): number {
    return this.#slot
  }

  firstLeaf(): number {
    const tree = this.#tree
    let node = tree.root
    for (let level = tree.height; level > 0; level--) {
      node = tree.wordsOf(node)[tree.word(node, nodeBase) + tree.firstSlot(node) * slotWords + slotA]
    }
    return node
  }

  lastLeaf(): number {
    const tree = this.#tree
    let node = tree.root
    for (let level = tree.height; level > 0; level--) {
      const words = tree.wordsOf(node)
      const base = tree.word(node, nodeBase)
      node = words[base + tree.slotBefore(words, base, tree.word(node, nodeSlots)) * slotWords + slotA]
    }
    return node
  }

  /** The number of slots in a leaf, including gaps. */
  leafSlots(leaf: number): number {
    return this.#tree.word(leaf, nodeSlots)
  }

  nextLeaf(leaf: number): number {
    return this.#tree.word(leaf, nodeNext)
  }

  previousLeaf(leaf: number): number {
    return this.#tree.word(leaf, nodePrevious)
  }

  /** The first occupied slot of a leaf at or after `from`, or the leaf's slot count if there is none. */
  entryFrom(leaf: number, from: number): number {
    return this.#tree.slotFrom(leaf, from)
  }

  /** The last occupied slot of a leaf before `before`, or -1 if there is none. */
  entryBefore(leaf: number, before: number): number {
    const words = this.#tree.wordsOf(leaf)
    return this.#tree.slotBefore(words, this.#tree.word(leaf, nodeBase), before)
  }

  /** Moves to the first entry at or after a position and loads it. Returns false at the end of the index. */
  toEntry(leaf: number, slot: number): boolean {
    let at = leaf
    let from = slot
    while (at !== noNode) {
      const entry = this.entryFrom(at, from)
      if (entry < this.leafSlots(at)) {
        this.#leaf = at
        this.#slot = entry
        this.load(at, entry)
        return true
      }
      at = this.nextLeaf(at)
      from = 0
    }
    return false
  }

  /** Moves to the last entry before a position and loads it. Returns false if there is none. */
  toEntryBefore(leaf: number, slot: number): boolean {
    for (let at = leaf; at !== noNode; at = this.previousLeaf(at)) {
      const entry = this.entryBefore(at, at === leaf ? slot : this.leafSlots(at))
      if (entry >= 0) return this.toEntry(at, entry)
    }
    return false
  }

  /** Moves to the next entry and loads it. Returns false at the end of the index. */
  toNext(): boolean {
    return this.toEntry(this.#leaf, this.#slot + 1)
  }

  /** Loads the location of an entry into `segment` and `offset8`. */
  load(leaf: number, slot: number): void {
    const words = this.#tree.wordsOf(leaf)
    const at = this.#tree.word(leaf, nodeBase) + slot * slotWords
    this.segment = words[at + slotA]
    this.offset8 = words[at + slotB]
  }

  /**
   * Copies up to `count` entries of a leaf and returns how many. Scans forward over slots [from, to), or backward over
   * [to, from) if `to` is smaller.
   */
  entriesBetween(leaf: number, from: number, to: number, count: number, into: LeafEntries): number {
    const words = this.#tree.wordsOf(leaf)
    const base = this.#tree.word(leaf, nodeBase)
    const { locations, slots } = into
    const back = from < to ? 0 : 1
    const step = 1 - 2 * back
    let copied = 0
    for (let slot = from - back; slot !== to - back && copied < count; slot += step) {
      const entry = base + slot * slotWords
      const segment = words[entry + slotA]
      if (segment === 0) continue
      locations[2 * copied] = segment
      locations[2 * copied + 1] = words[entry + slotB]
      slots[copied++] = slot
    }
    return copied
  }

  /** Points the entry at a position to another location. */
  storeAt(leaf: number, slot: number, segment: number, offset8: number): void {
    const words = this.#tree.wordsOf(leaf)
    const at = this.#tree.word(leaf, nodeBase) + slot * slotWords
    words[at + slotA] = segment
    words[at + slotB] = offset8
    this.#references.mark(segment, offset8)
  }

  // ---- checkpoints: leaf by leaf in key order

  /**
   * Copies the entries at or above `from` out of the leaf that covers that key. `locate` maps each entry's location to
   * the one to save, or to undefined to skip the entry. It is not called for the segments that `isSegmentSettled` marks
   * with 1. Returns the lower bound of the next leaf, or undefined after the last.
   */
  copyLeaf(
    from: Uint8Array,
    into: LeafCopy,
    locate: Locate,
    isSegmentSettled: Uint8Array = new Uint8Array(0),
  ): Uint8Array | undefined {
    const tree = this.#tree
    this.#finger = noNode
    this.find(from, 0, from.length)
    const leaf = this.#leaf
    const base = tree.word(leaf, nodeBase)
    into.slots = tree.word(leaf, nodeSlots)
    into.prefix = tree.prefixOf(leaf)
    copySlots(into, tree.wordsOf(leaf), base + this.#slot * slotWords, base + into.slots * slotWords)
    locateEntries(into, locate, isSegmentSettled)
    return tree.separatorAfter()
  }

  /** Appends a non-empty leaf. `from` must separate its keys from all existing ones. */
  appendLeaf(leaf: LeafCopy, from: Uint8Array): void {
    this.#finger = noNode
    this.#growth.append(leaf, from)
    this.#changes++
  }

  /** Statistics on nodes, gaps and model errors, sampled from at most `nodesMax` nodes. */
  shape(nodesMax: number): TreeShape {
    return shapeOf(this.#tree, nodesMax)
  }

  /** Checks the invariants and throws an AssertionError on a violation. Visits every entry. */
  validate(): void {
    checkTree(this.#tree)
  }
}
