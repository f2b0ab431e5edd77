/**
 * One segment: a file and its bytes in memory.
 *
 * A log segment is written batch by batch while it is active; a sorted segment is written in one go (sorted-segment.ts). The
 * active segment is encoded into an image, an anonymous buffer of its full capacity, and written to the file from there.
 * Readers therefore never depend on when a write reaches the page cache, and a caller's stray write never reaches the file.
 * A sealed segment keeps its image for a while (images.ts), and is then read through a private mapping of its file. Either
 * way, `bytes`, `words` and `view` share one buffer.
 */

import { assert, MiB } from '@orbitkv/base'
import { crc32c, readUint64, writeUint64 } from '@orbitkv/bytes'
import { engineErrors, type Fault } from '@orbitkv/engine'
import {
  changeNow,
  type Disk,
  type DiskFile,
  type MapAdvice,
  type Mapping,
  mappingFaults,
  noteUnreadable,
} from '@orbitkv/runtime'
import type { SegmentKind } from '../layout.ts'
import {
  blocksFormatVersion,
  bytesBeforeKey,
  coldFormatVersion,
  formatVersion,
  knownFlags,
  segmentHeader,
  segmentHeaderBytes,
  segmentKind,
  segmentMagic,
} from './format.ts'

export interface SegmentHeader {
  readonly kind: SegmentKind
  readonly number: number
  readonly seed: number
  readonly createdAt: number
  readonly storeId: string
  /** Format version. Defaults to that of a segment without blocks. */
  readonly version?: number
}

/**
 * Per-thread memory limit for the bitmaps of verified records, which is enough for 24 GiB of segments. In segments
 * beyond that, every read is verified.
 */
const verifiedBytesMax = 128 * MiB
let verifiedBytes = 0

/** Trailing zeros up to this fraction of a full segment are not worth truncating. */
const zerosLeftShare = 1 / 256

/** The smallest page of any system. */
const pageBytes = 4096

export const unreadableProblem = 'the disk cannot read this block, or the file has been cut short'

export class Segment {
  readonly kind: SegmentKind
  readonly number: number
  readonly seed: number
  file: DiskFile
  bytes: Uint8Array
  words: Uint32Array
  view: DataView
  /** The offset at which the segment's last batch or record ends. */
  end: number
  /** Upper bound on its records' revisions. Known once the segment is complete. */
  maxRevision = 0
  /** For a sorted segment: lower bound on its records' revisions. */
  minRevision = 0
  readonly mayHaveBlocks: boolean
  readonly mayHaveColdValues: boolean
  /** For a sorted segment: the total size of its compressed blocks, and the bytes that compression saved. */
  blockBytes = 0
  savedBytes = 0
  /** A sorted segment holds no record that was deleted before this revision. */
  madeRevision = 0
  /** Total size of the delete records. For a log segment, counts only those known not to have been superseded. */
  deletesBytes = 0
  /** The last batch of a log segment. All zeros if the segment has no batch. */
  readonly lastBatch = { position: 0, revision: 0, time: 0 }
  /**
   * When the segment was last fully verified, in milliseconds since 1970. 0 until the scrub (scrub.ts) first sees it.
   */
  checkedAt = 0
  /** Whether direct writes have left parts of the file out of the page cache. */
  isUncached = false
  mapping: Mapping | undefined
  /** Bytes below this offset come from the file and must be verified before use. */
  unverifiedEnd = 0
  /** Receives the bytes that `isReadable` touches, so that the compiler does not eliminate those loads. */
  touched = 0
  #writtenEnd: number
  #zeroedEnd: number
  #durableEnd = 0
  #damage: Fault | undefined
  /** The value of `mappingFaults` when the mapping was last asked about unreadable pages. */
  #faultsSeen = 0
  /** One bit per 24 bytes, the size of the smallest record: set if the record or batch starting there is verified. */
  #verified: Int32Array | undefined

  constructor(header: SegmentHeader, file: DiskFile, image: Uint8Array, end: number) {
    this.kind = header.kind
    this.number = header.number
    this.seed = header.seed
    this.mayHaveBlocks = (header.version ?? formatVersion) >= blocksFormatVersion
    this.mayHaveColdValues = header.version === coldFormatVersion
    this.file = file
    this.bytes = image
    this.words = wordsOf(image)
    this.view = viewOf(image)
    this.end = end
    this.#writtenEnd = end
    this.#zeroedEnd = end
  }

  /** The file is durable up to this offset. Always, `durableEnd <= writtenEnd <= end <= zeroedEnd`. */
  get durableEnd(): number {
    return this.#durableEnd
  }

  /** The file matches `bytes` up to this offset, once its queued changes are made. */
  get writtenEnd(): number {
    return this.#writtenEnd
  }

  /** The file is allocated up to this offset, and reads as zeros from `writtenEnd` on. */
  get zeroedEnd(): number {
    return this.#zeroedEnd
  }

