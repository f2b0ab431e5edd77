/**
 * Tuples whose first element is a partition. Spec: docs/formats/keyspaces-v3.md
 *
 *   { | the first element, with `|` as `|0` and `}` as `|1` | } | the other elements
 *
 * Invariants: the braces are a hash tag, so the first element alone decides a key's slot. The bytes sort as those of the plain
 * tuple do. No plain tuple starts with a brace.
 */

import { type Codec, cannotDecode, exact, partitionedCodec } from './codec.ts'
import type { TupleElement } from './tuple.ts'

const opening = 0x7b
const escape = 0x7c
const closing = 0x7d
const zero = 0x30

type Tuples = Codec<readonly TupleElement[]> & { encode(elements: readonly TupleElement[]): Uint8Array }

/** The number of bytes that a partition takes at the start of a key or an index key, or 0 if it has none. */
export function partitionBytesOf(bytes: Uint8Array, start = 0, end: number = bytes.length): number {
  if (bytes[start] === opening) for (let at = start; at < end; at++) if (bytes[at] === closing) return at + 1 - start
  return 0
}

/** Returns the codec that stores the tuples of `plain` in partitions. The empty tuple, which is a prefix of all, has none. */
export function inPartitions(plain: Tuples): Tuples {
  function encode(elements: readonly TupleElement[]): Uint8Array {
    const whole = plain.encode(elements) as Uint8Array
    if (whole.length === 0) return whole
    const firstBytes = plain.encode([elements[0]]).length
    let escapes = 0
    for (let at = 0; at < firstBytes; at++) if (whole[at] === escape || whole[at] === closing) escapes++
    const bytes = new Uint8Array(whole.length + escapes + 2)
    let end = 0
    bytes[end++] = opening
    for (let at = 0; at < whole.length; at++) {
      const isEscaped = at < firstBytes && (whole[at] === escape || whole[at] === closing)
      if (isEscaped) bytes[end++] = escape
      bytes[end++] = isEscaped ? whole[at] - escape + zero : whole[at]
      if (at === firstBytes - 1) bytes[end++] = closing
    }
    return bytes
  }

  function decode(source: Uint8Array, offset: number, length: number): readonly TupleElement[] {
    if (length === 0) return []
    const end = offset + partitionBytesOf(source, offset, offset + length)
    const first = new Uint8Array(Math.max(0, end - offset - 2))
    let firstBytes = 0
    for (let at = offset + 1; at < end - 1; at++)
      first[firstBytes++] = source[at] === escape ? escape + source[++at] - zero : source[at]
    const partition = plain.decode(first, 0, firstBytes)
    if (partition.length !== 1) throw cannotDecode(partitionedCodec, length, 'it does not start with a partition')
    return partition.concat(plain.decode(source, end, offset + length - end))
  }

  return exact({ ...plain, name: partitionedCodec, encode, decode }) as Tuples
}
