/**
 * Copies of the keys that recovery has streamed past, so that the indexes can compare them without going back to a file
 * that has left the page cache. `Records` consults them while a store opens; they are dropped afterwards.
 *
 * An entry takes about 11 bytes, plus its key without the prefix that it shares with the segment's first key. All its
 * numbers are varints:
 *
 *   offset8, from that of the group's first entry | bytes in the rest of the entry | record size in 8-byte units, doubled,
 *   plus 1 for a delete | keyspace | revision | length of the shared prefix | the rest of the key
 *
 * If memory runs short, the copies of the oldest segments are dropped, and those keys are read from their files.
 */

import { countWhile, KiB } from '@orbitkv/base'
import { align8, copyBytes, freeBuffer, writeUint64 } from '@orbitkv/bytes'
import { LogRecord, recordFlag, recordHeaderBytes } from '@orbitkv/log'

/** A lookup finds a group of this many entries by binary search, and scans it. */
const groupEntries = 8
/** Upper bound on the varints of an entry. */
const numbersBytesMax = 32
const slabBytes = 64 * KiB

interface SegmentKeys {
  readonly firstKey: Uint8Array
  entries: Uint8Array<ArrayBuffer>
  /** For each group, the offset8 of its first record and the position of its first entry. */
  groups: Uint32Array
}

export class KeyCopies {
  /** Memory used by the copies of finished segments. */
  bytes = 0
  readonly #roomBytes: () => number
  /** By segment number, oldest first. */
  readonly #segments = new Map<number, SegmentKeys>()
  /** The segment that is being added to, and how far its arrays are filled. */
  #open: SegmentKeys | undefined
  #count = 0
  #end = 0
  /** The position of the next varint to read. */
  #at = 0
  /** Decoded records are never overwritten, because callers hold keys across lookups. */
  #slab = new Uint8Array(0)
  #slabWords = new Uint32Array(0)
  #slabEnd = 0
  readonly #record = new LogRecord()

  /** `roomBytes` returns how much memory the copies may take. */
  constructor(roomBytes: () => number) {
    this.#roomBytes = roomBytes
  }

