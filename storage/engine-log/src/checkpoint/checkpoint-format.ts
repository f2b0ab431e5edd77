/**
 * Byte layout of checkpoint format v3. Spec: docs/formats/checkpoint-v2.md
 *
 * A header is followed by contiguous blocks up to the end of the file. Each block has a header and a payload of 32-bit
 * words; the concatenated payloads of all blocks of one kind form a sequence of items. Numbers are little-endian, and
 * u64 means an integer below 2^53.
 *
 * Every block checksum is a CRC-32C that starts from the file's random seed and covers the block's ordinal, so it
 * detects both a block from another file and a misplaced block.
 */

import { KiB } from '@orbitkv/base'
import { crc32c, layout, raw, u16, u32, u64 } from '@orbitkv/bytes'
import { checkpointPath, segmentHeaderBytes } from '@orbitkv/log'

/** Incremented whenever the meaning of an item changes. A checkpoint with a newer version is ignored. */
export const checkpointVersion = 3
/** The writers of earlier versions let damaged keys into the indexes, and nothing in a checkpoint shows whether they did. */
export const trustedVersionMin = 3

export const checkpointMagic = 'ORBITCKP'

export const checkpointHeaderBytes = 128
/** Written last, over zeros, so a valid header marks the file as complete. */
export const checkpointHeader = layout('checkpoint header', checkpointHeaderBytes, {
  magic: raw(0, 8),
  version: u16(8),
  zero: raw(10, 2),
  seed: u32(12),
  /** Milliseconds since 1970. */
  createdAt: u64(16),
  /** Sequence number of this checkpoint within the store, starting at 1. */
  number: u64(24),
  storeId: raw(32, 16),
  /** Identifies the list of live segments (`SegmentManifest`) at the time. Each compaction increments it. */
  generation: u64(48),
  /** Revisions below this one are no longer readable. */
  oldestRevision: u64(56),
  /** Position of the last batch that the checkpoint covers. */
  position: u64(64),
  revision: u64(72),
  time: u64(80),
  /** Where that batch ends. Recovery replays the log from here. */
  tailSegment: u32(88),
  tailBytes: u32(92),
  fileBytes: u64(96),
  blocks: u32(104),
  /** Checksum of the last log bytes that the checkpoint covers (see `tailChecksum`). Ties the checkpoint to its log. */
  tailChecksum: u32(108),
  zeros: raw(112, 12),
  /** CRC-32C of bytes 0 to 124, from seed 0. */
  checksum: u32(124),
})

export const blockHeadBytes = 16
export const blockHead = layout('checkpoint block', blockHeadBytes, {
  /** CRC-32C of the rest of the block. */
  checksum: u32(0),
  kind: u32(4),
  /** Number of payload words after the block header. */
  words: u32(8),
  /** Zero-based index of the block in the file. */
  ordinal: u32(12),
})

/** Maximum block size, small enough that writing one takes a fraction of a time slice. */
export const blockBytesMax: number = 256 * KiB

/** The type of the items in a block. */
export const blockKind = {
  segments: 1,
  directory: 2,
  pointHash: 3,
  pointWindows: 4,
  pointTables: 5,
  pointEntries: 6,
  spaces: 7,
  leaves: 8,
  links: 9,
  superseded: 10,
  lateEntries: 11,
} as const

export type BlockKind = (typeof blockKind)[keyof typeof blockKind]

/** The metadata in a checkpoint's header. */
export interface CheckpointHead {
  readonly createdAt: number
  readonly number: number
  readonly generation: number
  readonly oldestRevision: number
  readonly position: number
  readonly revision: number
  readonly time: number
  readonly tailSegment: number
  readonly tailBytes: number
  readonly tailChecksum: number
}

/**
 * How many bytes `tailChecksum` covers. Unless batches are very large, these bytes include the last few batches, whose
 * positions and checksums identify the log.
 */
const tailCheckedBytes = 64 * KiB

/** Checksums the last log bytes that a checkpoint covers, which end at offset `tailBytes` of the segment in `bytes`. */
export function tailChecksum(bytes: Uint8Array, tailBytes: number): number {
  return crc32c(0, bytes, Math.max(segmentHeaderBytes, tailBytes - tailCheckedBytes), tailBytes)
}

/** Path of the temporary file that a new checkpoint is written to before it replaces the current one. */
export function stagedCheckpointPath(directory: string): string {
  return `${checkpointPath(directory)}.new`
}
