/**
 * List storage: items keyed by position.
 *
 * A position is normally an 8-byte big-endian integer. The header's `head` and `tail` are the positions of the first and
 * last item, so a push takes the next integer and an index maps directly to a position.
 *
 * An item inserted between two others gets a fractional position: its predecessor's integer followed by one or more 6-byte
 * digits. Such an insert, or a removal from the middle, sets `flagGaps`. From then on, indexes are found by counting, and
 * `head` and `tail` are only bounds.
 */

import { assert } from '@orbitkv/base'
import type { RecordView } from '@orbitkv/engine'
import { type Collection, flagGaps, memberOf } from './collection.ts'
import type { Context } from './context.ts'
import { assertFitsKey, elementOrder } from './element-keys.ts'
import { keepValue } from './memory-guard.ts'
import { absent } from './sizes.ts'

/** The position of a new list's first item, mid-range so that the list can grow in both directions. */
const firstPosition = 2 ** 52
const integerBytes = 8
const digitBytes = 6
const digitEnd = 2 ** 48
/** The spacing of inserted positions. A fixed step allows many more consecutive inserts than halving the gap would. */
const digitStep = 2 ** 20

const integerKey = new Uint8Array(integerBytes)
const integerView = new DataView(integerKey.buffer)

/** Encodes an integer position. The result is valid until the next call. */
function integerPosition(position: number): Uint8Array {
  assert(position > 0 && position < Number.MAX_SAFE_INTEGER, 'the list position is in range')
  integerView.setUint32(0, Math.floor(position / 2 ** 32))
  integerView.setUint32(4, position >>> 0)
  return integerKey
}

/** Pushes `bytes[start, end)` at one end. The caller must save the list. */
export function pushItem(list: Collection, atHead: boolean, bytes: Uint8Array, start: number, end: number): void {
  if (list.length === 0) {
    list.head = firstPosition
    list.tail = firstPosition
  } else if (atHead) list.head--
  else list.tail++
  list.put(integerPosition(atHead ? list.head : list.tail), 0, integerBytes, bytes, start, end, absent)
  list.length++
}

/** Pops the item at one end. The caller must save the list. */
export function popItem(list: Collection, atHead: boolean): Uint8Array {
  assert(list.length > 0, 'the list is not empty')
  if ((list.flags & flagGaps) !== 0) return popMany(list, atHead, 1)[0]
  const position = integerPosition(atHead ? list.head : list.tail)
  const record = list.get(position, 0, integerBytes)
  assert(record !== undefined, 'the item exists at the position in the header')
  const value = keepValue(record)
  list.delete(position, 0, integerBytes, value.length)
  if (atHead) list.head++
  else list.tail--
  list.length--
  return value
}

/** Pops `count` items from one end. The caller must save the list. */
export function popMany(list: Collection, atHead: boolean, count: number): Uint8Array[] {
  if (count === 0) return []
  if ((list.flags & flagGaps) === 0) return Array.from({ length: count }, () => popItem(list, atHead))
  const items: Uint8Array[] = []
  const positions: Uint8Array[] = []
  for (const record of list.records(elementOrder, { reverse: !atHead, limit: count })) {
    items.push(keepValue(record))
    positions.push(memberOf(record))
  }
  for (const position of positions) removeItem(list, position)
  return items
}

/** Deletes the item at any position. */
export function removeItem(list: Collection, position: Uint8Array): void {
  list.delete(position, 0, position.length)
  list.length--
  list.flags |= flagGaps
}

/** Iterates over at most `limit` items, starting at an index. Each is valid until the iterator advances. */
export function itemsFrom(list: Collection, index: number, limit: number): Iterable<RecordView> {
  if ((list.flags & flagGaps) !== 0) return list.records(elementOrder, { ...list.from(index), limit })
  return list.records(elementOrder, { gte: list.elementKey(integerPosition(list.head + index)), limit })
}

/** A copy of the position of the item at an index. */
export function positionAt(list: Collection, index: number): Uint8Array {
  return (list.flags & flagGaps) !== 0 ? memberOf(list.at(index)) : integerPosition(list.head + index).slice()
}

/**
 * Returns a position between two neighbours: one step above the lower if `nearLower` is set, otherwise one step below the
 * upper. Repeated inserts next to the same item therefore do not halve the remaining gap each time.
 */
export function positionBetween(lower: Uint8Array, upper: Uint8Array, nearLower: boolean): Uint8Array {
  const position: number[] = [...lower.subarray(0, integerBytes)]
  const isSameInteger = position.every((byte, i) => byte === upper[i])
  /** True while the digits so far equal those of `upper`, so that the next digit must not exceed `upper`'s. */
  let isBound = isSameInteger
  for (let at = integerBytes; ; at += digitBytes) {
    const low = digitAt(lower, at) ?? 0
    const high = isBound ? (digitAt(upper, at) ?? digitEnd) : digitEnd
    if (high - low > 1) {
      const step = Math.min(digitStep, Math.floor((high - low) / 2))
      addDigit(position, nearLower ? low + step : high - step)
      assertFitsKey(position.length, 'list position')
      return Uint8Array.from(position)
    }
    addDigit(position, low)
    isBound &&= high === low
  }
}

function digitAt(position: Uint8Array, at: number): number | undefined {
  if (at >= position.length) return undefined
  let digit = 0
  for (let i = 0; i < digitBytes; i++) digit = digit * 256 + position[at + i]
  return digit
}

function addDigit(position: number[], digit: number): void {
  for (let i = digitBytes - 1; i >= 0; i--) position.push(Math.floor(digit / 256 ** i) % 256)
}

/** Whether a list item equals `wanted`. */
export function isItem({ bytes, valueStart, valueBytes }: RecordView, wanted: Buffer): boolean {
  return valueBytes === wanted.length && wanted.compare(bytes, valueStart, valueStart + valueBytes) === 0
}

export function bufferAt({ arguments: args }: Context, index: number): Buffer {
  return Buffer.from(args.copy(index))
}