  markZeroed(end: number): void {
    assert(end > this.#zeroedEnd, 'an allocation extends the file')
    this.#zeroedEnd = end
  }

  markWritten(end: number): void {
    assert(end >= this.#writtenEnd, 'a segment is written in order')
    assert(end <= this.end, 'only appended bytes are written')
    assert(end <= this.#zeroedEnd, 'bytes are written to allocated space')
    this.#writtenEnd = end
  }

  markDurable(end: number): void {
    assert(end >= this.#durableEnd, 'durable bytes stay durable')
    assert(end <= this.#writtenEnd, 'only written bytes become durable')
    this.#durableEnd = end
  }

  /** Records that the file holds the whole segment, which ends at `end`. */
  markStored(end: number): void {
    assert(end >= this.#durableEnd, 'a segment includes its durable bytes')
    this.end = this.#writtenEnd = this.#zeroedEnd = end
  }

  /** Forgets the bytes from `end` on. Nothing counts as durable until the caller has truncated and synced the file. */
  cutAt(end: number): void {
    this.end = this.#zeroedEnd = end
    this.#writtenEnd = Math.min(this.#writtenEnd, end)
    this.#durableEnd = 0
    this.unverifiedEnd = Math.min(this.unverifiedEnd, end)
  }

  /** Truncates a full segment's trailing zeros, but only if there are many: on some systems truncation blocks on the disk. */
  truncateZeros(): void {
    if (this.#zeroedEnd - this.end <= this.capacity * zerosLeftShare) return
    this.file.truncate(this.end)
    this.#zeroedEnd = this.end
  }

  get capacity(): number {
    return this.bytes.length
  }

  /** The first damage found since the segment was opened. Once this is set, every read of the file is verified. */
  get damage(): Fault | undefined {
    if (mappingFaults[0] !== this.#faultsSeen) this.#checkMapping()
    return this.#damage
  }

  /** Whether the record at `offset8` can be used without another check. */
  isStillVerified(offset8: number): boolean {
    const start = offset8 << 3
    if (start >= this.unverifiedEnd) return true
    if (!this.isVerified(offset8)) return false
    const { words } = this
    const word = offset8 << 1
    const lengths = words[word + 2]
    const length = bytesBeforeKey[(lengths >>> 16) & knownFlags] + (lengths & 0xffff) + words[word + 1]
    return this.isReadable(start, length)
  }

  /**
   * Verified pages may have been evicted and lost since, and would then turn into zeros while a caller reads them. So this
   * touches those after the first, which the caller has read. Returns false if the bytes must be verified again.
   */
  isReadable(start: number, length: number): boolean {
    const { bytes } = this
    const end = Math.min(start + length, this.unverifiedEnd)
    for (let page = (start | (pageBytes - 1)) + 1; page < end; page += pageBytes) this.touched = bytes[page]
    if (end > start && bytes[end - 1] === 0 && this.#mayBeCutBefore(end)) return false
    return mappingFaults[0] === this.#faultsSeen || this.#checkMapping()
  }

  /** A cut within a page zeroes the rest of that page, and raises no signal. Any other byte there rules it out. */
  #mayBeCutBefore(end: number): boolean {
    const pageEnd = Math.min(((end - 1) | (pageBytes - 1)) + 1, this.unverifiedEnd)
    for (let at = end; at < pageEnd; at++) if (this.bytes[at] !== 0) return false
    return true
  }

  /** Marks the segment as damaged if a page of its mapping was unreadable. Returns whether all were readable. */
  #checkMapping(): boolean {
    this.#faultsSeen = mappingFaults[0]
    const offset = this.mapping?.firstUnreadable?.()
    if (offset === undefined) return true
    if (this.#damage === undefined) noteUnreadable(this.file.path, offset)
    this.markDamaged(offset, unreadableProblem)
    return false
  }

  isVerified(offset8: number): boolean {
    if (offset8 << 3 >= this.unverifiedEnd) return true
    const bit = (offset8 / 3) | 0
    return this.#verified !== undefined && (this.#verified[bit >>> 5] & (1 << bit)) !== 0
  }

  /** Allocates the bitmap of verified records, if the segment may have one. */
  prepareVerified(): void {
    if (this.#verified !== undefined || this.#damage !== undefined || verifiedBytes >= verifiedBytesMax) return
    // A page that is read before it is written costs two faults, and the second interrupts the other cores.
    this.#verified = new Int32Array(Math.ceil(this.unverifiedEnd / (24 * 32))).fill(0)
    verifiedBytes += this.#verified.byteLength
  }

  markVerified(offset8: number): void {
    this.prepareVerified()
    if (this.#verified === undefined) return
    const bit = (offset8 / 3) | 0
    this.#verified[bit >>> 5] = this.#verified[bit >>> 5] | (1 << bit)
  }

  markDamaged(offset: number, problem: string): void {
    this.#damage ??= { file: this.file.path, offset, problem }
    this.forgetVerified()
  }

  forgetVerified(): void {
    verifiedBytes -= this.#verified?.byteLength ?? 0
    this.#verified = undefined
  }

  /** Switches the segment to another buffer. */
  moveTo(image: Uint8Array): void {
    this.unverifiedEnd = 0
    this.forgetVerified()
    this.bytes = image
    this.words = wordsOf(image)
    this.view = viewOf(image)
  }

  /** Stores the block statistics from the footer. */
  noteBlocks({ blockBytes, savedBytes }: { readonly blockBytes: number; readonly savedBytes: number }): void {
    this.blockBytes = blockBytes
    this.savedBytes = savedBytes
  }

  /** Replaces the in-memory copy with a mapping of the file. The file must not be written afterwards. */
  mapFile(advice: MapAdvice): void {
    assert(this.writtenEnd === this.end, 'a segment is written before it is mapped')
    const mapping = this.file.map(0, this.end)
    mapping.advise(advice)
    this.mapping = mapping
    this.moveTo(mapping.bytes)
    this.unverifiedEnd = this.end
  }

  close(): void {
    this.forgetVerified()
    this.mapping?.release()
    this.file.close()
  }
}

function wordsOf(image: Uint8Array): Uint32Array {
  assert(image.byteOffset === 0, 'an image starts at offset 0 of its buffer')
  return new Uint32Array(image.buffer, 0, image.length >>> 2)
}

function viewOf(image: Uint8Array): DataView {
  return new DataView(image.buffer, 0, image.length)
}

/**
 * Creates a segment file and writes its header. `image`, the segment's buffer, need not be zeroed. The caller must sync
 * the directory.
 */
export function createSegment(
  disk: Disk,
  path: string,
  options: SegmentHeader & { readonly image: Uint8Array },
  change: typeof changeNow = changeNow,
): Segment {
  const file = disk.open(path, 'create')
  try {
    const { image } = options
    encodeHeader(image, options)
    change(file, () => file.write(image, 0, segmentHeaderBytes, 0))
    return new Segment(options, file, image, segmentHeaderBytes)
  } catch (error) {
    file.close()
    if (disk.exists(path)) disk.remove(path)
    throw error
  }
}

/** Writes a segment header at the start of a buffer, overwriting any stale bytes. */
export function encodeHeader(image: Uint8Array, header: SegmentHeader): void {
  image.fill(0, 0, segmentHeaderBytes)
  const words = new Uint32Array(image.buffer, 0, segmentHeaderBytes / 4)
  for (let i = 0; i < segmentMagic.length; i++) image[segmentHeader.magic + i] = segmentMagic.charCodeAt(i)
  image[segmentHeader.version] = header.version ?? formatVersion
  image[segmentHeader.kind] = segmentKind[header.kind]
  words[segmentHeader.number / 4] = header.number
  words[segmentHeader.seed / 4] = header.seed
  writeUint64(words, segmentHeader.createdAt / 4, header.createdAt)
  for (let i = 0; i < 16; i++) {
    image[segmentHeader.storeId + i] = Number.parseInt(header.storeId.slice(2 * i, 2 * i + 2), 16)
  }
  words[segmentHeader.checksum / 4] = crc32c(0, image, 0, segmentHeader.checksum)
}

/**
 * Decodes a segment header, or returns what is wrong with it. Throws `engine.newer_format` for a valid header with a newer
 * version.
 */
export function decodeHeader(path: string, image: Uint8Array, bytes: number): SegmentHeader | { problem: string } {
  if (bytes < segmentHeaderBytes) return { problem: `it ends within the header, after ${bytes} bytes` }
  const words = new Uint32Array(image.buffer, 0, segmentHeaderBytes / 4)
  for (let i = 0; i < segmentMagic.length; i++) {
    if (image[segmentHeader.magic + i] !== segmentMagic.charCodeAt(i))
      return { problem: 'it does not start with the segment magic number' }
  }
  if (words[segmentHeader.checksum / 4] !== crc32c(0, image, 0, segmentHeader.checksum)) {
    return { problem: 'the checksum of its header does not match' }
  }
  const version = image[segmentHeader.version] | (image[segmentHeader.version + 1] << 8)
  const kind = image[segmentHeader.kind]
  const known = kind === segmentKind.sorted ? coldFormatVersion : formatVersion
  if (version > known) throw engineErrors.newer_format({ path, found: version, known })
  if (version < formatVersion) return { problem: `its format version is ${version}` }
  if (kind !== segmentKind.log && kind !== segmentKind.sorted) return { problem: `its segment kind ${kind} is unknown` }
  let storeId = ''
  for (let i = 0; i < 16; i++) storeId += image[segmentHeader.storeId + i].toString(16).padStart(2, '0')
  return {
    kind: kind === segmentKind.log ? 'log' : 'sorted',
    number: words[segmentHeader.number / 4],
    seed: words[segmentHeader.seed / 4],
    createdAt: readUint64(words, segmentHeader.createdAt / 4),
    storeId,
    version,
  }
}
