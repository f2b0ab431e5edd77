/**
 * Enlarges a leaf of the learned index without refitting it, by scaling its model and its entries' positions to more
 * slots. This is cheaper than a full layout (learned-layout.ts), and as good while new keys follow the same
 * distribution.
 */

import { beginNode, fillTrailingGaps } from './learned-layout.ts'
import { headDistance, modelInput } from './learned-search.ts'
import type { LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  headerShift,
  kindNumber,
  lowestWord,
  modelShift,
  nodeBase,
  nodeBaseHigh,
  nodeBaseLow,
  nodeChunk,
  nodeCount,
  nodeErrorMax,
  nodeIntercept,
  nodeKind,
  nodeSlope,
  nodeSlots,
  nodeSteps,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

/** Slots [from, to) of a block whose first slot is at `base`. */
interface SlotRange {
  readonly words: Int32Array
  readonly base: number
  readonly from: number
  readonly to: number
}

export class Stretch {
  readonly #tree: LearnedTree

  constructor(tree: LearnedTree) {
    this.#tree = tree
  }

  /** Scales a leaf's entries and model to a larger slot count. Returns the average number of search steps. */
  enlarge(leaf: number, slots: number): number {
    const tree = this.#tree
    const before = tree.word(leaf, nodeSlots)
    const { pool } = tree
    pool.renew(leaf, slots)
    const old = { words: pool.chunks[pool.oldChunk], base: pool.oldBase, from: 0, to: before }
    const steps = this.#copyStretched(leaf, leaf, old, tree.word(leaf, nodeCount), slots)
    pool.endRenew()
    return steps
  }

  /**
   * Splits a leaf: moves its last `rightCount` entries, which start at slot `middle`, to the empty leaf `right`. Each
   * half is then spread over the original number of slots.
   */
  divide(leaf: number, right: number, middle: number, rightCount: number): void {
    const tree = this.#tree
    const slots = tree.word(leaf, nodeSlots)
    tree.pool.allocate(right, slots)
    const upper = { words: tree.wordsOf(leaf), base: tree.word(leaf, nodeBase), from: middle, to: slots }
    this.#copyStretched(right, leaf, upper, rightCount, slots)
    this.#stretchInPlace(leaf, middle, tree.word(leaf, nodeCount) - rightCount)
  }

  /**
   * Copies the `count` entries in `old`, a slot range of `leaf`, into `node` and spreads them over `slots` slots.
   * `node` gets a scaled copy of the leaf's model. Returns the average number of search steps.
   */
  #copyStretched(node: number, leaf: number, old: SlotRange, count: number, slots: number): number {
    const { words: source, from, to } = old
    const { pool } = this.#tree
    const { header, models, chunks } = pool
    const at = node << headerShift
    for (const field of [nodeKind, nodeBaseHigh, nodeBaseLow]) {
      header[at + field] = header[(leaf << headerShift) + field]
    }
    const scale = slots / (to - from)
    const slope = models[(leaf << modelShift) + nodeSlope] * scale
    const intercept = (models[(leaf << modelShift) + nodeIntercept] - from) * scale
    models[(node << modelShift) + nodeSlope] = slope
    models[(node << modelShift) + nodeIntercept] = intercept
    const target = chunks[header[at + nodeChunk]]
    const base = header[at + nodeBase]
    const sourceEnd = old.base + to * slotWords
    const isNumber = header[at + nodeKind] === kindNumber
    const baseHigh = header[at + nodeBaseHigh]
    const baseLow = header[at + nodeBaseLow]
    let next = base
    let latest = base + (slots - count) * slotWords
    let lastHigh = lowestWord
    let lastLow = lowestWord
    let steps = 0
    let errorMax = 0
    for (let entry = old.base + from * slotWords; entry < sourceEnd; entry += slotWords) {
      const a = source[entry + slotA]
      if (a === 0) continue
      const high = source[entry]
      const low = source[entry + 1]
      const input = isNumber ? headDistance(high, low, baseHigh, baseLow) : modelInput(pool, node, high, low)
      const line = slope * input + intercept
      const predicted = base + (line < 1 ? 0 : line < slots ? line | 0 : slots - 1) * slotWords
      const wanted = predicted < latest ? predicted : latest
      for (; next < wanted; next += slotWords) {
        target[next] = lastHigh
        target[next + 1] = lastLow
        target[next + slotA] = 0
      }
      target[next] = high
      target[next + 1] = low
      target[next + slotA] = a
      target[next + slotB] = source[entry + slotB]
      const error = (next > predicted ? next - predicted : predicted - next) / slotWords
      steps += 32 - Math.clz32(error)
      if (error > errorMax) errorMax = error
      lastHigh = high
      lastLow = low
      next += slotWords
      latest += slotWords
    }
    fillTrailingGaps(target, next, base + slots * slotWords)
    beginNode(pool, node, count, slots, 'spread')
    header[at + nodeSteps] = steps
    header[at + nodeErrorMax] = errorMax
    return steps / count
  }

  /**
   * Spreads the entries in a leaf's first `to` slots over all its slots, working backward. Later slots are overwritten.
   */
  #stretchInPlace(leaf: number, to: number, count: number): void {
    const { pool } = this.#tree
    const { header, models, chunks } = pool
    const at = leaf << headerShift
    const slots = header[at + nodeSlots]
    const words = chunks[header[at + nodeChunk]]
    const base = header[at + nodeBase]
    const scale = slots / to
    const model = leaf << modelShift
    const slope = models[model + nodeSlope] * scale
    const intercept = models[model + nodeIntercept] * scale
    models[model + nodeSlope] = slope
    models[model + nodeIntercept] = intercept
    const isNumber = header[at + nodeKind] === kindNumber
    const baseHigh = header[at + nodeBaseHigh]
    const baseLow = header[at + nodeBaseLow]
    let above = slots
    let steps = 0
    let errorMax = 0
    for (let slot = to - 1; slot >= 0; slot--) {
      const entry = base + slot * slotWords
      const a = words[entry + slotA]
      if (a === 0) continue
      const high = words[entry]
      const low = words[entry + 1]
      const b = words[entry + slotB]
      const input = isNumber ? headDistance(high, low, baseHigh, baseLow) : modelInput(pool, leaf, high, low)
      const line = slope * input + intercept
      const predicted = line < 1 ? 0 : line < slots ? line | 0 : slots - 1
      // Never move an entry left: those slots have not been read yet.
      const wanted = predicted > slot ? predicted : slot
      const newSlot = wanted < above ? wanted : above - 1
      const gapsEnd = base + above * slotWords
      let next = base + newSlot * slotWords
      words[next] = high
      words[next + 1] = low
      words[next + slotA] = a
      words[next + slotB] = b
      next += slotWords
      if (above === slots) fillTrailingGaps(words, next, gapsEnd)
      else {
        for (; next < gapsEnd; next += slotWords) {
          words[next] = high
          words[next + 1] = low
          words[next + slotA] = 0
        }
      }
      const error = newSlot > predicted ? newSlot - predicted : predicted - newSlot
      steps += 32 - Math.clz32(error)
      if (error > errorMax) errorMax = error
      above = newSlot
    }
    for (let gap = base; gap < base + above * slotWords; gap += slotWords) {
      words[gap] = words[gap + 1] = lowestWord
      words[gap + slotA] = 0
    }
    beginNode(pool, leaf, count, slots, 'spread')
    header[at + nodeSteps] = steps
    header[at + nodeErrorMax] = errorMax
  }
}
