/**
 * Searches one node of the learned index: predicts a slot with the model, then finds the exact bound near it.
 *
 * A head is the 8 bytes of a key that follow its node's prefix, zero-padded and stored as two words with the top bit
 * flipped, so that signed order equals byte order. Heads are non-decreasing across a node's slots. A gap holds an
 * arbitrary head that preserves this order.
 */

import type { LearnedPool } from './learned-pool.ts'
import { nodeLayout } from './learned-words.ts'

const {
  headerShift,
  kindAlphabet,
  lowestWord,
  modelShift,
  nodeBaseHigh,
  nodeBaseLow,
  nodeIntercept,
  nodeKind,
  nodeSlope,
  nodeSlots,
  slotWords,
} = nodeLayout

const flipTop = lowestWord

/** Slots scanned linearly before switching to exponential search. Most predictions are this close. */
const nearSlots = 6

/** Returns the four bytes of `key` at `at` as a word whose signed order is their byte order. Bytes past `end` are 0. */
export function headWord(key: Uint8Array, at: number, end: number): number {
  if (at + 4 <= end) {
    return ((key[at] << 24) | (key[at + 1] << 16) | (key[at + 2] << 8) | key[at + 3]) ^ flipTop
  }
  let word = 0
  for (let i = at; i < at + 4; i++) word = (word << 8) | (i < end ? key[i] : 0)
  return word ^ flipTop
}

/** Subtracts one 8-byte part of a key from another, reading both as integers. The result is exact if they are close. */
export function headDistance(high: number, low: number, baseHigh: number, baseLow: number): number {
  return (high - baseHigh) * 2 ** 32 + (low - baseLow)
}

/** Converts 8 key bytes, (high, low), to the number that the node's linear model takes as input. */
export function modelInput(pool: LearnedPool, node: number, high: number, low: number): number {
  const at = node << headerShift
  const { header } = pool
  const kind = header[at + nodeKind]
  if (kind >= kindAlphabet) return pool.alphabets.valueOf(kind - kindAlphabet, high, low)
  return headDistance(high, low, header[at + nodeBaseHigh], header[at + nodeBaseLow])
}

/** Returns the slot that a node's model predicts for the key bytes (high, low). Arbitrary if the node has no model. */
export function predictSlot(pool: LearnedPool, node: number, high: number, low: number): number {
  const { models } = pool
  const slots = pool.header[(node << headerShift) + nodeSlots]
  const model = node << modelShift
  const slope = models[model + nodeSlope]
  const slot = slope * modelInput(pool, node, high, low) + models[model + nodeIntercept]
  if (slot < 1) return 0
  return slot < slots ? slot | 0 : slots - 1
}

/** Returns the first slot whose key bytes are at least (high, low), searching exponentially outward from `near`. */
export function lowerBound(
  words: Int32Array,
  base: number,
  slots: number,
  near: number,
  high: number,
  low: number,
): number {
  let from = near
  let to = near
  if (isBelow(words, base + near * slotWords, high, low)) {
    from = near + 1
    for (const end = from + nearSlots; from < end; from++) {
      if (from >= slots || !isBelow(words, base + from * slotWords, high, low)) return from
    }
    for (let stride = nearSlots; ; stride *= 2) {
      to = from + stride
      if (to >= slots) {
        to = slots
        break
      }
      if (!isBelow(words, base + to * slotWords, high, low)) break
      from = to + 1
    }
  } else {
    for (const end = to - nearSlots; to > end; to--) {
      if (to <= 0 || isBelow(words, base + (to - 1) * slotWords, high, low)) return to
    }
    for (let stride = nearSlots; ; stride *= 2) {
      from = to - stride
      if (from <= 0) {
        from = 0
        break
      }
      if (isBelow(words, base + from * slotWords, high, low)) {
        from++
        break
      }
      to = from
    }
  }
  return binaryBound(words, base, from, to, high, low)
}

/** Returns the first slot in [from, to) whose key bytes are at least (high, low), or `to` if there is none. */
export function binaryBound(
  words: Int32Array,
  base: number,
  from: number,
  to: number,
  high: number,
  low: number,
): number {
  while (from < to) {
    const middle = (from + to) >>> 1
    if (isBelow(words, base + middle * slotWords, high, low)) from = middle + 1
    else to = middle
  }
  return from
}

/** Returns the end of the run of slots that hold the key bytes (high, low). Slot `from` must be in that run. */
export function endOfTies(
  words: Int32Array,
  base: number,
  slots: number,
  from: number,
  high: number,
  low: number,
): number {
  let last = from
  let to = slots
  for (let stride = 1; ; stride *= 2) {
    const next = last + stride
    if (next >= slots) break
    if (!isHead(words, base + next * slotWords, high, low)) {
      to = next
      break
    }
    last = next
  }
  let after = last + 1
  while (after < to) {
    const middle = (after + to) >>> 1
    if (isHead(words, base + middle * slotWords, high, low)) after = middle + 1
    else to = middle
  }
  return after
}

function isBelow(words: Int32Array, at: number, high: number, low: number): boolean {
  const slotHigh = words[at]
  return slotHigh < high || (slotHigh === high && words[at + 1] < low)
}

export function isHead(words: Int32Array, at: number, high: number, low: number): boolean {
  return words[at] === high && words[at + 1] === low
}
