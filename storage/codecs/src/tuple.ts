/**
 * An order-preserving encoding of tuples: they sort element by element, and a prefix sorts before longer tuples. It follows
 * FoundationDB's tuple layer (`design/tuple.md`): a type code, then order-preserving bytes, with strings zero-terminated and
 * their own zeros escaped. It differs in two ways. Integers and floats share one type, so all numbers sort together. No type
 * code is zero, so a zero after a tuple is never mistaken for another element.
 *
 *   00                      end of a nested tuple
 *   10 | 11 | 12            null, false, true
 *   20, 8 bytes             number (numbers.ts)
 *   30, ~n, n bytes ~       negative bigint: its absolute value with all bits inverted; n at most 255
 *   31, n, n bytes          non-negative bigint, big-endian
 *   40, bytes, 00           text as UTF-8, with 00 escaped as 00 ff
 *   50, bytes, 00           bytes, escaped likewise
 *   60, elements, 00        tuple
 *
 * Invariant: type codes are above 00 and below ff, so `[bytes, bytes ff)` holds exactly the tuples that start with `bytes`.
 */

import { isBytes } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes/portable'
import { type Codec, cannotDecode, cannotEncode, exact } from './codec.ts'
import { float64, floatBytes } from './numbers.ts'
import { inPartitions } from './partitions.ts'
import { assertWellFormed, bytes as bytesCodec, textAt } from './text.ts'
import * as code from './tuple-format.ts'
import { bigintBytesMax, depthMax } from './tuple-format.ts'

export type TupleElement = null | boolean | number | bigint | string | Uint8Array | readonly TupleElement[]

const expected = 'null, booleans, numbers other than NaN, bigints, text, Uint8Arrays and arrays of these'

let target = new Uint8Array(1024)
let targetEnd = 0

/** Encodes a tuple as bytes that preserve its order. */
export function encodeTuple(elements: readonly TupleElement[]): Uint8Array {
  // A text is iterable too, and would become a tuple of its characters.
  if (!Array.isArray(elements)) throw cannotEncode('tuple', 'an array', elements)
  targetEnd = 0
  for (const element of elements) writeElement(element, 1)
  return target.slice(0, targetEnd)
}

/** A codec for tuples of a given type, such as `tuple<[country: string, age: number]>()`. */
export function tuple<Elements extends readonly TupleElement[]>(): Codec<Elements> {
  return exact({ ...plain, partitioned: partitionedTuple }) as Codec<unknown> as Codec<Elements>
}

const plain = { name: 'tuple', encode: encodeTuple, decode: decodeTuple, prefixEnd: tuplesEnd }

/** The codec of the keys of a partitioned keyspace, and of the keys of its indexes within a partition. */
export const partitionedTuple: ReturnType<typeof inPartitions> = /* @__PURE__ */ inPartitions(plain)

/** The exclusive upper bound of all tuples that start with an encoded tuple. */
export function tuplesEnd(begin: Uint8Array): Uint8Array {
  const end = new Uint8Array(begin.length + 1)
  end.set(begin)
  end[begin.length] = 0xff
  return end
}

function reserve(bytes: number): void {
  if (targetEnd + bytes <= target.length) return
  const larger = new Uint8Array(2 ** Math.ceil(Math.log2(targetEnd + bytes)))
  larger.set(target)
  target = larger
}

function writeByte(byte: number): void {
  reserve(1)
  target[targetEnd++] = byte
}

function writeElement(element: TupleElement, depth: number): void {
  if (element === null) writeByte(code.ofNull)
  else if (typeof element === 'boolean') writeByte(element ? code.ofTrue : code.ofFalse)
  else if (typeof element === 'number') writeNumber(element)
  else if (typeof element === 'bigint') writeBigint(element)
  else if (typeof element === 'string') writeText(element)
  else if (isBytes(element)) writeEscaped(code.bytes, element)
  else if (Array.isArray(element)) {
    if (depth === depthMax) throw cannotEncode('tuple', `at most ${depthMax} levels of nesting`, element)
    writeByte(code.tuple)
    for (const inner of element as readonly TupleElement[]) writeElement(inner, depth + 1)
    writeByte(code.end)
  } else throw cannotEncode('tuple', expected, element)
}

/** For a short ASCII text, `TextEncoder` would cost more than all the rest of a tuple. */
function writeText(text: string): void {
  reserve(text.length + 2)
  let end = targetEnd
  target[end++] = code.text
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i)
    if (unit === 0 || unit > 0x7f) {
      assertWellFormed('tuple', text)
      writeEscaped(code.text, encodeText(text))
      return
    }
    target[end++] = unit
  }
  target[end++] = code.end
  targetEnd = end
}

