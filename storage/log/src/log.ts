/**
 * The log: an ordered list of segments, of which the active one receives appends. The active segment is built in an
 * image, an in-memory copy of its file. It starts, seals and truncates segments. It leaves writing and syncing to
 * log-writer.ts, the policy for disk space to log-space.ts and for memory to segment-memory.ts, and the meaning of batches to
 * the engine.
 *
 * Invariants:
 * 1. Bytes are appended only to space that `reserve` has allocated, so a full disk fails a write before anything changes.
 * 2. Bytes that recovery found above the last known sync are written again before they count as durable.
 */

import { assert, KiB, OrbitError } from '@orbitkv/base'
import { align8, freeBuffer } from '@orbitkv/bytes'
import { engineErrors, type FlushLevel, isRefusal } from '@orbitkv/engine'
import { type Clock, type Disk, type DiskFile, diskErrors, mappingsSeeWrites, noteLoadedStore } from '@orbitkv/runtime'
import type { LogSettings } from './config.ts'
import { retractDurableWatermark, writeDurableWatermark } from './durable-watermark.ts'
import { segmentFileName } from './layout.ts'
import { LogSpace } from './log-space.ts'
import { LogWriter } from './log-writer.ts'
import type { WatermarkPublisher } from './readers/watermark-publisher.ts'
import type { UnsyncedTail } from './recovery/rewrite-tail.ts'
import { emptySegmentManifest, type SegmentManifest } from './segment-manifest.ts'
import { SegmentMemory } from './segment-memory.ts'
import type { Blocks } from './segments/blocks.ts'
import { segmentHeaderBytes } from './segments/format.ts'
import type { Images } from './segments/images.ts'
import type { LiveCopy } from './segments/live-copy.ts'
import { createSegment, type Segment } from './segments/segment.ts'

export interface LogOptions {
  readonly disk: Disk
  readonly clock: Clock
  /** The directory of the segments. */
  readonly directory: string
  readonly config: LogSettings
  readonly storeId: string
  /** A replica's log fails if the disk stays full, because its node reopens it and the other replicas go on meanwhile. */
  readonly isReplica?: boolean | undefined
  /** Returns a random unsigned 32-bit integer, for checksum seeds. */
  readonly randomUint32: () => number
}

/** An index that points into the segments. It is built from the recovered log, so the log receives it in `start`. */
export interface SegmentIndex {
  /** Called with each new segment, before anything is appended to it. */
  begin(segment: Segment): void
  /** How many bytes of a segment belong to the newest put of a key. */
  liveBytes(segment: number): number
  /** Whether a record may have been replaced. If it is absent, a segment's live records leave memory with its image. */
  isSuperseded?(segment: number, offset8: number): boolean
  /** The memory that the index leaves for the images of sealed segments. */
  imageRoomBytes(): number
}

/** An address in the log. It covers the first `bytes` of segment `segment` and all earlier segments. */
export interface LogAddress {
  readonly segment: number
  readonly bytes: number
}

/** Before a direct write, at least this much is allocated beyond the end of a segment that already holds as much. */
const aheadBytesMin = 256 * KiB

/** File descriptors reserved for deletes and compaction. Each segment holds a descriptor, and compaction frees them. */
const reservedDescriptors = 8

const noBytes = new Uint8Array(0)
const noWords = new Uint32Array(0)

