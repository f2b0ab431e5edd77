/** One version of a key, and its encoding as a table value. Its content is immutable. Spec: docs/formats/table-v1.md */

import { KiB } from '@orbitkv/base'
import { copyBytes, copyPiece } from '@orbitkv/bytes'
import type { RecordView, TableBatch } from '@orbitkv/engine'

const flag = { delete: 1, lineage: 2, expiry: 4, lease: 8, tag: 16, cold: 32 } as const

/** Sizes of the aligned blocks of revisions that a read at an old revision can skip in one step. */
const skipSpans = [64, 4096, 262_144] as const

const slabBytes = 64 * KiB

/** Small versions share a buffer, which lives as long as any of them. */
interface Slab {
  bytes: Uint8Array
  usedBytes: number
}

/** The versions in the overlay have slabs of their own, or each would keep the results of many reads alive. */
const slabs: Readonly<Record<'read' | 'pending', Slab>> = {
  read: { bytes: new Uint8Array(slabBytes), usedBytes: 0 },
  pending: { bytes: new Uint8Array(slabBytes), usedBytes: 0 },
}

export class Version implements RecordView {
  bytes: Uint8Array = slabs.read.bytes
  keyStart = 0
  readonly keyBytes: number
  valueStart = 0
  readonly valueBytes: number
  readonly keyspace: number
  readonly expired = false
  kind: 'put' | 'delete' = 'put'
  revision = 0
  createRevision = 0
  previousRevision = 0
  version = 0
  expiresAt = 0
  lease = 0
  tag = 0
  /** Its value is a pointer into cold storage. */
  isCold = false
  /** For each of `skipSpans`, the key's first revision in this version's block. Absent if there is no older version. */
  skips: readonly number[] | undefined = undefined
  #slab: Slab | undefined = undefined

  /** Copies the key. The creator fills in the value and the metadata. */
  constructor(
    keyspace: number,
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    valueBytes: number,
    isPending = false,
  ) {
    this.keyspace = keyspace
    this.keyBytes = keyEnd - keyStart
    this.valueBytes = valueBytes
    this.#allocate(isPending ? slabs.pending : slabs.read)
    copyBytes(this.bytes, this.keyStart, key, keyStart, keyEnd)
  }

  /** Moves the key and value out of a slab of reads, before the version enters the overlay. */
  keep(): this {
    if (this.#slab !== slabs.read) return this
    const { bytes, keyStart, valueStart, valueBytes } = this
    this.#allocate(slabs.pending)
    copyBytes(this.bytes, this.keyStart, bytes, keyStart, valueStart + valueBytes)
    return this
  }

  #allocate(slab: Slab): void {
    const bytes = this.keyBytes + this.valueBytes
    if (bytes > slabBytes / 8) this.bytes = new Uint8Array(bytes)
    else {
      if (slab.usedBytes + bytes > slabBytes) {
        slab.bytes = new Uint8Array(slabBytes)
        slab.usedBytes = 0
      }
      this.#slab = slab
      this.bytes = slab.bytes
      this.keyStart = slab.usedBytes
      slab.usedBytes += bytes
    }
    this.valueStart = this.keyStart + this.keyBytes
  }

  /** Sets the revision, and the fields that derive from the previous version. */
  follow(previous: Version | undefined, revision: number): this {
    this.revision = revision
    if (this.kind === 'put') {
      const continues = previous?.kind === 'put'
      this.createRevision = continues ? previous.createRevision : revision
      this.version = continues ? previous.version + 1 : 1
    }
    if (previous === undefined) return this
    this.previousRevision = previous.revision
    this.skipFrom(previous)
    return this
  }

  skipFrom(previous: Version): void {
    const { revision } = this
    this.skips = [skipOf(previous, revision, 0), skipOf(previous, revision, 1), skipOf(previous, revision, 2)]
  }

  /** The oldest known revision of this key above `at`. This version must be above `at`. */
  earliestAfter(at: number): number {
    return this.skips?.findLast((revision) => revision > at) ?? this.revision
  }

  /** The version that deletes this one. */
  deletedAt(revision: number): Version {
    const tombstone = new Version(this.keyspace, this.bytes, this.keyStart, this.valueStart, 0)
    tombstone.kind = 'delete'
    return tombstone.follow(this, revision)
  }
}

function skipOf(previous: Version, revision: number, level: 0 | 1 | 2): number {
  const span = skipSpans[level]
  const isSameBlock = Math.floor(previous.revision / span) === Math.floor(revision / span)
  return isSameBlock ? (previous.skips?.[level] ?? previous.revision) : revision
}