  /** Copies the key of a put or delete. Records must be added one segment after another, and in order within each. */
  add(record: LogRecord, segment: number): void {
    const { bytes, keyStart, keyBytes, start, keyspace, revision } = record
    const keys = this.#segments.get(segment) ?? this.#begin(segment, bytes.slice(keyStart, keyStart + keyBytes))
    const group = 2 * Math.floor(this.#count / groupEntries)
    if (group === keys.groups.length) keys.groups = grown(keys.groups, new Uint32Array(2 * group))
    if (this.#count++ % groupEntries === 0) {
      keys.groups[group] = start >>> 3
      keys.groups[group + 1] = this.#end
    }
    const endMax = this.#end + numbersBytesMax + keyBytes
    if (endMax > keys.entries.length) keys.entries = grown(keys.entries, new Uint8Array(2 * endMax))
    const { entries, firstKey } = keys
    let shared = 0
    while (shared < keyBytes && firstKey[shared] === bytes[keyStart + shared]) shared++
    const size = record.recordBytes / 4 + (record.isPut ? 0 : 1)
    const numbersBytes = varintBytes(size) + varintBytes(keyspace) + varintBytes(revision) + varintBytes(shared)
    let at = writeVarint(entries, this.#end, (start >>> 3) - keys.groups[group])
    at = writeVarint(entries, at, numbersBytes + keyBytes - shared)
    at = writeVarint(entries, at, size)
    at = writeVarint(entries, at, keyspace)
    at = writeVarint(entries, at, revision)
    at = writeVarint(entries, at, shared)
    copyBytes(entries, at, bytes, keyStart + shared, keyStart + keyBytes)
    this.#end = at + keyBytes - shared
  }

  /**
   * Returns a record with the key, keyspace, revision, kind and size of the one at a location, but without its value or
   * other fields. The object is reused, but its bytes are not. Returns undefined if there is no copy.
   */
  at(segment: number, offset8: number): LogRecord | undefined {
    const keys = this.#segments.get(segment)
    if (keys === undefined) return undefined
    const { entries, groups } = keys
    const isOpen = keys === this.#open
    const groupCount = isOpen ? Math.ceil(this.#count / groupEntries) : groups.length / 2
    const from = countWhile(groupCount - 1, (group) => groups[2 * (group + 1)] <= offset8)
    const entriesEnd = isOpen ? this.#end : entries.length
    this.#at = groups[2 * from + 1]
    for (let i = 0; i < groupEntries && this.#at < entriesEnd; i++) {
      const isMatch = groups[2 * from] + this.#read(entries) === offset8
      const end = this.#read(entries) + this.#at
      if (isMatch) return this.#decode(keys, end)
      this.#at = end
    }
    return undefined
  }

  /** Frees the memory at once, since the garbage collector may take minutes. */
  free(): void {
    for (const { entries } of this.#segments.values()) freeBuffer(entries)
    this.#segments.clear()
  }

  #begin(segment: number, firstKey: Uint8Array): SegmentKeys {
    const last = this.#open
    // The new segment takes over the large arrays, and the last one gets exact copies.
    const keys = { firstKey, entries: last?.entries ?? new Uint8Array(0), groups: last?.groups ?? new Uint32Array(2) }
    if (last !== undefined) {
      last.entries = last.entries.slice(0, this.#end)
      last.groups = last.groups.slice(0, 2 * Math.ceil(this.#count / groupEntries))
      this.bytes += last.entries.byteLength + last.groups.byteLength
    }
    for (const [number, { entries, groups }] of this.#segments) {
      if (this.bytes <= this.#roomBytes()) break
      this.bytes -= entries.byteLength + groups.byteLength
      freeBuffer(entries)
      this.#segments.delete(number)
    }
    this.#segments.set(segment, keys)
    this.#open = keys
    this.#count = this.#end = 0
    return keys
  }

  #decode({ entries, firstKey }: SegmentKeys, end: number): LogRecord {
    const size = this.#read(entries)
    const keyspace = this.#read(entries)
    const revision = this.#read(entries)
    const shared = this.#read(entries)
    const keyBytes = shared + end - this.#at
    const start = this.#allocate(align8(recordHeaderBytes + keyBytes))
    const words = this.#slabWords
    const word = start >>> 2
    words[word + 1] = (size >>> 1) * 8 - recordHeaderBytes - keyBytes
    words[word + 2] = keyBytes | (size & 1 ? recordFlag.delete << 16 : 0)
    words[word + 3] = keyspace
    writeUint64(words, word + 4, revision)
    copyBytes(this.#slab, start + recordHeaderBytes, firstKey, 0, shared)
    copyBytes(this.#slab, start + recordHeaderBytes + shared, entries, this.#at, end)
    return this.#record.moveTo(this.#slab, words, start)
  }

  #allocate(bytes: number): number {
    if (this.#slabEnd + bytes > this.#slab.length) {
      this.#slab = new Uint8Array(Math.max(slabBytes, bytes))
      this.#slabWords = new Uint32Array(this.#slab.buffer)
      this.#slabEnd = 0
    }
    this.#slabEnd += bytes
    return this.#slabEnd - bytes
  }

  #read(entries: Uint8Array): number {
    let value = 0
    for (let scale = 1; ; scale *= 128) {
      const byte = entries[this.#at++]
      value += (byte & 127) * scale
      if (byte < 128) return value
    }
  }
}

function writeVarint(bytes: Uint8Array, at: number, value: number): number {
  for (; value >= 128; value = Math.floor(value / 128)) bytes[at++] = (value % 128) + 128
  bytes[at] = value
  return at + 1
}

function varintBytes(value: number): number {
  let bytes = 1
  for (; value >= 128; value /= 128) bytes++
  return bytes
}

function grown<Numbers extends Uint8Array | Uint32Array>(from: Numbers, to: Numbers): Numbers {
  to.set(from)
  return to
}
