/**
 * The header of a collection: the value stored under its key. It holds the generation of the elements and their count; the
 * type is in the record's tag. Every change to the collection rewrites the header, so the key's revision is that of the
 * collection's last change.
 *
 *   0 u8 format, 2 | 1 u8 flags | 2 u48 size | 8 u64 generation | 16 u64 length | 24 u64 head | 32 u64 tail      (little-endian)
 *
 * `head` and `tail` are the positions of a list's first and last item. A stream stores its state from offset 24 instead
 * (stream.ts), and the headers of other types end there. Spec: docs/formats/redis-collections-v2.md
 */

import { assert } from '@orbitkv/base'
import { copyBytes, readUint64, writeUint64 } from '@orbitkv/bytes'
import { engineErrors, type RecordView } from '@orbitkv/engine'

const headerFormat = 2
/** The value of `sizeBytes` for a header in format 1, which does not store the size. */
export const unknownSize = -1
export const headerBytesShort = 24
export const headerBytesList = 40
/** The size of the additional state in a stream's header. */
export const streamStateBytes = 56
export const headerBytesMax = headerBytesShort + streamStateBytes

const noState = new Uint8Array(0)

export interface Header {
  flags: number
  /** The total size of the elements (sizes.ts). */
  sizeBytes: number
  generation: number
  length: number
  head: number
  tail: number
  /** The state of a stream; empty for all other types. */
  state: Uint8Array
}

const words = new Uint32Array(headerBytesMax / 4)
const bytes = new Uint8Array(words.buffer)

export type HeaderBytes = Pick<RecordView, 'bytes' | 'valueStart' | 'valueBytes'>

export function readHeader(record: HeaderBytes, header: Header): void {
  const { valueStart, valueBytes } = record
  const format = record.bytes[valueStart]
  if (valueBytes < headerBytesShort || valueBytes > headerBytesMax || format < 1 || format > headerFormat) {
    throw engineErrors.corrupt({ file: 'a collection', offset: valueStart, problem: 'unknown header format' })
  }
  copyBytes(bytes, 0, record.bytes, valueStart, valueStart + valueBytes)
  const isList = valueBytes === headerBytesList
  const isStream = valueBytes === headerBytesMax
  header.flags = bytes[1]
  header.sizeBytes = format === 1 ? unknownSize : (words[0]! >>> 16) + words[1]! * 2 ** 16
  header.generation = readUint64(words, 2)
  header.length = readUint64(words, 4)
  header.head = isList ? readUint64(words, 6) : 0
  header.tail = isList ? readUint64(words, 8) : 0
  header.state = isStream ? bytes.slice(headerBytesShort) : noState
}

/** Encodes a header. The result is valid until the next call. */
export function writeHeader({ flags, sizeBytes, generation, length, head, tail, state }: Header): Uint8Array {
  assert(length > 0 || state.length > 0, 'only a stream may be empty')
  words[0] = headerFormat | (flags << 8) | (sizeBytes << 16)
  words[1] = Math.floor(sizeBytes / 2 ** 16)
  writeUint64(words, 2, generation)
  writeUint64(words, 4, length)
  writeUint64(words, 6, head)
  writeUint64(words, 8, tail)
  if (state.length > 0) bytes.set(state, headerBytesShort)
  return bytes
}
