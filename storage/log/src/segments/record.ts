/**
 * Encodes and reads the records of a segment in place. The layout is in format.ts.
 *
 * `LogRecord` is the log's `RecordView`: a reusable cursor that allocates nothing and decodes fields on access.
 */

import { align8, copyPiece, readUint64, writeUint64 } from '@orbitkv/bytes'
import { type Change, coldPointerBytes, type RecordView } from '@orbitkv/engine'
import { bytesBeforeKey, knownFlags, lineageBytes, recordFlag, recordHeaderBytes } from './format.ts'

const noBytes = new Uint8Array(0)
const noWords = new Uint32Array(0)

export class LogRecord implements RecordView {
  bytes: Uint8Array = noBytes
  words: Uint32Array = noWords
  /** Where the record begins, in bytes. */
  start = 0
  flags = 0
  keyStart = 0
  keyBytes = 0
  valueStart = 0
  valueBytes = 0

  /** Moves the cursor to the record at offset `start` of a segment's bytes. */
  moveTo(bytes: Uint8Array, words: Uint32Array, start: number): this {
    const word = start >>> 2
    const lengths = words[word + 2]
    const flags = (lengths >>> 16) & knownFlags
    const keyStart = start + bytesBeforeKey[flags]
    const keyBytes = lengths & 0xffff
    this.bytes = bytes
    this.words = words
    this.start = start
    this.flags = flags
    this.keyStart = keyStart
    this.keyBytes = keyBytes
    this.valueStart = keyStart + keyBytes
    this.valueBytes = words[word + 1]
    return this
  }

  get kind(): 'put' | 'delete' | 'delete-range' {
    if (this.flags & recordFlag.delete) return 'delete'
    return this.flags & recordFlag.deleteRange ? 'delete-range' : 'put'
  }

  get isPut(): boolean {
    return (this.flags & (recordFlag.delete | recordFlag.deleteRange)) === 0
  }

  /** Whether this is a stub that points into a compressed block (blocks.ts). */
  get isPacked(): boolean {
    return (this.flags & recordFlag.packed) !== 0 && this.valueBytes !== coldPointerBytes
  }

  /** Whether its value is a pointer into cold storage. */
  get isCold(): boolean {
    return (this.flags & recordFlag.packed) !== 0 && this.valueBytes === coldPointerBytes
  }

  get isBlock(): boolean {
    return (this.flags & recordFlag.block) !== 0
  }

  get keyspace(): number {
    return this.words[(this.start >>> 2) + 3]
  }

  get tag(): number {
    return this.bytes[this.start + 11]
  }

  get revision(): number {
    return readUint64(this.words, (this.start >>> 2) + 4)
  }

