/** Sorted set ranges by rank, by score and in lexicographic order, in either direction. */

import { compareKeys } from '@orbitkv/bytes'
import type { Range } from '@orbitkv/engine'
import type { Collection } from '../../collections/collection.ts'
import { memberOf } from '../../collections/collection.ts'
import { elementOrder, scoreOrder } from '../../collections/element-keys.ts'
import { type Scored, scoredIn, scoreIn } from '../../collections/sorted-set.ts'
import type { Call } from '../../core/command.ts'
import { CommandError } from '../../protocol/command-error.ts'
import { parseDouble } from '../../protocol/doubles.ts'

/** One end of a range. An undefined `bound` means unbounded. */
export interface End<Bound> {
  readonly bound: Bound | undefined
  readonly isExcluded: boolean
  /** Set if a lexicographic range has `-` as its upper end or `+` as its lower end, which makes it empty. */
  readonly isImpossible: boolean
}

export interface ScoreRange {
  readonly by: 'score'
  readonly low: End<number>
  readonly high: End<number>
}

export interface LexRange {
  readonly by: 'lex'
  readonly low: End<Uint8Array>
  readonly high: End<Uint8Array>
}

export type MemberRange = ScoreRange | LexRange

export interface Window {
  readonly isReverse: boolean
  /** The number of members to skip. */
  readonly offset: number
  /** The maximum number of members; negative means no limit. */
  readonly count: number
}

export const wholeWindow: Window = { isReverse: false, offset: 0, count: -1 }

export function scoreRangeAt(call: Call, lowIndex: number, highIndex: number): ScoreRange {
  return { by: 'score', low: scoreEndAt(call, lowIndex), high: scoreEndAt(call, highIndex) }
}

function scoreEndAt({ arguments: args }: Call, index: number): End<number> {
  const { bytes } = args
  const end = args.end(index)
  let start = args.start(index)
  const isExcluded = start < end && bytes[start] === 0x28
  if (isExcluded) start++
  // As in Redis, an empty string parses as 0.
  const bound = start === end ? 0 : parseDouble(bytes, start, end)
  if (bound === undefined) throw new CommandError('ERR min or max is not a float')
  return { bound, isExcluded, isImpossible: false }
}

export function lexRangeAt(call: Call, lowIndex: number, highIndex: number): LexRange {
  return { by: 'lex', low: lexEndAt(call, lowIndex, 0x2d), high: lexEndAt(call, highIndex, 0x2b) }
}

/** Parses one end of a lexicographic range. `open` is the character (`-` or `+`) that means unbounded at this end. */
function lexEndAt({ arguments: args }: Call, index: number, open: number): End<Uint8Array> {
  const text = args.copy(index)
  const isSign = text.length === 1 && (text[0] === 0x2d || text[0] === 0x2b)
  if (isSign) return { bound: undefined, isExcluded: false, isImpossible: text[0] !== open }
  if (text[0] !== 0x28 && text[0] !== 0x5b) throw new CommandError('ERR min or max not valid string range item')
  return { bound: text.subarray(1), isExcluded: text[0] === 0x28, isImpossible: false }
}

/** Whether the bounds exclude every possible member. */
export function isEmptyRange({ low, high }: MemberRange): boolean {
  if (low.isImpossible || high.isImpossible) return true
  if (low.bound === undefined || high.bound === undefined) return false
  const order = compareBounds(low.bound, high.bound)
  return order > 0 || (order === 0 && (low.isExcluded || high.isExcluded))
}

function compareBounds(a: number | Uint8Array, b: number | Uint8Array): number {
  if (typeof a === 'number' || typeof b === 'number') return Number(a) - Number(b) || 0
  return compareKeys(a, b)
}

/** The index that a range uses, and its key bounds in that index. */
function keysOf(set: Collection, range: MemberRange): { readonly order: number; readonly keys: Range } {
  return range.by === 'score'
    ? { order: scoreOrder, keys: scoreKeys(set, range) }
    : { order: elementOrder, keys: lexKeys(set, range) }
}

