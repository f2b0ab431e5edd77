/**
 * Frees a slot for a new key in a leaf of the learned index. This is the hot path of every insert, so it works on the
 * arrays directly, without calls. Branches, where inserts are rare, use `LearnedTree.insert`. Used only by
 * learned-index.ts.
 *
 * Each slot stores a head: the 8 key bytes after the leaf's prefix. Preconditions: the leaf has a gap, no head before
 * `insertSlot` is above the new key's head, and no head from `insertSlot` on is below it.
 */

import { nodeLayout } from './learned-words.ts'

const {
  headerShift,
  highestWord,
  lowestWord,
  nodeAppended,
  nodeBase,
  nodePrepended,
  nodeSlots,
  nodeWork,
  slotA,
  slotB,
  slotWords,
} = nodeLayout

/** Maximum run of gaps that an entry may skip to reach its predicted slot. */
const nearWords = 16 * slotWords
/**
 * An insert shifts entries to reach the nearest empty slot (gap). If that gap is farther away than this, the gaps next
 * to it (up to `movedGapWords`) are brought along too, so that later inserts at the same point shift little.
 */
const nearGapWords = 8 * slotWords
const movedGapWords = 32 * slotWords

/**
 * Frees a slot before the first entry at or after slot `insertSlot`, as close to slot `near` as the gaps allow, and
 * returns the index of its first word. Also counts inserts at either end of the leaf.
 */
export function openLeafSlot(
  words: Int32Array,
  header: Int32Array,
  leaf: number,
  insertSlot: number,
  near: number,
  high: number,
  low: number,
): number {
  const at = leaf << headerShift
  const base = header[at + nodeBase]
  const end = base + header[at + nodeSlots] * slotWords
  const insertAt = base + insertSlot * slotWords
  const nearAt = base + near * slotWords
  const lastAt = end - slotWords
  const isLast = insertAt === end
  let slotAt = insertAt
  if (isLast || words[insertAt + slotA] !== 0) {
    slotAt -= slotWords
    const isFirst = insertAt === base
    if (isLast) header[at + nodeAppended] = header[at + nodeAppended] + 1
    else if (isFirst || (words[slotAt] === lowestWord && words[slotAt + slotA] === 0)) {
      header[at + nodePrepended] = header[at + nodePrepended] + 1
    }
    if (isFirst || words[slotAt + slotA] !== 0) return shift(words, header, at, base, end, insertAt)
  } else if (words[insertAt] === highestWord) header[at + nodeAppended] = header[at + nodeAppended] + 1
  // The prediction is too far off to be useful, so keep the key next to its neighbours.
  if (nearAt > insertAt + nearWords || nearAt < slotAt - nearWords) return slotAt
  if (nearAt < slotAt) {
    // The skipped gaps now follow the new entry. Copy its key bytes into them, so that the slots stay sorted.
    while (slotAt > nearAt && words[slotAt - slotWords + slotA] === 0) slotAt -= slotWords
    for (let gap = slotAt + slotWords; gap < insertAt; gap += slotWords) {
      words[gap] = high
      words[gap + 1] = low
    }
  } else {
    while (slotAt < nearAt && slotAt < lastAt && words[slotAt + slotWords + slotA] === 0) slotAt += slotWords
    for (let gap = insertAt; gap < slotAt; gap += slotWords) {
      words[gap] = high
      words[gap + 1] = low
    }
  }
  return slotAt
}

/** Shifts entries towards the nearest gap: by one slot, or by the whole run of gaps if it is far away. */
function shift(words: Int32Array, header: Int32Array, at: number, base: number, end: number, insertAt: number): number {
  let right = insertAt
  let left = insertAt - slotWords
  let isRight = false
  for (; ; right += slotWords, left -= slotWords) {
    if (right < end && words[right + slotA] === 0) {
      isRight = true
      break
    }
    if (left >= base && words[left + slotA] === 0) break
  }
  const lastAt = insertAt - slotWords
  const distance = isRight ? right - insertAt : lastAt - left
  header[at + nodeWork] = header[at + nodeWork] + distance / slotWords
  if (distance > nearGapWords) return moveGaps(words, base, end, insertAt, isRight ? right : left)
  if (isRight) {
    for (let to = right; to > insertAt; to -= slotWords) {
      words[to] = words[to - slotWords]
      words[to + 1] = words[to + 1 - slotWords]
      words[to + slotA] = words[to + slotA - slotWords]
      words[to + slotB] = words[to + slotB - slotWords]
    }
    return insertAt
  }
  for (let to = left; to < lastAt; to += slotWords) {
    words[to] = words[to + slotWords]
    words[to + 1] = words[to + 1 + slotWords]
    words[to + slotA] = words[to + slotA + slotWords]
    words[to + slotB] = words[to + slotB + slotWords]
  }
  return lastAt
}

/** Moves a run of gaps to the insertion point, since more keys are likely to arrive there. Returns the first gap. */
function moveGaps(words: Int32Array, base: number, end: number, insertAt: number, gap: number): number {
  const high = insertAt < end ? words[insertAt] : highestWord
  const low = insertAt < end ? words[insertAt + 1] : highestWord
  let from = gap
  let to = gap + slotWords
  let first = insertAt
  if (gap >= insertAt) {
    const most = Math.min(gap + movedGapWords, end)
    while (to < most && words[to + slotA] === 0) to += slotWords
    words.copyWithin(insertAt + to - from, insertAt, from)
  } else {
    const least = Math.max(gap - movedGapWords, base)
    while (from > least && words[from - slotWords + slotA] === 0) from -= slotWords
    words.copyWithin(from, to, insertAt)
    first -= to - from
  }
  for (let at = first + slotWords; at < first + to - from; at += slotWords) {
    words[at] = high
    words[at + 1] = low
    words[at + slotA] = 0
  }
  return first
}
