/**
 * Handles a run: sequential inserts in the middle of a leaf, as produced by a client that loads keys block by block.
 *
 * Evenly spread gaps do not help there. The leaf instead keeps all its free slots at the insertion point, and the
 * entries after it move to another leaf unchanged, with their model. Nothing is refitted and an insert moves almost
 * nothing, so the worst case matches a B+tree. Used only by learned-growth.ts.
 */

import { beginNode, fillTrailingGaps, type Shape } from './learned-layout.ts'
import { isHead } from './learned-search.ts'
import type { LearnedTree } from './learned-tree.ts'
import { nodeLayout } from './learned-words.ts'

const {
  kindPlain,
  modelShift,
  nodeBase,
  nodeBaseHigh,
  nodeBaseLow,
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

/** Slot count of a leaf created for a run. It is searched without a model. */
export const runLeafSlots = 192
/** Records within this distance in the log, in 8-byte units, count as written close together in time. */
const recentDistance = 1024
/**
 * An insert examines this many entries on each side of its key. It counts as sequential if at least half of those were
 * written recently.
 */
const neighbours = 6
/**
 * A run leaves unused slots behind when its keys stop arriving. Runs therefore get no special handling while the index
 * uses more than this many bytes per entry. `entriesFree` is an allowance for small indexes.
 */
const entryBytesMax = 48
const entriesFree = 1024

/**
 * Whether the key of the last search is being inserted next to many recently written keys. Returns false if a neighbour
 * has the same 8 bytes after the leaf's prefix, because the leaf needs a longer prefix first.
 */
export function isAtRun(
  tree: LearnedTree,
  leaf: number,
  insertSlot: number,
  segment: number,
  offset8: number,
): boolean {
  if (tree.pool.bytes > (tree.size + entriesFree) * entryBytesMax) return false
  const words = tree.wordsOf(leaf)
  const base = tree.word(leaf, nodeBase)
  const end = base + tree.word(leaf, nodeSlots) * slotWords
  let recent = 0
  for (const step of [-slotWords, slotWords]) {
    let at = base + insertSlot * slotWords + (step < 0 ? step : 0)
    for (let left = neighbours; left > 0 && at >= base && at < end; at += step) {
      if (words[at + slotA] === 0) continue
      if (isHead(words, at, tree.high, tree.low)) return false
      const distance = offset8 - words[at + slotB]
      if (words[at + slotA] === segment && distance >= 0 && distance < recentDistance) recent++
      left--
    }
  }
  return recent >= neighbours
}

/** Enlarges a leaf to `runLeafSlots`, inserting all the new gaps before slot `insertSlot`. */
export function openRun(tree: LearnedTree, leaf: number, insertSlot: number): void {
  const { pool } = tree
  const slots = tree.word(leaf, nodeSlots)
  pool.renew(leaf, runLeafSlots)
  const source = pool.chunks[pool.oldChunk]
  const middle = pool.oldBase + insertSlot * slotWords
  const words = tree.wordsOf(leaf)
  const base = tree.word(leaf, nodeBase)
  const gapsStart = base + insertSlot * slotWords
  const gapsEnd = gapsStart + (runLeafSlots - slots) * slotWords
  words.set(source.subarray(pool.oldBase, middle), base)
  words.set(source.subarray(middle, pool.oldBase + slots * slotWords), gapsEnd)
  // Copy the following entry's key bytes into the gaps, so that searches end at the first gap and inserts start there.
  for (let gap = gapsStart; gap < gapsEnd; gap += slotWords) {
    words[gap] = words[gapsEnd]
    words[gap + 1] = words[gapsEnd + 1]
    words[gap + slotA] = 0
  }
  pool.endRenew()
  tree.setWord(leaf, nodeKind, kindPlain)
  beginNode(pool, leaf, tree.word(leaf, nodeCount), runLeafSlots, 'gaps-after')
}

/**
 * Moves the `count` entries from slot `first` on to the empty leaf `right`, which gets `slots` slots. Both leaves keep
 * the existing model, and their free slots follow their entries.
 */
export function moveTail(
  tree: LearnedTree,
  leaf: number,
  right: number,
  first: number,
  count: number,
  slots: number,
  shape: Shape,
): void {
  const { pool } = tree
  pool.allocate(right, slots)
  const words = tree.wordsOf(leaf)
  const base = tree.word(leaf, nodeBase)
  const end = base + tree.word(leaf, nodeSlots) * slotWords
  const target = tree.wordsOf(right)
  const targetBase = tree.word(right, nodeBase)
  const moved = words.subarray(base + first * slotWords, end)
  target.set(moved, targetBase)
  fillTrailingGaps(target, targetBase + moved.length, targetBase + slots * slotWords)
  fillTrailingGaps(words, base + (tree.slotBefore(words, base, first) + 1) * slotWords, end)
  for (const field of [nodeKind, nodeBaseHigh, nodeBaseLow, nodeErrorMax]) {
    tree.setWord(right, field, tree.word(leaf, field))
  }
  const { models } = pool
  models[(right << modelShift) + nodeSlope] = models[(leaf << modelShift) + nodeSlope]
  models[(right << modelShift) + nodeIntercept] = models[(leaf << modelShift) + nodeIntercept] - first
  const steps = tree.word(leaf, nodeSteps)
  const all = tree.word(leaf, nodeCount)
  const movedSteps = Math.round((steps * count) / all)
  tree.setWord(right, nodeSteps, movedSteps)
  tree.setWord(leaf, nodeSteps, steps - movedSteps)
  beginNode(pool, right, count, slots, shape)
  beginNode(pool, leaf, all - count, tree.word(leaf, nodeSlots), 'gaps-after')
}