const header = new Uint8Array(96)
/** Offset of the next varint to read or write. */
let offset = 0

/** Adds a put of a version under the table key `key[0, keyBytes)`. Returns its encoded size. */
export function putVersion(batch: TableBatch, key: Uint8Array, keyBytes: number, version: Version): number {
  const headerBytes = encodeHeader(version)
  const { bytes, valueStart, valueBytes } = version
  const start = batch.add(keyBytes, headerBytes + valueBytes)
  copyBytes(batch.bytes, start, key, 0, keyBytes)
  copyBytes(batch.bytes, start + keyBytes, header, 0, headerBytes)
  copyPiece(batch.bytes, batch.view, start + keyBytes + headerBytes, bytes, valueStart, valueStart + valueBytes)
  return headerBytes + valueBytes
}

function encodeHeader(version: Version): number {
  const { kind, revision, skips, expiresAt, lease, tag } = version
  header[0] =
    (kind === 'delete' ? flag.delete : 0) |
    (skips === undefined ? 0 : flag.lineage) |
    (expiresAt > 0 ? flag.expiry : 0) |
    (lease > 0 ? flag.lease : 0) |
    (tag > 0 ? flag.tag : 0) |
    (version.isCold ? flag.cold : 0)
  offset = 1
  writeVarint(revision)
  if (skips !== undefined) {
    writeVarint(version.createRevision)
    writeVarint(version.previousRevision)
    writeVarint(version.version)
    for (const skip of skips) writeVarint(revision - skip)
  }
  if (expiresAt > 0) writeVarint(expiresAt)
  if (lease > 0) writeVarint(lease)
  if (tag > 0) writeVarint(tag)
  return offset
}

export function decodeVersion(
  keyspace: number,
  key: Uint8Array,
  keyStart: number,
  keyEnd: number,
  encoded: Uint8Array,
): Version {
  const flags = encoded[0]
  const isPut = (flags & flag.delete) === 0
  const hasLineage = (flags & flag.lineage) !== 0
  offset = 1
  const revision = readVarint(encoded)
  const createRevision = hasLineage ? readVarint(encoded) : revision
  const previousRevision = hasLineage ? readVarint(encoded) : 0
  const count = hasLineage ? readVarint(encoded) : 1
  const skips = hasLineage ? skipSpans.map(() => revision - readVarint(encoded)) : undefined
  const expiresAt = flags & flag.expiry ? readVarint(encoded) : 0
  const lease = flags & flag.lease ? readVarint(encoded) : 0
  const tag = flags & flag.tag ? readVarint(encoded) : 0
  const version = new Version(keyspace, key, keyStart, keyEnd, encoded.length - offset)
  copyBytes(version.bytes, version.valueStart, encoded, offset, encoded.length)
  version.kind = isPut ? 'put' : 'delete'
  version.revision = revision
  version.createRevision = createRevision
  version.previousRevision = previousRevision
  version.version = count
  version.skips = skips
  version.expiresAt = expiresAt
  version.lease = lease
  version.tag = tag
  version.isCold = (flags & flag.cold) !== 0
  return version
}

/** A copy of a record of any engine, with its lineage. */
export function versionOf(record: RecordView): Version {
  const { bytes, keyStart, keyBytes, valueStart, valueBytes, revision } = record
  const version = new Version(record.keyspace, bytes, keyStart, keyStart + keyBytes, valueBytes)
  copyBytes(version.bytes, version.valueStart, bytes, valueStart, valueStart + valueBytes)
  version.kind = record.kind === 'put' ? 'put' : 'delete'
  version.revision = revision
  version.expiresAt = record.expiresAt
  version.lease = record.lease
  version.tag = record.tag
  inheritLineage(version, record)
  return version
}

/** Copies the lineage that a record was written with. */
export function inheritLineage(version: Version, record: RecordView): void {
  version.createRevision = record.createRevision
  version.previousRevision = record.previousRevision
  version.version = record.version
  if (record.previousRevision > 0 || record.version > 1) version.skips ??= skipSpans.map(() => record.revision)
}

function writeVarint(value: number): void {
  // `&` sees the low 32 bits of any safe integer.
  for (; value >= 128; value = Math.floor(value / 128)) header[offset++] = (value & 127) | 128
  header[offset++] = value
}

function readVarint(bytes: Uint8Array): number {
  let value = 0
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[offset++]
    value += (byte & 127) * scale
    if ((byte & 128) === 0) return value
  }
}