export class Log {
  readonly directory: string
  /** Buffers for segments that are being written or read whole. */
  readonly images: Images
  /** Small buffers for streaming through a segment, which keep compaction's memory use negligible. */
  readonly windows: Images
  /** Cache of the decompressed blocks of sorted segments. */
  readonly blocks: Blocks
  readonly space: LogSpace
  /** Whether to prefault new mappings, for an engine that reads sealed segments randomly. */
  prefaults = false
  /** Whether any segment added so far may hold compressed blocks. */
  mayHaveBlocks = false
  /** Whether any segment added so far may hold pointers to cold values. */
  mayHaveColdValues = false
  /** Whether scans may outlive `close`, which then leaves the segments' memory to the garbage collector. */
  isReadAfterClose = false
  readonly #options: LogOptions
  /** Indexed by segment number. Removed segments leave holes. */
  readonly segments: (Segment | undefined)[] = []
  /** Each segment's bytes and words, indexed by segment number for the read path. */
  readonly bytesOf: Uint8Array[] = []
  readonly wordsOf: Uint32Array[] = []
  /** The copies of live records that have outlasted their segments' images, indexed by segment number. */
  readonly copyOf: readonly (LiveCopy | undefined)[]
  #active: Segment | undefined
  /** The segment manifest. Compaction replaces it once the new one is durable. */
  contents: SegmentManifest = emptySegmentManifest
  /** Tells readers in other processes and threads how far they may read. Absent if this log was opened by a reader. */
  publisher: WatermarkPublisher | undefined
  readonly #writer: LogWriter
  readonly #memory: SegmentMemory
  #index: SegmentIndex | undefined
  #isFreed = false
  #nextNumber = 1
  #cuts = 0
  /** The monotonic time of this process's first write to the active segment. */
  #firstWriteMs: number | undefined
  /** Whether a delete made the last allocation, which may then lie beyond the quota. */
  #mustCheckQuota = false

