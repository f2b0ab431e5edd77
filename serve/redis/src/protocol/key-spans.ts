/**
 * Scans ahead in a pipeline for the first key (or another argument) of each upcoming command, so that the store can prefetch
 * them together.
 *
 * The result is only a hint. The argument after the command name is assumed to be a key, which is harmlessly wrong for a few
 * commands. The scan stops at anything but a complete, ordinary frame, and leaves errors to the parser.
 */

import type { Arguments } from './arguments.ts'

const star = 0x2a
const dollar = 0x24
const carriageReturn = 0x0d

/** The offset just past the line most recently parsed by `readNumber`. */
let lineEnd = 0

/**
 * Writes the start and end offsets of argument `index` of each frame to `spans`, until `spans` is full or the frames
 * end. Returns the number of offset pairs written.
 */
export function findSpans(bytes: Uint8Array, start: number, end: number, index: number, spans: Uint32Array): number {
  const most = spans.length >> 1
  let count = 0
  let position = start
  while (count < most && position < end && bytes[position] === star) {
    let left = readNumber(bytes, position + 1, end)
    if (left < 0) return count
    position = lineEnd
    const wanted = left - index
    for (; left > 0; left--) {
      if (position >= end || bytes[position] !== dollar) return count
      const length = readNumber(bytes, position + 1, end)
      if (length < 0) return count
      const valueEnd = lineEnd + length
      if (valueEnd > end) return count
      if (left === wanted) {
        spans[count << 1] = lineEnd
        spans[(count << 1) + 1] = valueEnd
        count++
      }
      position = valueEnd + 2
    }
  }
  return count
}

/** Fills `args` with the frame at `start` and returns the offset after it, or -1 if it is not complete and ordinary. */
export function readFrame(bytes: Uint8Array, start: number, end: number, args: Arguments): number {
  const count = start < end && bytes[start] === star ? readNumber(bytes, start + 1, end) : -1
  let position = lineEnd
  args.bytes = bytes
  args.count = 0
  while (args.count < count) {
    const length = position < end && bytes[position] === dollar ? readNumber(bytes, position + 1, end) : -1
    if (length < 0 || lineEnd + length + 2 > end) return -1
    args.add(lineEnd, lineEnd + length)
    position = lineEnd + length + 2
  }
  return count > 0 ? position : -1
}

/** Reads a number of up to nine digits followed by a line ending. Returns -1 for anything else. */
function readNumber(bytes: Uint8Array, start: number, end: number): number {
  let value = 0
  let position = start
  const last = Math.min(end, start + 10)
  while (position < last) {
    const digit = bytes[position] - 0x30
    if (digit < 0 || digit > 9) break
    value = value * 10 + digit
    position++
  }
  if (position === start || position + 1 >= end || bytes[position] !== carriageReturn) return -1
  lineEnd = position + 2
  return value
}