function writeNumber(value: number): void {
  if (Number.isNaN(value)) throw cannotEncode('tuple', expected, value)
  writeByte(code.number)
  reserve(8)
  target.set(floatBytes(value), targetEnd)
  targetEnd += 8
}

function writeBigint(value: bigint): void {
  const isNegative = value < 0n
  const digits = value === 0n ? '' : (isNegative ? -value : value).toString(16)
  const bytes = (digits.length + 1) >> 1
  if (bytes > bigintBytesMax) throw cannotEncode('tuple', `bigints of at most ${bigintBytesMax} bytes`, 'a larger one')
  const flip = isNegative ? 0xff : 0
  writeByte(isNegative ? code.negative : code.positive)
  writeByte(bytes ^ flip)
  reserve(bytes)
  const padded = digits.padStart(2 * bytes, '0')
  for (let i = 0; i < bytes; i++) {
    target[targetEnd++] = Number.parseInt(padded.slice(2 * i, 2 * i + 2), 16) ^ flip
  }
}

function writeEscaped(type: number, bytes: Uint8Array): void {
  reserve(2 * bytes.length + 2)
  target[targetEnd++] = type
  for (let i = 0; i < bytes.length; i++) {
    target[targetEnd++] = bytes[i]
    if (bytes[i] === 0) target[targetEnd++] = code.escape
  }
  target[targetEnd++] = code.end
}

// ---- reading

/** The offset of the next element. */
let at = 0
let sourceStart = 0
let sourceEnd = 0

/** Decodes the tuple in `source[offset, offset + length)`. */
export function decodeTuple(source: Uint8Array, offset: number, length: number): TupleElement[] {
  at = sourceStart = offset
  sourceEnd = offset + length
  const elements: TupleElement[] = []
  while (at < sourceEnd) elements.push(readElement(source, 1))
  return elements
}

function damaged(problem: string): Error {
  return cannotDecode('tuple', sourceEnd - sourceStart, `${problem} at byte ${at - sourceStart}`)
}

function readElement(source: Uint8Array, depth: number): TupleElement {
  const type = source[at++]
  switch (type) {
    case code.ofNull:
      return null
    case code.ofFalse:
      return false
    case code.ofTrue:
      return true
    case code.number:
      return readNumber(source)
    case code.negative:
      return -readBigint(source, 0xff)
    case code.positive:
      return readBigint(source, 0)
    case code.text:
      return readEscaped(source, textAt)
    case code.bytes:
      return readEscaped(source, bytesCodec.decode)
    case code.tuple:
      return readTuple(source, depth)
    default:
      at--
      throw damaged(`unknown type code ${type}`)
  }
}

function readTuple(source: Uint8Array, depth: number): TupleElement[] {
  if (depth === depthMax) throw damaged('tuples nested too deeply')
  const elements: TupleElement[] = []
  while (at < sourceEnd) {
    if (source[at] === code.end) {
      at++
      return elements
    }
    elements.push(readElement(source, depth + 1))
  }
  throw damaged('unterminated tuple')
}

function readNumber(source: Uint8Array): number {
  if (at + 8 > sourceEnd) throw damaged('truncated number')
  at += 8
  return float64.decode(source, at - 8, 8)
}

function readBigint(source: Uint8Array, flip: number): bigint {
  const bytes = source[at] ^ flip
  const start = at + 1
  if (start + bytes > sourceEnd || start > sourceEnd) throw damaged('truncated bigint')
  let digits = ''
  for (let i = start; i < start + bytes; i++) digits += (source[i] ^ flip).toString(16).padStart(2, '0')
  at = start + bytes
  return bytes === 0 ? 0n : BigInt(`0x${digits}`)
}

/** Decodes the unescaped bytes up to the terminating zero. */
function readEscaped<Value>(source: Uint8Array, decode: Codec<Value>['decode']): Value {
  const start = at
  let end = start
  let hasZeros = false
  for (;;) {
    end = source.indexOf(code.end, end)
    if (end < 0 || end >= sourceEnd) throw damaged('unterminated string or byte array')
    if (end + 1 >= sourceEnd || source[end + 1] !== code.escape) break
    hasZeros = true
    end += 2
  }
  at = end + 1
  if (!hasZeros) return decode(source, start, end - start)
  const bytes = bytesCodec.decode(source, start, end - start)
  // `filter` would take over ten times as long.
  let to = 0
  for (let from = 0; from < bytes.length; from += bytes[from] ? 1 : 2) bytes[to++] = bytes[from]
  return decode(bytes, 0, to)
}
