/**
 * Byte layouts of segments. Spec: docs/formats/log-v1.md, sorted-v1.md and, for blocks, sorted-v2.md
 *
 * A log segment is a header followed by contiguous batches, then zeros. A batch is a header followed by records. A sorted
 * segment is a header, contiguous records and a footer. Everything is 8-byte aligned, numbers are little-endian, and u64
 * means an integer below 2^53.
 *
 * Every checksum after the header is a CRC-32C that starts from the segment's random seed, so stale data from another file
 * in a recycled disk block never passes as valid.
 */

import { MiB } from '@orbitkv/base'
import { layout, raw, u8, u16, u32, u64 } from '@orbitkv/bytes'

export const formatVersion = 1
/**
 * Version of sorted segments with compressed blocks (blocks.ts). Other files stay at version 1, so older releases can read
 * them.
 */
export const blocksFormatVersion = 2
/** Version of sorted segments that may also hold pointers to cold values. */
export const coldFormatVersion = 3

export const segmentMagic = 'ORBITSEG'
export const segmentKind = { log: 1, sorted: 2 } as const

export const segmentHeaderBytes = 64
/** This layout is the same in every version, so that a newer format is recognised rather than reported as corruption. */
export const segmentHeader = layout('segment header', segmentHeaderBytes, {
  magic: raw(0, 8),
  version: u16(8),
  kind: u16(10),
  /** Sequence number, starting at 1. Determines the segment's order and file name. */
  number: u32(12),
  seed: u32(16),
  zero: u32(20),
  /** Milliseconds since 1970. */
  createdAt: u64(24),
  storeId: raw(32, 16),
  zeros: raw(48, 12),
  /** CRC-32C of bytes 0 to 60, from seed 0. */
  checksum: u32(60),
})

/** `OBt1` in file order. Marks the start of a batch. */
export const batchMagic = 0x3174424f

export const batchHeaderBytes = 64
export const batchHeader = layout('batch header', batchHeaderBytes, {
  magic: u32(0),
  /** CRC-32C of bytes 8 to the end of the batch. */
  checksum: u32(4),
  /** Size of the whole batch, including this header. A multiple of 8. */
  batchBytes: u32(8),
  recordCount: u32(12),
  position: u64(16),
  revision: u64(24),
  /** Milliseconds since 1970; never less than in the batch before. */
  time: u64(32),
  epoch: u64(40),
  shard: u32(48),
  /**
   * The durable watermark when this batch was appended, as a segment number and an offset. A damaged batch below it had been
   * synced, so it is corruption; one above it may be a torn write (recovery.ts).
   */
  durableSegment: u32(52),
  durableBytes: u32(56),
  zero: u32(60),
})

/** The fixed start of every record. Optional fields follow in flag order, then the key, the value and zero padding to 8 bytes. */
export const recordHeaderBytes = 24
export const recordHeader = layout('record header', recordHeaderBytes, {
  /** CRC-32C of bytes 4 to the end of the value. */
  checksum: u32(0),
  valueBytes: u32(4),
  keyBytes: u16(8),
  flags: u8(10),
  tag: u8(11),
  keyspace: u32(12),
  revision: u64(16),
})

export const recordFlag = {
  /** Deletes the key as of this revision. */
  delete: 1,
  /** Deletes the keys from `key` (inclusive) to `value` (exclusive). An empty value means the end of the keyspace. */
  deleteRange: 2,
  /**
   * The key had an earlier record, so 24 bytes of `lineage` fields follow. Without this flag, the record created the
   * key.
   */
  lineage: 4,
  /** 8 bytes of expiry follow: milliseconds since 1970. */
  expiry: 8,
  /** 8 bytes of lease follow. */
  lease: 16,
  /** Set together with `delete` if the key was deleted because it expired. */
  expired: 32,
  /** The full record is in a compressed block, and this value points to it. Like `block`, only in sorted segments. */
  packed: 64,
  /** A compressed block of several records, rather than a key's record. */
  block: 128,
} as const

/** The flags that this version knows. */
export const knownFlags = 255
/** The flags valid in log records. A record with any other was written by a newer version. */
export const logFlags = 63

export const lineageBytes = 24
/** Offsets within the lineage: createRevision u64, previousRevision u64, version u32, zero u32. */
export const lineage = layout('lineage', lineageBytes, {
  createRevision: u64(0),
  previousRevision: u64(8),
  version: u32(16),
  zero: u32(20),
})

/** The offset of the key within a record, indexed by the record's flags. */
export const bytesBeforeKey: Uint8Array = Uint8Array.from({ length: knownFlags + 1 }, (_, flags) => {
  let bytes = recordHeaderBytes
  if (flags & recordFlag.lineage) bytes += lineageBytes
  if (flags & recordFlag.expiry) bytes += 8
  if (flags & recordFlag.lease) bytes += 8
  return bytes
})

export const sortedFooterMagic = 'ORBITEND'

export const sortedFooterBytes = 64
/** Follows the last record of a sorted segment and marks the segment as complete. */
export const sortedFooter = layout('sorted footer', sortedFooterBytes, {
  magic: raw(0, 8),
  /** The offset at which the records end and the footer begins. */
  recordsEnd: u64(8),
  recordCount: u64(16),
  minRevision: u64(24),
  maxRevision: u64(32),
  /** Total size of the compressed blocks. */
  blockBytes: u64(40),
  /** Bytes saved by compression. */
  savedBytes: u64(48),
  zero: u32(56),
  /** CRC-32C of its bytes 0 to 60. */
  checksum: u32(60),
})

/** Maximum segment size. Offsets are stored in 8-byte units and must be below 2^29. */
export const segmentBytesMax = 1024 * MiB
