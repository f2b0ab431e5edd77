/**
 * The tree of the learned index: its nodes, the descent to a leaf, and insertion into a node that has room.
 *
 * Every node is a gapped array with a linear model. Child i of a branch holds the keys from separator i (inclusive) up
 * to the next separator. The first child's separator is the empty string. All other separators or keys in a node start
 * with the node's prefix, and a slot stores the 8 bytes after that prefix (the head). Used only by learned-index.ts and
 * the files that grow and check the tree.
 */

import type { ChunkStore } from './chunk-store.ts'
import type { KeySource } from './key-source.ts'
import { LearnedPool } from './learned-pool.ts'
import { binaryBound, headWord, isHead, lowerBound, predictSlot } from './learned-search.ts'
import { StringPool } from './learned-strings.ts'
import { nodeLayout } from './learned-words.ts'

const {
  headBytes,
  headerShift,
  highestWord,
  kindPlain,
  lowestWord,
  noString,
  nodeBase,
  nodeChunk,
  nodeCount,
  nodeKind,
  nodeLevel,
  nodePrefix,
  nodePrefixBytes,
  nodeSlots,
  nodeWork,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

export const heightMax = 24
/** Maximum run of gaps that an entry may skip to reach its predicted slot. */
const nearMax = 16
/** Below this many words, a loop is faster than `copyWithin`. */
const callWordsMin = 64

export class LearnedTree {
  readonly keys: KeySource
  readonly pool: LearnedPool
  readonly strings = new StringPool()
  root: number
  /** Branch levels above the leaves. */
  height = 0
  size = 0
  /** The path of the last descent: for each level above the leaf, the branch and the slot of the chosen child. */
  readonly pathNode = new Int32Array(heightMax)
  readonly pathSlot = new Int32Array(heightMax)

  constructor(keys: KeySource, store: ChunkStore) {
    this.keys = keys
    this.pool = new LearnedPool(store)
    this.root = this.pool.make(0)
  }

  word(node: number, field: number): number {
    return this.pool.header[(node << headerShift) + field]
  }

  setWord(node: number, field: number, value: number): void {
    this.pool.header[(node << headerShift) + field] = value
  }

  wordsOf(node: number): Int32Array {
    return this.pool.chunks[this.word(node, nodeChunk)]
  }

  /**
   * The 8 bytes of the search key that start at offset `headPrefix`, cached as two words. `headPrefix` is -1 if nothing
   * is cached.
   */
  high = 0
  low = 0
  headPrefix = -1

  /**
   * Number of leading key bytes known to be shared by all keys in the current node's range, because the separators on
   * both sides start with them.
   */
  known = 0

  /** Caches the 8 key bytes after a node's prefix in `high` and `low`. Nodes with equally long prefixes reuse them. */
  readHead(key: Uint8Array, start: number, end: number, prefixBytes: number): void {
    this.headPrefix = prefixBytes
    this.high = headWord(key, start + prefixBytes, end)
    this.low = headWord(key, start + prefixBytes + headBytes / 2, end)
  }

  /**
   * Finds the leaf that covers a key, and records the path to it. Set `headPrefix` to -1 first if the key is not that
   * of the previous search, or the cached key bytes are reused.
   */
  descend(key: Uint8Array, start: number, end: number): number {
    this.known = 0
    let node = this.root
    for (let level = this.height; level > 0; level--) {
      const slot = this.childFor(node, key, start, end)
      this.pathNode[level] = node
      this.pathSlot[level] = slot
      const { header, chunks } = this.pool
      const at = node << headerShift
      const words = chunks[header[at + nodeChunk]]
      node = words[header[at + nodeBase] + slot * slotWords + slotA]
    }
    return node
  }

  /** The slot of the child that covers a key: the last one whose separator is at most the key. */
  childFor(node: number, key: Uint8Array, start: number, end: number): number {
    const { header, chunks } = this.pool
    const at = node << headerShift
    const words = chunks[header[at + nodeChunk]]
    const base = header[at + nodeBase]
    const slots = header[at + nodeSlots]
    const prefixBytes = header[at + nodePrefixBytes]
    if (prefixBytes > 0) {
      const order = this.prefixOrder(node, key, start, end)
      if (order !== 0) {
        this.known = 0
        return order < 0 ? this.firstSlot(node) : this.slotBefore(words, base, slots)
      }
    }
    if (this.headPrefix !== prefixBytes) this.readHead(key, start, end, prefixBytes)
    const { high, low } = this
    // Find the first slot whose key bytes are greater than (high, low), by searching for that value plus one.
    let bound = slots
    if (low !== highestWord || high !== highestWord) {
      const aboveHigh = low === highestWord ? high + 1 : high
      const aboveLow = low === highestWord ? lowestWord : low + 1
      bound =
        header[at + nodeKind] === kindPlain
          ? binaryBound(words, base, 0, slots, aboveHigh, aboveLow)
          : lowerBound(words, base, slots, predictSlot(this.pool, node, high, low), aboveHigh, aboveLow)
    }
    const slot = this.slotBefore(words, base, bound)
    if (!isHead(words, base + slot * slotWords, high, low)) {
      const isBetween =
        prefixBytes > 0 &&
        bound < slots &&
        words[base + bound * slotWords + slotA] !== 0 &&
        words[base + slot * slotWords + slotB] !== noString
      this.known = isBetween ? prefixBytes : 0
      return slot
    }
    this.known = 0
    // The key and the separator agree in the node's prefix and the next 8 bytes, so the comparison skips those.
    const known = prefixBytes + headBytes
    if (this.strings.compare(words[base + slot * slotWords + slotB], key, start, end, known) <= 0) return slot
    return this.#childAmongTies(words, base, slot, known, key, start, end)
  }

  /**
   * Finishes `childFor` when separators store the same 8 bytes as the key, by comparing them in full. The separator in
   * slot `above` is known to be greater than the key, so the child is in an earlier slot.
   */
  #childAmongTies(
    words: Int32Array,
    base: number,
    above: number,
    known: number,
    key: Uint8Array,
    start: number,
    end: number,
  ): number {
    const { strings } = this
    const first = binaryBound(words, base, 0, above, this.high, this.low)
    let from = first
    let to = above
    let found = -1
    // A prefix that the key shares with both bounding separators is shared by every separator between them.
    let sharedBelow = known
    let sharedAbove = strings.shared
    while (from < to) {
      const middle = (from + to) >>> 1
      let slot = middle
      while (slot >= from && words[base + slot * slotWords + slotA] === 0) slot--
      if (slot < from) {
        from = middle + 1
        continue
      }
      const skip = sharedBelow < sharedAbove ? sharedBelow : sharedAbove
      if (strings.compare(words[base + slot * slotWords + slotB], key, start, end, skip) <= 0) {
        found = slot
        from = middle + 1
        sharedBelow = strings.shared
      } else {
        to = slot
        sharedAbove = strings.shared
      }
    }
    if (found < 0) return this.slotBefore(words, base, first)
    this.known = sharedBelow < sharedAbove ? sharedBelow : sharedAbove
    return found
  }

  /** The last occupied slot before `slot`, or -1. */
  slotBefore(words: Int32Array, base: number, slot: number): number {
    let before = slot - 1
    while (before >= 0 && words[base + before * slotWords + slotA] === 0) before--
    return before
  }

  /** The first occupied slot at or after `from`, or the node's slot count if there is none. */
  slotFrom(node: number, from: number): number {
    const words = this.wordsOf(node)
    const base = this.word(node, nodeBase) + slotA
    const slots = this.word(node, nodeSlots)
    let slot = from
    while (slot < slots && words[base + slot * slotWords] === 0) slot++
    return slot
  }

  /** The first occupied slot, or the node's slot count if it is empty. */
  firstSlot(node: number): number {
    return this.slotFrom(node, 0)
  }

  dropPrefix(node: number): void {
    this.strings.drop(this.word(node, nodePrefix))
    this.setWord(node, nodePrefix, noString)
    this.setWord(node, nodePrefixBytes, 0)
  }

  /** A copy of a node's prefix. */
  prefixOf(node: number): Uint8Array {
    const prefix = this.word(node, nodePrefix)
    if (prefix === noString) return new Uint8Array(0)
    const start = this.strings.startOf(prefix)
    return this.strings.chunkOf(prefix).slice(start, start + this.word(node, nodePrefixBytes))
  }

  /**
   * Returns 0 if a key starts with the node's prefix; otherwise negative or positive as it sorts before or after all
   * the node's keys. Skips the first `known` bytes.
   */
  prefixOrder(node: number, key: Uint8Array, start: number, end: number): number {
    const prefix = this.word(node, nodePrefix)
    if (prefix === noString) return 0
    const bytes = this.strings.chunkOf(prefix)
    const from = this.strings.startOf(prefix)
    const count = this.word(node, nodePrefixBytes)
    for (let i = this.known; i < count; i++) {
      if (start + i >= end) return -1
      const difference = key[start + i] - bytes[from + i]
      if (difference !== 0) return difference
    }
    return 0
  }

  /**
   * Inserts an entry before the first one at or after slot `insertSlot`, as close to slot `near` as the gaps allow. The
   * node must have a gap, and the new key bytes (high, low) must keep the slots sorted at `insertSlot`. Returns the
   * slot used.
   */
  insert(node: number, insertSlot: number, near: number, high: number, low: number, a: number, b: number): number {
    const words = this.wordsOf(node)
    const base = this.word(node, nodeBase)
    const slot = this.#openSlot(node, words, base, this.word(node, nodeSlots), insertSlot, near, high, low)
    const at = base + slot * slotWords
    words[at] = high
    words[at + 1] = low
    words[at + slotA] = a
    words[at + slotB] = b
    this.setWord(node, nodeCount, this.word(node, nodeCount) + 1)
    return slot
  }

  #openSlot(
    node: number,
    words: Int32Array,
    base: number,
    slots: number,
    insertSlot: number,
    near: number,
    high: number,
    low: number,
  ): number {
    let slot = insertSlot
    if (insertSlot === slots || !isGap(words, base, insertSlot)) {
      if (insertSlot === 0 || !isGap(words, base, insertSlot - 1))
        return this.#shift(node, words, base, slots, insertSlot)
      slot = insertSlot - 1
    }
    // The prediction is too far off to be useful, so keep the key next to its neighbours.
    if (near > insertSlot + nearMax || near < slot - nearMax) return slot
    if (near < slot) {
      // The skipped gaps now follow the new entry. Copy its key bytes into them, so that the slots stay sorted.
      while (slot > near && slot > 0 && isGap(words, base, slot - 1)) slot--
      for (let gap = slot + 1; gap < insertSlot; gap++) setHead(words, base + gap * slotWords, high, low)
    } else {
      while (slot < near && slot + 1 < slots && isGap(words, base, slot + 1)) slot++
      for (let gap = insertSlot; gap < slot; gap++) setHead(words, base + gap * slotWords, high, low)
    }
    return slot
  }

  /** Moves entries by one slot towards the nearest gap. */
  #shift(node: number, words: Int32Array, base: number, slots: number, insertSlot: number): number {
    const end = base + slots * slotWords
    let rightAt = base + insertSlot * slotWords
    let leftAt = rightAt - slotWords
    while (!(rightAt < end && words[rightAt + slotA] === 0) && !(leftAt >= base && words[leftAt + slotA] === 0)) {
      rightAt += slotWords
      leftAt -= slotWords
    }
    const isRight = rightAt < end && words[rightAt + slotA] === 0
    const right = (rightAt - base) / slotWords
    const left = (leftAt - base) / slotWords
    const counts = this.word(node, nodeLevel) === 0 ? -1 : base + slots * slotWords
    if (isRight) {
      moveUp(words, base + insertSlot * slotWords, base + right * slotWords, slotWords)
      if (counts >= 0) moveUp(words, counts + insertSlot, counts + right, 1)
      this.setWord(node, nodeWork, this.word(node, nodeWork) + right - insertSlot)
      return insertSlot
    }
    moveDown(words, base + (left + 1) * slotWords, base + insertSlot * slotWords, slotWords)
    if (counts >= 0) moveDown(words, counts + left + 1, counts + insertSlot, 1)
    this.setWord(node, nodeWork, this.word(node, nodeWork) + insertSlot - left)
    return insertSlot - 1
  }

  /** Index of the word that holds the number of entries under a branch's child. */
  countAt(branch: number, slot: number): number {
    return this.word(branch, nodeBase) + this.word(branch, nodeSlots) * slotWords + slot
  }

  /**
   * Returns the key at which the next leaf begins, after the leaf that `descend` last reached. Returns undefined if
   * that was the last leaf. The result is a copy.
   */
  separatorAfter(): Uint8Array | undefined {
    const { strings } = this
    for (let level = 1; level <= this.height; level++) {
      const branch = this.pathNode[level]
      const slot = this.slotFrom(branch, this.pathSlot[level] + 1)
      if (slot === this.word(branch, nodeSlots)) continue
      const separator = this.wordsOf(branch)[this.word(branch, nodeBase) + slot * slotWords + slotB]
      const start = strings.startOf(separator)
      return strings.chunkOf(separator).slice(start, start + strings.lengthOf(separator))
    }
    return undefined
  }

  /** Adds `change` to the entry counts of all branches above the leaf that `descend` last reached, and to `size`. */
  addToPath(change: number): void {
    const { header, chunks } = this.pool
    for (let level = this.height; level > 0; level--) {
      const at = this.pathNode[level] << headerShift
      const words = chunks[header[at + nodeChunk]]
      const counts = header[at + nodeBase] + header[at + nodeSlots] * slotWords
      const count = counts + this.pathSlot[level]
      words[count] = words[count] + change
    }
    this.size += change
  }

  /** Number of entries in a node's subtree. */
  entriesOf(node: number): number {
    if (this.word(node, nodeLevel) === 0) return this.word(node, nodeCount)
    return this.entriesBefore(node, this.word(node, nodeSlots))
  }

  /** Number of entries in a node's subtree before `slot`. */
  entriesBefore(node: number, slot: number): number {
    const words = this.wordsOf(node)
    const base = this.word(node, nodeBase)
    let entries = 0
    if (this.word(node, nodeLevel) === 0) {
      for (let at = base + slotA; at < base + slot * slotWords; at += slotWords) if (words[at] !== 0) entries++
      return entries
    }
    const counts = this.countAt(node, 0)
    for (let i = 0; i < slot; i++) entries += words[counts + i]
    return entries
  }
}

function isGap(words: Int32Array, base: number, slot: number): boolean {
  return words[base + slot * slotWords + slotA] === 0
}

function setHead(words: Int32Array, at: number, high: number, low: number): void {
  words[at] = high
  words[at + 1] = low
}

/** Moves words [from, to) up by `by`. */
function moveUp(words: Int32Array, from: number, to: number, by: number): void {
  if (to - from >= callWordsMin) words.copyWithin(from + by, from, to)
  else for (let i = to - 1; i >= from; i--) words[i + by] = words[i]
}

/** Moves words [from, to) down by `by`. */
function moveDown(words: Int32Array, from: number, to: number, by: number): void {
  if (to - from >= callWordsMin) words.copyWithin(from - by, from, to)
  else for (let i = from; i < to; i++) words[i - by] = words[i]
}