const noMember = new Uint8Array(0)

function scoreKeys(set: Collection, { low, high }: ScoreRange): Range {
  const keys: { -readonly [Name in keyof Range]: Range[Name] } = {}
  // The members with a given score start at the key for that score and an empty member. They end before the same key
  // for the next larger double.
  if (low.bound !== undefined) keys.gte = set.scoredKey(low.isExcluded ? nextUp(low.bound) : low.bound, noMember)
  if (high.bound !== undefined && (high.isExcluded || high.bound !== Number.POSITIVE_INFINITY)) {
    keys.lt = set.scoredKey(high.isExcluded ? high.bound : nextUp(high.bound), noMember)
  }
  return keys
}

const bits = new DataView(new ArrayBuffer(8))

/** The next larger double. Infinity maps to itself, so callers handle it separately. */
function nextUp(value: number): number {
  if (value === 0) return Number.MIN_VALUE
  bits.setFloat64(0, value)
  bits.setBigUint64(0, bits.getBigUint64(0) + (value > 0 ? 1n : -1n))
  const next = bits.getFloat64(0)
  return Number.isNaN(next) ? Number.POSITIVE_INFINITY : next
}

function lexKeys(set: Collection, { low, high }: LexRange): Range {
  const keys: { -readonly [Name in keyof Range]: Range[Name] } = {}
  if (low.bound !== undefined) keys[low.isExcluded ? 'gt' : 'gte'] = set.elementKey(low.bound)
  if (high.bound !== undefined) keys[high.isExcluded ? 'lt' : 'lte'] = set.elementKey(high.bound)
  return keys
}

/** Whether the range starts above +inf. */
function isBeyond(range: MemberRange): boolean {
  return range.by === 'score' && range.low.isExcluded && range.low.bound === Number.POSITIVE_INFINITY
}

export function countIn(set: Collection, range: MemberRange): number {
  if (isEmptyRange(range) || isBeyond(range)) return 0
  const { order, keys } = keysOf(set, range)
  return set.countElements(order, keys)
}

/** Consecutive members in one of the two indexes. */
export interface Run {
  readonly order: number
  readonly count: number
  /** A range that starts at the first member. */
  readonly start: Range
  /** Computes the rank of the first member, which may require a scan. */
  readonly offset: () => number
}

export function runOf(set: Collection, range: MemberRange): Run {
  const { order, keys } = keysOf(set, range)
  const { lt: _lt, lte: _lte, ...start } = keys
  return { order, count: countIn(set, range), start, offset: () => set.length - set.countElements(order, start) }
}

export function* membersOfOrder(set: Collection, order: number, within: Range): Iterable<Scored> {
  for (const record of set.records(order, within)) {
    yield order === scoreOrder ? scoredIn(record) : { member: memberOf(record), score: scoreIn(record) }
  }
}

/** The members in a range, with the window's direction, offset and count applied. */
export function membersIn(set: Collection, range: MemberRange, { isReverse, offset, count }: Window): Iterable<Scored> {
  if (isEmptyRange(range) || isBeyond(range) || offset < 0 || offset >= set.length || count === 0) return []
  const { order, keys } = keysOf(set, range)
  const limit = count < 0 ? set.length : Math.min(count, set.length)
  return membersOfOrder(set, order, { ...keys, reverse: isReverse, offset, limit })
}

/** The members in an inclusive range of ranks. With `isReverse`, ranks count from the highest score. */
export function membersByRank(set: Collection, first: number, last: number, isReverse: boolean): Iterable<Scored> {
  if (first > last) return []
  const start = set.from(first, scoreOrder, { reverse: isReverse })
  return membersOfOrder(set, scoreOrder, { ...start, limit: last - first + 1 })
}

/** A member's zero-based rank in the given direction. */
export function rankOf(set: Collection, { member, score }: Scored, isReverse: boolean): number {
  const before = set.countElements(scoreOrder, { lt: set.scoredKey(score, member) })
  return isReverse ? set.length - 1 - before : before
}