  get createRevision(): number {
    if (this.flags & recordFlag.lineage) return readUint64(this.words, this.#lineageWord)
    return this.revision
  }

  get previousRevision(): number {
    return this.flags & recordFlag.lineage ? readUint64(this.words, this.#lineageWord + 2) : 0
  }

  get version(): number {
    if (this.flags & recordFlag.lineage) return this.words[this.#lineageWord + 4]
    return this.isPut ? 1 : 0
  }

  get expiresAt(): number {
    if ((this.flags & recordFlag.expiry) === 0) return 0
    const skipped = this.flags & recordFlag.lineage ? lineageBytes : 0
    return readUint64(this.words, (this.start + recordHeaderBytes + skipped) >>> 2)
  }

  get lease(): number {
    if ((this.flags & recordFlag.lease) === 0) return 0
    // The lease is the last of the optional parts, right before the key.
    return readUint64(this.words, (this.keyStart - 8) >>> 2)
  }

  get expired(): boolean {
    return (this.flags & recordFlag.expired) !== 0
  }

  /** The record's size, including padding. */
  get recordBytes(): number {
    return align8(this.valueStart + this.valueBytes - this.start)
  }

  get #lineageWord(): number {
    return (this.start + recordHeaderBytes) >>> 2
  }
}

/** A buffer that records are written to. `words` and `view` cover the same bytes. */
export interface Image {
  readonly bytes: Uint8Array
  readonly words: Uint32Array
  readonly view: DataView
}

/** The metadata that a record inherits from its key's previous record. */
export interface Lineage {
  /** Whether a previous record exists. If not, the other fields are omitted from the record. */
  exists: boolean
  createRevision: number
  previousRevision: number
  version: number
}

/**
 * Fills `into` with the metadata that a put or delete inherits from the key's previous record. That record is at
 * `offset8` (in 8-byte units) in `words`.
 */
export function inheritFrom(
  words: Uint32Array,
  offset8: number,
  revision: number,
  isPut: boolean,
  into: Lineage,
): void {
  const word = offset8 << 1
  const flags = words[word + 2] >>> 16
  into.previousRevision = readUint64(words, word + 4)
  if (!isPut) return
  // A put after a delete creates the key again.
  if (flags & (recordFlag.delete | recordFlag.deleteRange)) {
    into.createRevision = revision
    into.version = 1
  } else if (flags & recordFlag.lineage) {
    into.createRevision = readUint64(words, word + recordHeaderBytes / 4)
    into.version = words[word + recordHeaderBytes / 4 + 4] + 1
  } else {
    into.createRevision = into.previousRevision
    into.version = 2
  }
}

/** Size, including padding, of the record at `offset8` (in 8-byte units) in a segment. */
export function recordBytesAt(words: Uint32Array, offset8: number): number {
  const word = offset8 << 1
  const lengths = words[word + 2]
  const beforeValue = bytesBeforeKey[(lengths >>> 16) & knownFlags] + (lengths & 0xffff)
  return align8(beforeValue + words[word + 1])
}

/** Upper bound on a change's encoded size. It assumes that the optional `Lineage` fields are present. */
export function recordBytesMax(change: Change): number {
  const optional = lineageBytes + (change.expiresAt > 0 ? 8 : 0) + (change.lease > 0 ? 8 : 0)
  return align8(
    recordHeaderBytes + optional + (change.keyEnd - change.keyStart) + (change.valueEnd - change.valueStart),
  )
}

/**
 * Encodes a change at `start` (a multiple of 8), except for its checksum, and returns the end of its value. Also writes the
 * zero padding.
 */
export function encodeRecord(
  { bytes, words, view }: Image,
  start: number,
  change: Change,
  revision: number,
  before: Lineage,
): number {
  const keyBytes = change.keyEnd - change.keyStart
  const valueBytes = change.valueEnd - change.valueStart
  const flags = flagsOf(change, before)
  let word = start >>> 2
  words[word + 1] = valueBytes
  words[word + 2] = keyBytes | (flags << 16) | (change.tag << 24)
  words[word + 3] = change.keyspace
  writeUint64(words, word + 4, revision)
  word += recordHeaderBytes >>> 2
  if (flags & recordFlag.lineage) {
    writeUint64(words, word, before.createRevision)
    writeUint64(words, word + 2, before.previousRevision)
    words[word + 4] = before.version
    words[word + 5] = 0
    word += lineageBytes >>> 2
  }
  if (flags & recordFlag.expiry) {
    writeUint64(words, word, change.expiresAt)
    word += 2
  }
  if (flags & recordFlag.lease) {
    writeUint64(words, word, change.lease)
    word += 2
  }
  const keyStart = word << 2
  const end = keyStart + keyBytes + valueBytes
  copyPiece(bytes, view, keyStart, change.key, change.keyStart, change.keyEnd)
  copyPiece(bytes, view, keyStart + keyBytes, change.value, change.valueStart, change.valueEnd)
  for (let i = end; i & 7; i++) bytes[i] = 0
  return end
}

function flagsOf(change: Change, before: Lineage): number {
  let flags = before.exists ? recordFlag.lineage : 0
  if (change.expiresAt > 0) flags |= recordFlag.expiry
  if (change.lease > 0) flags |= recordFlag.lease
  if (change.kind === 'put') return flags
  if (change.kind === 'delete-range') return flags | recordFlag.deleteRange
  return flags | recordFlag.delete | (change.expired ? recordFlag.expired : 0)
}
