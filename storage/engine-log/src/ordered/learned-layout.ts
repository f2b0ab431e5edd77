/**
 * Lays out a node of the learned index: gathers its entries, fits a line to their heads (the 8 key bytes after the
 * node's prefix), and puts each entry in its predicted slot or the next free one. The distances from the predicted
 * slots give the node's search cost immediately.
 *
 * The fit is least squares over each head's distance from the first, which keeps enough precision for heads that differ
 * only in their low bits. Model-based placement follows J. Ding et al., "ALEX: An Updatable Adaptive Learned Index",
 * SIGMOD 2020.
 */

import { assert } from '@orbitkv/base'
import { sharedPrefixBytes } from '@orbitkv/bytes'
import { gather } from '@orbitkv/engine'
import { type LeafCopy, leafEntryWords } from './leaf-copy.ts'
import type { LearnedPool } from './learned-pool.ts'
import { headDistance, headWord } from './learned-search.ts'
import type { LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  headBytes,
  headerShift,
  highestWord,
  kindAlphabet,
  kindNumber,
  kindPlain,
  lowestWord,
  modelShift,
  noString,
  nodeAppended,
  nodeBase,
  nodeBaseHigh,
  nodeBaseLow,
  nodeCount,
  nodeErrorMax,
  nodeIntercept,
  nodeKind,
  nodeInitialCount,
  nodeLevel,
  nodeLimit,
  nodePrefix,
  nodePrefixBytes,
  nodePrepended,
  nodeSlope,
  nodeSlots,
  nodeSteps,
  nodeWork,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

export const branchSlotsMax = 4096
export const slotsMin = 16
/** Fraction of a node's slots in use right after layout. `densityFull` is the fraction at which it counts as full. */
export const densityInitial = 0.6
const densityFull = 0.8
/**
 * A model is poor if searches average more steps than this from the predicted slot to the entry. A binary search of a
 * small node is then just as fast.
 */
const stepsPoor = 2.6
const stepsPoorInOrder = 4.5

/** A quarter of a leaf gets a longer prefix if an eighth of it ties (learned-growth.ts), which is 1/`tiesLoaded` of the leaf. */
const tiesLoaded = 32

/** Minimum number of entries for trying a model that reads keys as text digits (learned-alphabet.ts). */
const alphabetEntriesMin = 48

/** Where a node's gaps go: between the entries, or all after or before them for keys that arrive in order. */
export type Shape = 'spread' | 'spread-with-end' | 'gaps-after' | 'gaps-before'

/**
 * With the shape 'spread-with-end', the entries are spread over this fraction of the slots. The rest are trailing gaps.
 */
const shareBeforeEnd = 0.75

export function isSpread(shape: Shape): boolean {
  return shape === 'spread' || shape === 'spread-with-end'
}

/**
 * Returns the average number of search steps above which a node's model is dropped in favour of binary search. The
 * limit is higher where keys arrive in order, because those are rarely searched for.
 */
export function stepsMaxFor(shape: Shape): number {
  return isSpread(shape) ? stepsPoor : stepsPoorInOrder
}

/** Scratch arrays for gathered entries. All indexes share them, since nothing is kept between operations. */
const scratch = {
  high: new Int32Array(branchSlotsMax),
  low: new Int32Array(branchSlotsMax),
  a: new Int32Array(branchSlotsMax),
  b: new Int32Array(branchSlotsMax),
  below: new Int32Array(branchSlotsMax),
  slotOf: new Int32Array(branchSlotsMax),
  distance: new Float64Array(branchSlotsMax),
}

export class Layout {
  readonly #tree: LearnedTree
  /** The entries that `gather` copied, in order. */
  count = 0
  readonly high: Int32Array = scratch.high
  readonly low: Int32Array = scratch.low
  readonly a: Int32Array = scratch.a
  readonly b: Int32Array = scratch.b
  /** For a branch, the number of entries under each child. */
  readonly below: Int32Array = scratch.below
  readonly #slotOf = scratch.slotOf
  readonly #distance = scratch.distance
  // The result of the last `#fit`.
  #slope = 0
  #intercept = 0
  #steps = 0
  #errorMax = 0
  #kind: number = kindNumber

  constructor(tree: LearnedTree) {
    this.#tree = tree
  }

  /** Copies a node's entries into the scratch arrays. */
  gather(node: number): void {
    const tree = this.#tree
    const words = tree.wordsOf(node)
    const base = tree.word(node, nodeBase)
    const slots = tree.word(node, nodeSlots)
    const isBranch = tree.word(node, nodeLevel) > 0
    const counts = base + slots * slotWords
    const { high, low, a, b, below } = this
    let count = 0
    for (let slot = 0, at = base; slot < slots; slot++, at += slotWords) {
      if (words[at + slotA] === 0) continue
      high[count] = words[at]
      low[count] = words[at + 1]
      a[count] = words[at + slotA]
      b[count] = words[at + slotB]
      if (isBranch) below[count] = words[counts + slot]
      count++
    }
    assert(count === tree.word(node, nodeCount), 'the count of a node matches its entries')
    this.count = count
  }

  /** Copies the entries of a leaf that is not in the tree yet into the scratch arrays. */
  take({ words, count }: LeafCopy): void {
    const { high, low, a, b } = this
    for (let i = 0, at = 0; i < count; i++, at += leafEntryWords) {
      high[i] = words[at]
      low[i] = words[at + 1]
      a[i] = words[at + 2]
      b[i] = words[at + 3]
    }
    this.count = count
  }

  /**
   * Fits entries [from, to) to a node of `slots` slots. Returns the average number of search steps from the prediction
   * to an entry.
   */
  fit(isBranch: boolean, from: number, to: number, slots: number, shape: Shape): number {
    this.#fit(isBranch, from, to, slots, shape)
    return to === from ? 0 : this.#steps / (to - from)
  }

  /**
   * Counts the entries in [from, to) that store the same 8 key bytes as the entry before them, so that only their full
   * keys distinguish them.
   */
  countTies(from: number, to: number): number {
    const { high, low } = this
    let ties = 0
    for (let i = from + 1; i < to; i++) if (high[i] === high[i - 1] && low[i] === low[i - 1]) ties++
    return ties
  }

  /** Returns the length of the longest run of entries in [from, to) that store the same 8 key bytes. */
  longestTie(from: number, to: number): number {
    const { high, low } = this
    let most = 0
    for (let first = from, i = from + 1; i <= to; i++) {
      if (i < to && high[i] === high[first] && low[i] === low[first]) continue
      if (i - first > most) most = i - first
      first = i
    }
    return most
  }

  /** Returns the split point nearest the middle that does not separate two entries with the same 8 stored key bytes. */
  headBoundary(): number {
    const { high, low, count } = this
    const middle = count >>> 1
    let at = 0
    for (let i = 1; i < count; i++) {
      const isBoundary = high[i] !== high[i - 1] || low[i] !== low[i - 1]
      if (isBoundary && (at === 0 || Math.abs(i - middle) < Math.abs(at - middle))) at = i
    }
    assert(at > 0, 'the entries have more than one head')
    return at
  }

  /**
   * Returns the split point at which two adjacent keys are furthest apart, judged by their 8 stored bytes. Each side
   * keeps at least a quarter of the entries.
   */
  widestSplit(): { at: number; distance: number } {
    const { high, low, count } = this
    const from = Math.max(1, count >>> 2)
    const to = Math.max(from + 1, count - (count >>> 2))
    let at = count >>> 1
    let distance = -1
    for (let i = from; i < to; i++) {
      const between = headDistance(high[i], low[i], high[i - 1], low[i - 1])
      if (between > distance) {
        distance = between
        at = i
      }
    }
    return { at, distance }
  }

  /** Fits entries [from, to) and writes them into a node of `slots` slots. */
  layOut(node: number, from: number, to: number, slots: number, shape: Shape): void {
    this.#fit(this.#tree.word(node, nodeLevel) > 0, from, to, slots, shape)
    this.layOutFitted(node, from, to, slots, shape)
  }

  /**
   * Spreads all entries over a leaf, like `layOut`. It first tries the alphabet of the last fit, since neighbouring leaves
   * usually share one, and finding it costs as much as the rest of the layout.
   */
  layOutLikeLast(leaf: number, slots: number): void {
    const { count } = this
    const alphabet = count < alphabetEntriesMin ? -1 : this.#kind - kindAlphabet
    if (alphabet >= 0) this.#fitAlphabet(alphabet, 0, 0, count, slots, 'spread')
    if (alphabet < 0 || this.#steps > stepsPoor * count) this.#fit(false, 0, count, slots, 'spread')
    this.layOutFitted(leaf, 0, count, slots, 'spread')
  }

  /** Like `layOut`, but reuses the result of the preceding `fit` of the same entries. */
  layOutFitted(node: number, from: number, to: number, slots: number, shape: Shape): void {
    const { pool } = this.#tree
    const isBranch = this.#tree.word(node, nodeLevel) > 0
    pool.allocate(node, slots)
    const at = node << headerShift
    const { header, models } = pool
    const first = isBranch && from + 1 < to ? from + 1 : from
    header[at + nodeBaseHigh] = this.high[first]
    header[at + nodeBaseLow] = this.low[first]
    models[(node << modelShift) + nodeSlope] = this.#slope
    models[(node << modelShift) + nodeIntercept] = this.#intercept
    header[at + nodeKind] = this.#kind
    header[at + nodeSteps] = this.#steps
    header[at + nodeErrorMax] = this.#errorMax
    beginNode(pool, node, to - from, slots, shape)
    this.#write(node, from, to)
  }

  /**
   * Rebuilds a leaf that has no model with `slots` slots, spacing its entries evenly. Returns false and changes nothing
   * if more than `tiesMax` entries store the same 8 key bytes as their predecessor.
   */
  layOutEvenly(leaf: number, slots: number, tiesMax: number): boolean {
    this.gather(leaf)
    if (this.countTies(0, this.count) > tiesMax) return false
    this.#spreadEvenly(0, this.count, slots, 'spread')
    this.layOutFitted(leaf, 0, this.count, slots, 'spread')
    return true
  }

  #write(node: number, from: number, to: number): void {
    const tree = this.#tree
    const words = tree.wordsOf(node)
    const slots = tree.word(node, nodeSlots)
    const isBranch = tree.word(node, nodeLevel) > 0
    let at = tree.word(node, nodeBase)
    const counts = at + slots * slotWords
    const { high: highs, low: lows, a, b, below } = this
    const slotOf = this.#slotOf
    let high = lowestWord
    let low = lowestWord
    let slot = 0
    for (let i = from; i < to; i++) {
      for (const until = slotOf[i]; slot < until; slot++, at += slotWords) {
        words[at] = high
        words[at + 1] = low
        words[at + slotA] = 0
        if (isBranch) words[counts + slot] = 0
      }
      high = highs[i]
      low = lows[i]
      words[at] = high
      words[at + 1] = low
      words[at + slotA] = a[i]
      words[at + slotB] = b[i]
      if (isBranch) words[counts + slot] = below[i]
      slot++
      at += slotWords
    }
    fillTrailingGaps(words, at, at + (slots - slot) * slotWords)
    if (isBranch) words.fill(0, counts + slot, counts + slots)
  }

  /**
   * Fits a line that predicts an entry's slot from its 8 stored key bytes, and assigns each entry a slot. The bytes are
   * read as an integer or, if that fits poorly, as text digits (learned-alphabet.ts).
   */
  #fit(isBranch: boolean, from: number, to: number, slots: number, shape: Shape): void {
    assert(to - from <= slots, 'the entries fit in the slots')
    // A branch's first child has no separator, only a sentinel value, so the fit excludes it.
    const first = isBranch ? from + 1 : from
    const fitted = to - first
    const { high, low } = this
    const { alphabets } = this.#tree.pool
    const distance = this.#distance
    const baseHigh = high[first]
    const baseLow = low[first]
    this.#kind = kindNumber
    for (let i = first; i < to; i++) distance[i] = headDistance(high[i], low[i], baseHigh, baseLow)
    this.#fitLine(first, from, to, slots, shape)
    if (fitted <= 0 || this.#steps <= stepsMaxFor(shape) * fitted) return
    const alphabet = fitted < alphabetEntriesMin ? -1 : alphabets.alphabetFor(high, low, first, to)
    if (alphabet >= 0) {
      this.#fitAlphabet(alphabet, first, from, to, slots, shape)
      if (this.#steps <= stepsMaxFor(shape) * fitted) return
    }
    this.#spreadEvenly(from, to, slots, shape)
  }

  #fitAlphabet(alphabet: number, first: number, from: number, to: number, slots: number, shape: Shape): void {
    const { high, low } = this
    const { alphabets } = this.#tree.pool
    const distance = this.#distance
    this.#kind = kindAlphabet + alphabet
    for (let i = first; i < to; i++) distance[i] = alphabets.valueOf(alphabet, high[i], low[i])
    this.#fitLine(first, from, to, slots, shape)
  }

  /** Fits a least-squares line that maps each key's numeric value, in `#distance`, to a slot. */
  #fitLine(first: number, from: number, to: number, slots: number, shape: Shape): void {
    const distance = this.#distance
    const count = to - from
    const fitted = to - first
    // Summing distances from the first entry preserves precision.
    const origin = distance[first]
    let sumX = 0
    let sumXX = 0
    let sumXY = 0
    for (let i = first; i < to; i++) {
      const x = distance[i] - origin
      sumX += x
      sumXX += x * x
      sumXY += x * (i - from)
    }
    const sumY = ((first - from + count - 1) * fitted) / 2
    const spread = fitted * sumXX - sumX * sumX
    let slope = spread > 0 ? (fitted * sumXY - sumX * sumY) / spread : 0
    let intercept = fitted > 0 ? (sumY - slope * sumX) / fitted : 0
    if (isSpread(shape)) {
      const stretch = count > 0 ? (slots * (shape === 'spread' ? 1 : shareBeforeEnd)) / count : 1
      slope *= stretch
      intercept = intercept * stretch + (stretch - 1) / 2
    } else if (shape === 'gaps-before') intercept += slots - count
    this.#slope = slope
    // The epsilon keeps rounding from pushing an exact integer prediction down a slot.
    this.#intercept = fitted > 0 ? intercept - slope * origin + 1e-6 : 0
    this.#predict(first, from, to, slots)
  }

  #predict(first: number, from: number, to: number, slots: number): void {
    const slope = this.#slope
    const intercept = this.#intercept
    const distance = this.#distance
    const slotOf = this.#slotOf
    let steps = 0
    let errorMax = 0
    let next = 0
    if (first > from) slotOf[from] = next++
    for (let i = first; i < to; i++) {
      const line = slope * distance[i] + intercept
      const predicted = line < 1 ? 0 : line < slots ? line | 0 : slots - 1
      const latest = slots - (to - i)
      // The greater of `predicted` and `next`, without a branch, which would be mispredicted half of the time.
      let slot = next - ((next - predicted) & ((next - predicted) >> 31))
      if (slot > latest) slot = latest
      slotOf[i] = slot
      next = slot + 1
      const error = Math.abs(slot - predicted)
      steps += 32 - Math.clz32(error)
      if (error > errorMax) errorMax = error
    }
    this.#steps = steps
    this.#errorMax = errorMax
  }

  /** Fallback when no line fits: spaces the gaps evenly and marks the node for binary search. */
  #spreadEvenly(from: number, to: number, slots: number, shape: Shape): void {
    const count = to - from
    const stretch =
      shape === 'spread' ? slots / count : isSpread(shape) ? Math.max(1, (slots * shareBeforeEnd) / count) : 1
    const shift = shape === 'gaps-before' ? slots - count : 0
    for (let i = from; i < to; i++) this.#slotOf[i] = shift + Math.floor((i - from) * stretch)
    this.#kind = kindPlain
  }

  /**
   * Lengthens the node's prefix to all the leading bytes that the keys [from, to) have in common. Each entry stores the
   * 8 bytes after the prefix, so every key is read again. Returns false if the prefix is already that long.
   */
  extendPrefix(node: number, from: number, to: number): boolean {
    const tree = this.#tree
    const isBranch = tree.word(node, nodeLevel) > 0
    const first = isBranch ? from + 1 : from
    if (to - first < 2) return false
    const low = this.#keyOf(isBranch, first)
    const prefixBytes = sharedPrefixBytes(low, this.#keyOf(isBranch, to - 1))
    if (prefixBytes <= tree.word(node, nodePrefixBytes)) return false
    this.setPrefix(node, low, prefixBytes)
    this.recomputeHeads(isBranch, first, to, prefixBytes)
    return true
  }

  /**
   * Reads the keys that `extendPrefix` may need when a leaf grows or splits, for the sake of their misses. A longer prefix
   * can serve only entries whose 8 stored bytes start alike, and is tried only if many of them tie.
   */
  readKeysForGrowth(leaf: number): void {
    this.gather(leaf)
    const { count, high, a, b } = this
    for (let from = 0, to = 0; from < count; from = to) {
      while (to < count && high[to] >>> 24 === high[from] >>> 24) to++
      if (this.countTies(from, to) * tiesLoaded > count)
        gather(to - from, (i) => this.#tree.keys.keyAt(a[from + i], b[from + i]))
    }
  }

  /** Sets a node's prefix to the first `prefixBytes` of `key`. The caller must then call `recomputeHeads`. */
  setPrefix(node: number, key: Uint8Array, prefixBytes: number): void {
    const tree = this.#tree
    const before = tree.word(node, nodePrefix)
    tree.setWord(node, nodePrefix, tree.strings.keep(key, 0, prefixBytes))
    tree.setWord(node, nodePrefixBytes, prefixBytes)
    tree.strings.drop(before)
  }

  recomputeHeads(isBranch: boolean, from: number, to: number, prefixBytes: number): void {
    const { keys, strings } = this.#tree
    for (let i = from; i < to; i++) {
      let bytes: Uint8Array
      let start: number
      let end: number
      if (isBranch) {
        const id = this.b[i]
        assert(id !== noString, 'only the first child has no separator')
        bytes = strings.chunkOf(id)
        start = strings.startOf(id)
        end = start + strings.lengthOf(id)
      } else {
        const key = keys.keyAt(this.a[i], this.b[i])
        bytes = key.bytes
        start = key.keyStart
        end = start + key.keyBytes
      }
      this.high[i] = headWord(bytes, start + prefixBytes, end)
      this.low[i] = headWord(bytes, start + prefixBytes + headBytes / 2, end)
    }
  }

  /** Returns a copy of the full key of entry `i` in the scratch arrays, or of its separator if the node is a branch. */
  #keyOf(isBranch: boolean, i: number): Uint8Array {
    if (!isBranch) return this.keyAt(this.a[i], this.b[i])
    const { strings } = this.#tree
    const id = this.b[i]
    const start = strings.startOf(id)
    return strings.chunkOf(id).slice(start, start + strings.lengthOf(id))
  }

  /** A copy of the key of a record. */
  keyAt(segment: number, offset8: number): Uint8Array {
    const { bytes, keyStart, keyBytes } = this.#tree.keys.keyAt(segment, offset8)
    return bytes.slice(keyStart, keyStart + keyBytes)
  }
}

/** Resets a node's counters after it has been laid out. */
export function beginNode({ header }: LearnedPool, node: number, count: number, slots: number, shape: Shape): void {
  const at = node << headerShift
  const spreadLimit = Math.max(count + 1, Math.floor(slots * densityFull))
  header[at + nodeCount] = count
  header[at + nodeLimit] = isSpread(shape) ? Math.min(slots, spreadLimit) : slots
  header[at + nodeWork] = 0
  header[at + nodeAppended] = 0
  header[at + nodePrepended] = 0
  header[at + nodeInitialCount] = count
}

/**
 * Turns the slots in words [from, to) into gaps that sort above every key, so that an appended key finds its slot
 * immediately.
 */
export function fillTrailingGaps(words: Int32Array, from: number, to: number): void {
  for (let at = from; at < to; at += slotWords) {
    words[at] = highestWord
    words[at + 1] = highestWord
    words[at + slotA] = 0
  }
}

/** Rounds a slot count up to a multiple of 16, so that blocks come in few sizes. */
export function roundUp(slots: number): number {
  return Math.max(slotsMin, (Math.ceil(slots) + 15) & ~15)
}
