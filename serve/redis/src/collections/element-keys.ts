/**
 * The keys of collection elements. Each collection has a unique generation number, so its elements are contiguous:
 *
 *   0 u64 generation | 8 u8 order | 9.. element identifier      (big-endian, so that byte order is numeric order)
 *
 * `order` selects one of the collection's indexes:
 * - 0: the elements themselves, by field, member, list position or stream entry ID
 * - 1: sorted set members by score (8 bytes of score, then the member)
 * - 2 to 5: the consumer groups of a stream
 * - 6: the tails of long members
 *
 * Spec: docs/formats/redis-collections-v2.md
 */

import { createHash } from 'node:crypto'
import { copyBytes } from '@orbitkv/bytes'
import { userKeyBytesMax } from '@orbitkv/engine'
import { CommandError } from '../protocol/command-error.ts'

export const elementOrder = 0
export const scoreOrder = 1
/** The first index used for a stream's consumer groups. */
export const groupOrder = 2
/** The last index that a stream uses. */
export const orderMax = 5
export const tailOrder = 6
export const digestBytes = 32
export const generationBytes = 8
/** The size of the key prefix before a field, member or position. */
export const elementHeadBytes = generationBytes + 1
/** The size of the key prefix before the member in the score index. */
export const scoreHeadBytes = elementHeadBytes + 8
/** The longest member that fits in a key. */
export const memberBytesMax = userKeyBytesMax - scoreHeadBytes
/**
 * For a member longer than `memberBytesMax`, the key holds this many of its bytes, followed by a digest of the whole
 * member.
 */
export const prefixBytes = memberBytesMax - digestBytes

/** A half-open range of element keys. An undefined `end` means unbounded. */
export interface Span {
  readonly first: Uint8Array
  readonly end: Uint8Array | undefined
}

/** A reusable key builder. Its contents are valid until the next key is built. */
export class ElementKey {
  readonly bytes = new Uint8Array(userKeyBytesMax)
  readonly #view = new DataView(this.bytes.buffer)
  end = 0

  /** Builds the key of a field or member. */
  element(generation: number, member: Uint8Array, start: number, end: number, order: number = elementOrder): this {
    if (order !== elementOrder) assertFitsKey(end - start, 'stream group or consumer name')
    this.#head(generation, order)
    this.#member(elementHeadBytes, member, start, end)
    // Mark a long member with an extra byte, which makes its key longer than the key of any ordinary member.
    if (end - start > memberBytesMax) this.bytes[this.end++] = 0
    return this
  }

  /** Builds the key of a member in the score index. */
  scored(generation: number, score: number, member: Uint8Array, start: number, end: number): this {
    this.#head(generation, scoreOrder)
    writeScore(this.#view, elementHeadBytes, score)
    this.#member(scoreHeadBytes, member, start, end)
    return this
  }

  copy(): Uint8Array {
    return this.bytes.slice(0, this.end)
  }

  /** Returns the digest from the key that was just built for a long member. */
  digest(): Uint8Array {
    return this.bytes.slice(elementHeadBytes + prefixBytes, elementHeadBytes + memberBytesMax)
  }

  #member(offset: number, member: Uint8Array, start: number, end: number): void {
    const inlineEnd = end - start > memberBytesMax ? start + prefixBytes : end
    copyBytes(this.bytes, offset, member, start, inlineEnd)
    this.end = offset + inlineEnd - start
    if (inlineEnd === end) return
    this.bytes.set(createHash('sha256').update(member.subarray(start, end)).digest(), this.end)
    this.end += digestBytes
  }

  #head(generation: number, order: number): void {
    this.#view.setUint32(0, Math.floor(generation / 2 ** 32))
    this.#view.setUint32(4, generation >>> 0)
    this.bytes[generationBytes] = order
  }
}

export function assertFitsKey(memberBytes: number, what: string): void {
  if (memberBytes <= memberBytesMax) return
  throw new CommandError(`ERR a ${what} of ${memberBytes} bytes is too long: at most ${memberBytesMax}`)
}

const firstKey = new ElementKey()

/** The smallest possible key in one index of a generation. */
export function orderStart(generation: number, order: number): Uint8Array {
  firstKey.element(generation, firstKey.bytes, 0, 0)
  firstKey.bytes[generationBytes] = order
  return firstKey.copy()
}

/** The prefix shared by exactly the keys of one generation. */
export function generationStart(generation: number): Uint8Array {
  return orderStart(generation, elementOrder).slice(0, generationBytes)
}

/** Encodes a score as 8 bytes whose byte order is numeric order. -0 is encoded as 0. */
export function writeScore(view: DataView, offset: number, score: number): void {
  view.setFloat64(offset, score === 0 ? 0 : score)
  const high = view.getUint32(offset)
  if (high >>> 31 === 0) {
    view.setUint32(offset, (high | 0x80000000) >>> 0)
    return
  }
  view.setUint32(offset, ~high >>> 0)
  view.setUint32(offset + 4, ~view.getUint32(offset + 4) >>> 0)
}

/** The inverse of `writeScore`. */
export function readScore(bytes: Uint8Array, offset: number): number {
  const high = read32(bytes, offset)
  const low = read32(bytes, offset + 4)
  const isNegative = high >>> 31 === 0
  scoreView.setUint32(0, isNegative ? ~high >>> 0 : (high & 0x7fffffff) >>> 0)
  scoreView.setUint32(4, isNegative ? ~low >>> 0 : low)
  return scoreView.getFloat64(0)
}

function read32(bytes: Uint8Array, offset: number): number {
  const [a = 0, b = 0, c = 0, d = 0] = [bytes[offset], bytes[offset + 1], bytes[offset + 2], bytes[offset + 3]]
  return ((a << 24) | (b << 16) | (c << 8) | d) >>> 0
}

const scoreView = new DataView(new ArrayBuffer(8))