  constructor(options: LogOptions) {
    this.#options = options
    this.directory = options.directory
    this.space = new LogSpace(options, this)
    this.#writer = new LogWriter(options, this)
    this.#memory = new SegmentMemory(options, {
      segments: this.segments,
      index: () => this.#index,
      active: () => this.#active,
      writtenBytes: () => this.#writer.writtenBytes,
      map: (segment) => {
        this.map(segment)
        // A compaction's output has not been added to the log yet.
        if (this.segments[segment.number] === segment) this.#publishImage(segment)
      },
    })
    this.copyOf = this.#memory.copyOf
    this.images = this.#memory.images
    this.windows = this.#memory.windows
    this.blocks = this.#memory.blocks
  }

  randomUint32(): number {
    return this.#options.randomUint32()
  }

  get active(): Segment {
    assert(this.#active !== undefined, 'an open log has an active segment')
    return this.#active
  }

  get durable(): LogAddress {
    return this.#writer.durable
  }

  /** Why the log refuses writes; undefined while it is healthy. */
  get poison(): string | undefined {
    return this.#writer.poison
  }

  get directProblem(): string {
    return this.#writer.directProblem
  }

  /** Number of segment file syncs since the log was opened. */
  get syncs(): number {
    return this.#writer.syncs
  }

  /** Registers the callback that receives the duration of each sync of a segment. */
  observeSyncs(observe: (ms: number) => void): void {
    this.#writer.observeSync = observe
  }

  /** Truncations since the log was opened. */
  get cuts(): number {
    return this.#cuts
  }

  segment(number: number): Segment {
    const segment = this.segments[number]
    assert(segment !== undefined, `segment ${number} is open`)
    return segment
  }

  /** The newest log segment, if there is one. */
  get newestLog(): Segment | undefined {
    return this.segments.findLast((segment) => segment?.kind === 'log')
  }

  /** Returns the first log segment after segment `number`. */
  logAfter(number: number): Segment {
    const next = this.segments.find((segment, i) => i > number && segment?.kind === 'log')
    assert(next !== undefined, 'a log segment that is not the active one is followed by another')
    return next
  }

  /** Allocates the next segment number. */
  takeNumber(): number {
    const number = Math.max(this.contents.logStart, this.#nextNumber, this.segments.length)
    this.#nextNumber = number + 1
    return number
  }

  /**
   * Removes an unreferenced segment from the log; the caller deletes its file. Pass `releases` if no view of it can still
   * exist, to free its memory immediately.
   */
  drop(segment: Segment, releases: boolean): void {
    this.segments[segment.number] = undefined
    this.bytesOf[segment.number] = noBytes
    this.wordsOf[segment.number] = noWords
    this.#memory.forget(segment, releases)
    if (releases) {
      if (segment.mapping === undefined) this.images.giveBack(segment.bytes)
      else segment.mapping.release()
    }
    segment.file.close()
  }

  /** Switches a sealed segment to an identical copy of its file. With `releases`, the old mapping is freed at once. */
  reopen(segment: Segment, file: DiskFile, releases: boolean): void {
    const { mapping } = segment
    segment.file.close()
    segment.file = file
    if (mapping === undefined) return
    this.map(segment)
    this.#publishImage(segment)
    if (releases) mapping.release()
  }

  /** Total size of the data in all segments, excluding preallocated space. */
  get storedBytes(): number {
    let bytes = 0
    for (const segment of this.inOrder()) bytes += segment.end
    return bytes
  }

  *inOrder(): Iterable<Segment> {
    for (const segment of this.segments) if (segment !== undefined) yield segment
  }

  /** Adds an existing segment to the log. The last one found by recovery may become the active one. */
  adopt(segment: Segment): void {
    this.mayHaveBlocks ||= segment.mayHaveBlocks
    this.mayHaveColdValues ||= segment.mayHaveColdValues
    this.segments[segment.number] = segment
    this.#publishImage(segment)
  }

  /**
   * Completes recovery: makes the batches that it found durable, truncates a torn tail, then continues in the newest segment
   * if it can be appended to, or else in a new one.
   */
  async start(tornAt: LogAddress | undefined, unsynced?: UnsyncedTail, index?: SegmentIndex): Promise<void> {
    this.#index = index
    this.space.reserveFile.take()
    this.#active = this.newestLog
    if (unsynced !== undefined) await this.#writer.unlessFull(() => this.#writer.rewriteRecovered(unsynced))
    if (tornAt !== undefined) await this.#writer.unlessFull(() => this.cut(tornAt))
    const newest = this.#active
    if (newest === undefined || newest.mapping !== undefined || newest.end + segmentHeaderBytes > newest.capacity) {
      this.#startSegment(0, true)
    } else this.#writer.begin(newest, false)
    this.keepSpaceForDeletes()
    await this.#writer.unlessFull(() => this.flush('durable'))
  }

  /** Ensures that `bytes` can be appended to the active segment, or throws `engine.full` and changes nothing. */
  reserve(bytes: number, deletesOnly: boolean): void {
    this.#writer.catchUp()
    if (!deletesOnly && !this.space.reserveFile.take()) throw engineErrors.full({ path: this.directory })
    if (!deletesOnly && this.#mustCheckQuota) {
      this.space.assertFits(bytes, Number.POSITIVE_INFINITY)
      this.#mustCheckQuota = false
    }
    const segment = this.active
    const isOld = !deletesOnly && this.#isActiveOld()
    if (segment.end + bytes <= segment.zeroedEnd && !isOld) return
    this.space.didAllocate = false
    const { diskFreeBytes, segmentBytes } = this.space.budget()
    if (!deletesOnly) this.space.assertFits(bytes, diskFreeBytes)
    if (isOld || segment.end + bytes > segment.capacity || segment.zeroedEnd >= segmentBytes)
      this.#startSegment(bytes, deletesOnly)
    this.#preallocate(bytes, deletesOnly)
    this.space.didAllocate = true
    this.#mustCheckQuota = deletesOnly
  }

  #isActiveOld(): boolean {
    const { clock, config } = this.#options
    if (!config.segmentMs) return false
    const nowMs = clock.monotonic()
    if (this.#firstWriteMs === undefined || this.active.end === segmentHeaderBytes) this.#firstWriteMs = nowMs
    return nowMs - this.#firstWriteMs >= config.segmentMs
  }

  #preallocate(bytes: number, deletesOnly: boolean): void {
    const segment = this.active
    if (this.space.preallocate(segment, segment.end + bytes, deletesOnly, this.#writer.extend) > 0) {
      this.images.prefault(segment)
    }
  }

  /**
   * While a direct write runs, new space costs a buffered commit. So before one starts, this allocates for the appends that
   * may arrive meanwhile, as long as space is plentiful. Otherwise `reserve` allocates, and enforces the limits.
   */
  preallocateAhead(): void {
    const { end, writtenEnd, zeroedEnd, capacity } = this.active
    const bytes = Math.min(Math.max(2 * (end - writtenEnd), Math.min(end, aheadBytesMin)), capacity - end)
    if (end + bytes <= zeroedEnd || this.space.lacksRoom || this.poison !== undefined) return
    const { freeBytes, segmentBytes } = this.space.budget()
    if (end + bytes > segmentBytes || freeBytes < 2 * (bytes + this.#options.config.zeroAheadBytes)) return
    try {
      this.#preallocate(bytes, false)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
    }
  }

  /**
   * Once the reserve file is gone, preallocates some log, because a compaction or another program could take all the
   * space that it freed. Like `reserve`, it may start a segment.
   */
  keepSpaceForDeletes(): void {
    if (this.space.reserveFile.isHeld) return
    try {
      this.reserve(this.space.bytesForDeletes(this.active), true)
    } catch (error) {
      if (!isRefusal(error)) throw error
    }
  }

  /** Whether `bytes` more can be appended without allocating. */
  hasRoom(bytes: number): boolean {
    return (
      this.space.reserveFile.isHeld &&
      this.#writer.state === 'sound' &&
      this.active.end + bytes <= this.active.zeroedEnd
    )
  }

  /**
   * Brings all appended bytes to `level` without blocking. The outcome is false if only a `durable` flush can do that, or say
   * why not. Those must not overlap, and call `seal` before a second attempt, to complete what was appended meanwhile.
   */
  flush(level: FlushLevel, seal?: () => void): boolean | Promise<boolean> {
    return this.#writer.flush(level, seal)
  }

  /** Like `flush`, but blocks. It returns false for a sync that cannot block, or would do so for long. */
  flushNow(level: FlushLevel): boolean {
    return this.#writer.flushNow(level)
  }

  /** Truncates the log at an address, in memory and on disk. Resolves once that is durable. */
  async cut(address: LogAddress): Promise<void> {
    const { disk, config } = this.#options
    const segment = this.segment(address.segment)
    assert(address.bytes <= segment.end, 'the truncation point is within the segment')
    this.#cuts++
    const laterPaths: string[] = []
    for (let number = this.segments.length - 1; number > address.segment; number--) {
      const later = this.segments[number]
      if (later === undefined || later.kind === 'sorted') continue
      later.close()
      this.#memory.forget(later)
      laterPaths.push(later.file.path)
      this.segments[number] = undefined
      this.bytesOf[number] = noBytes
      this.wordsOf[number] = noWords
    }
    const { mapping } = segment
    if (mapping !== undefined) {
      const image = this.images.take(align8(Math.max(config.segmentBytes, segment.end)))
      segment.file.read(image, 0, address.bytes, 0)
      // Not released, because an open range scan may hold a view of the part that is kept. It is freed with the last
      // view.
      segment.mapping = undefined
      segment.moveTo(image)
      segment.unverifiedEnd = address.bytes
      this.#publishImage(segment)
    }
    this.#memory.forget(segment)
    segment.cutAt(address.bytes)
    this.#active = segment
    this.#writer.rewind(segment)
    if (this.poison !== undefined) return
    try {
      await retractDurableWatermark(disk, this.directory, address)
      // Newest first and one at a time, so that a crash leaves a prefix of the log and never a gap.
      for (const path of laterPaths) {
        await disk.discard(path)
        await disk.syncDirectory(this.directory)
      }
      try {
        segment.file.truncate(address.bytes)
      } catch (error) {
        if (mapping === undefined || mappingsSeeWrites(disk)) throw error
        // Windows refuses to shorten a mapped file.
        mapping.release()
        segment.file.truncate(address.bytes)
      }
      // A sync says why a queued truncation has failed. The flush below would retry, and keep the removed batches.
      const isTruncated = (await segment.file.written?.()) ?? true
      if (!isTruncated) await segment.file.sync()
    } catch (error) {
      throw this.poisonWith(error)
    }
    await this.flush('durable')
  }

  /** Seals the active segment, unless it is empty, so that it can be compacted. */
  sealActive(): void {
    if (this.active.end > segmentHeaderBytes) this.#startSegment(0, true)
    this.keepSpaceForDeletes()
  }

  /** Syncs the log and records the durable watermark. */
  async finish(): Promise<void> {
    if (this.#writer.state === 'unrecovered') return
    await this.flush('durable')
    await writeDurableWatermark(this.#options.disk, this.directory, this.durable)
  }

  /** Throws once `close` has freed the segments' memory, in which a read would find no key, or apparent damage. */
  assertReadable(): void {
    if (this.#isFreed) throw engineErrors.closed({ path: this.directory })
  }

  close(): void {
    this.#isFreed = !this.isReadAfterClose
    this.#writer.close()
    this.#memory.close(this.#isFreed)
    this.publisher?.close()
    for (const segment of this.inOrder()) {
      if (this.isReadAfterClose) segment.mapping = undefined
      else if (segment.mapping === undefined) freeBuffer(segment.bytes as Uint8Array<ArrayBuffer>)
      segment.close()
    }
  }

  /** Starts a new segment with room for `bytes`, and seals the active one as soon as that does not block. */
  #startSegment(bytes: number, deletesOnly: boolean): void {
    const full = this.#active?.mapping === undefined ? this.#active : undefined
    if (full === undefined) this.#writer.begin(this.#addSegment(bytes, deletesOnly), true)
    else this.#writer.moveOn(full, () => this.#addSegment(bytes, deletesOnly))
  }

  #addSegment(bytes: number, deletesOnly: boolean): Segment {
    const { disk, clock, config, storeId, randomUint32 } = this.#options
    if (!deletesOnly && disk.openFilesLeft() <= reservedDescriptors) {
      throw diskErrors.too_many_open_files({ path: `a new segment in ${this.directory}` })
    }
    const number = this.takeNumber()
    // A batch larger than the segment size gets a segment that is just large enough.
    const capacity = Math.max(config.segmentBytes, align8(segmentHeaderBytes + bytes))
    const path = `${this.directory}/${segmentFileName(number)}`
    const image = this.images.take(capacity)
    const header = { kind: 'log', number, image, createdAt: clock.now(), storeId, seed: randomUint32() } as const
    const segment = this.space.allocate(deletesOnly, () => createSegment(disk, path, header, this.space.change))
    this.segments[number] = segment
    this.#index?.begin(segment)
    this.#publishImage(segment)
    this.#active = segment
    this.#firstWriteMs = clock.monotonic()
    return segment
  }

  /** Whether compaction's outputs have images. */
  get keepsSortedImages(): boolean {
    return !this.#maps || this.#memory.keepsSortedImages
  }

  /** Keeps directly written segments from switching to their files, until the returned function is called. */
  pinImages(segments: readonly Segment[]): () => void {
    return this.#memory.pin(segments)
  }

  get isReplica(): boolean {
    return this.#options.isReplica === true
  }

  get #maps(): boolean {
    return this.#options.disk.kind !== 'javascript'
  }

  /**
   * Finishes a segment that will not be written again. If files can be mapped, the segment either switches to a mapping or
   * keeps its image, which may evict an older segment's image. During recovery no segment keeps its image.
   */
  seal(segment: Segment): void {
    if (!this.#maps || segment.mapping !== undefined) return
    if (this.#active === undefined) this.#memory.release(segment)
    else this.#memory.keep(segment)
  }

  /** Maps a segment's file. Unlike `seal`, this does not return the segment's in-memory image to the pool. */
  map(segment: Segment): void {
    segment.mapFile(this.#options.config.adviseRandom ? 'random' : 'normal')
    if (this.prefaults) segment.mapping?.advise('prefault')
  }

  #publishImage(segment: Segment): void {
    this.bytesOf[segment.number] = segment.bytes
    this.wordsOf[segment.number] = segment.words
    // Reads past the end of an array are slow, so it has a slot for every segment.
    this.#memory.copyOf[segment.number] ??= undefined
    if (!this.#maps) noteLoadedStore(this.storedBytes)
  }

  /** Refuses all further writes, because the state on disk is now unknown. Returns the error to throw. */
  poisonWith(error: unknown): Error {
    return this.#writer.poisonWith(error)
  }
}
