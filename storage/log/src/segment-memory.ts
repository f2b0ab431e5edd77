/**
 * The owner of the private memory of a log's segments: their images, the copies of their live records, the windows through
 * which they are streamed, and decompressed blocks. It sets the budgets, and decides when a sealed segment gives up its image
 * for a mapping of its file. Only log.ts creates one. Rationale: docs/decisions/log.md
 *
 * A mostly overwritten segment first copies its live records, and does so again whenever most of those have been overwritten.
 * The copies have only the room that the images leave.
 *
 * A directly written file into which an index points is first read into the page cache. Otherwise every first read of a recent
 * record that has no copy would wait for the disk.
 */

import { KiB, OrbitError } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import { shareOfBacklog, type Timer, UpkeepJob } from '@orbitkv/runtime'
import { wantsDirectCommits } from './config.ts'
import type { LogOptions, SegmentIndex } from './log.ts'
import { Blocks } from './segments/blocks.ts'
import { Images, trimmedDeadShare } from './segments/images.ts'
import { copyLiveRecords, type LiveCopy } from './segments/live-copy.ts'
import type { Segment } from './segments/segment.ts'

/** The log whose memory is managed. */
interface HeldLog {
  readonly segments: readonly (Segment | undefined)[]
  /** Undefined during recovery, and for a backend that has no index in memory. */
  index(): SegmentIndex | undefined
  active(): Segment | undefined
  writtenBytes(): number
  /** Switches a segment to a mapping. */
  map(segment: Segment): void
}

/** Ratio of segment size to streaming buffer (window) size. A 64 MiB segment is streamed through a 4 MiB window. */
const windowsPerSegment = 16
/** Minimum window size. With compression, a window must fit several blocks, or blocks would be cut short. */
const windowBytesMin = { none: 4 * KiB, zstd: 64 * KiB }
/**
 * With direct commits, images stand in for the page cache. Up to `perLiveByte` times the live data they stay, unless almost all of
 * one is dead, so that compaction usually gets to a segment before it must be read back. Beyond that and `segmentsMin`, none stays.
 */
const direct = { perLiveByte: 1.2, segmentsMin: 8, sparesMax: 4 }

const trimEveryMs = 1000
/** With this many copies under way, they are made at full speed. */
const copyingMax = 8

/** A segment with a smaller share of live bytes is not worth reading whole. */
const liveShareMin = 1 / 256

/** Each segment that is being read holds an image beyond the budget. If the disk cannot keep up, further ones stay uncached. */
const readingMax = 2

/** The target of this thread's reads. Nothing looks at its contents. */
let sink = new Uint8Array(0)

export class SegmentMemory {
  readonly images: Images
  readonly windows: Images
  readonly blocks: Blocks
  readonly copyOf: (LiveCopy | undefined)[] = []
  readonly #options: LogOptions
  readonly #log: HeldLog
  readonly #isDirect: boolean
  /** The segments that have a copy, oldest first, each with its live bytes when that was made. */
  readonly #copied = new Map<Segment, number>()
  /** The segments whose records are being copied, each with the memory that is set aside for that. */
  readonly #copying = new Map<Segment, { readonly bytes: number }>()
  /** The timer frees these. A write may drop the copy that holds its own value, so that cannot be freed at once. */
  #dropped: LiveCopy[] = []
  readonly #reading = new Set<Segment>()
  /** The segments that must keep the image that they have, each with whether it would have given it up by now. */
  readonly #pinned = new Map<Segment, boolean>()
  #timer: Timer | undefined

  constructor(options: LogOptions, log: HeldLog) {
    const { segmentBytes, unpackedBytesMax, checksums, compression, imageBytesMax, residentBytesMax } = options.config
    // On the in-memory disk a mapping is the file itself, so keeping an image gains nothing.
    const keepsImages = residentBytesMax === 0 && options.disk.kind !== 'memory'
    this.#options = options
    this.#log = log
    this.#isDirect = wantsDirectCommits(options.config)
    this.images = new Images(align8(segmentBytes), keepsImages ? imageBytesMax : 0, options.clock)
    this.images.writtenBytes = log.writtenBytes
    this.images.active = log.active
    this.images.roomBytes = () => this.#roomBytes
    if (this.#isDirect) this.images.sparesMax = direct.sparesMax
    this.windows = new Images(align8(Math.max(windowBytesMin[compression], segmentBytes / windowsPerSegment)))
    this.blocks = new Blocks({ bytesMax: unpackedBytesMax, checksReads: checksums === 'always' })
  }

  /** Whether compaction's outputs have images, which duplicate the page cache but are faster to read. */
  get keepsSortedImages(): boolean {
    return this.images.areKept && !this.#isDirect
  }

  get #roomBytes(): number {
    const roomBytes = this.#log.index()?.imageRoomBytes() ?? Number.POSITIVE_INFINITY
    if (!this.#isDirect) return roomBytes
    return Math.min(roomBytes, Math.max(this.#standInBytes, direct.segmentsMin * this.#options.config.segmentBytes))
  }

  get #standInBytes(): number {
    if (!this.#isDirect) return 0
    return direct.perLiveByte * this.#log.segments.reduce((sum, one) => sum + (one ? this.#liveBytesOf(one) : 0), 0)
  }

  /** A segment that a compaction is still writing is not in the log yet, and counts as having no dead bytes. */
  readonly #deadBytesOf = (number: number): number => {
    const index = this.#log.index()
    return index === undefined ? 0 : (this.#log.segments[number]?.end ?? 0) - index.liveBytes(number)
  }

  /** Lets a newly sealed segment keep its image if there is room, which may evict an older one. */
  keep(segment: Segment): void {
    this.#dropExcessCopies()
    const evicted = this.images.keep(segment, this.#deadBytesOf)
    if (evicted !== undefined) this.#copyAndRelease(evicted)
    if (evicted !== segment) this.#scheduleTrim()
  }

  /** See `Log.pinImages`. */
  pin(segments: readonly Segment[]): () => void {
    for (const segment of segments) if (segment.isUncached) this.#pinned.set(segment, false)
    return () => {
      for (const segment of segments) {
        const isDue = this.#pinned.get(segment) === true
        this.#pinned.delete(segment)
        try {
          if (isDue) this.release(segment)
        } catch (error) {
          keepImageAfter(error)
        }
      }
    }
  }

  release(segment: Segment): void {
    const isWanted = segment.isUncached && this.#log.index() !== undefined && !this.#pinned.has(segment)
    const mayRead = isWanted && this.#reading.size < readingMax
    if (mayRead && this.#liveBytesOf(segment) >= segment.end * liveShareMin) void this.#readAndMap(segment)
    else this.#map(segment)
  }

  /** Stops tracking a segment that was removed or became writable again. Pass `frees` if no view of it can still exist. */
  forget(segment: Segment, frees = false): void {
    this.images.forget(segment)
    this.#pinned.delete(segment)
    this.#reading.delete(segment)
    this.#dropCopy(segment, frees)
  }

  close(frees: boolean): void {
    this.#reading.clear()
    this.#pinned.clear()
    for (const segment of [...this.#copied.keys(), ...this.#copying.keys()]) this.#dropCopy(segment, frees)
    if (frees) this.#freeDropped()
    this.#timer?.cancel()
    this.images.close()
    this.windows.close()
  }

  #scheduleTrim(): void {
    this.#timer ??= this.#options.clock.after(trimEveryMs, () => {
      this.#timer = undefined
      this.#trimCopies()
      try {
        const keepsImages = this.images.trim(
          this.#deadBytesOf,
          (segment) => this.#copyAndRelease(segment),
          this.#standInBytes,
        )
        if (keepsImages || this.#copied.size > 0) this.#scheduleTrim()
      } catch (error) {
        keepImageAfter(error)
      }
    })
  }

  #trimCopies(): void {
    this.#freeDropped()
    this.#dropExcessCopies()
    for (const [segment, copiedBytes] of [...this.#copied]) {
      const liveBytes = this.#liveBytesOf(segment)
      if (liveBytes > copiedBytes * (1 - trimmedDeadShare) || this.#copying.has(segment)) continue
      if (liveBytes > 0 && liveBytes <= this.images.roomForCopies) void this.#copy(segment, liveBytes)
      else this.#dropCopy(segment, true)
    }
  }

  #dropExcessCopies(): void {
    for (const segment of this.#copied.keys()) {
      if (this.images.roomForCopies >= 0) return
      this.#dropCopy(segment, true)
    }
  }

  #copyAndRelease(segment: Segment): void {
    const liveBytes = this.#liveBytesOf(segment)
    // Reads of a copy are neither verified nor decompressed.
    const isPlain = this.#options.config.checksums !== 'always' && segment.unverifiedEnd === 0 && !segment.mayHaveBlocks
    const isSparse = liveBytes > 0 && liveBytes <= segment.end * (1 - trimmedDeadShare)
    const bytes = segment.capacity + liveBytes
    if (isPlain && isSparse && bytes <= this.images.roomForCopies) void this.#copy(segment, bytes)
    else this.release(segment)
  }

  /** Replaces a segment's image or copy by a new copy. That takes `bytes` beyond what the pool has counted. */
  async #copy(segment: Segment, bytes: number): Promise<void> {
    const { clock } = this.#options
    const { images } = this
    const index = this.#log.index()
    const { number } = segment
    const earlier = this.copyOf[number]
    const liveBytes = this.#liveBytesOf(segment)
    const task = { bytes }
    this.#copying.set(segment, task)
    images.countCopied(bytes)
    const steps = copyLiveRecords(segment, earlier, (offset8) => index?.isSuperseded?.(number, offset8) === false)
    const upkeep = new UpkeepJob(clock, {
      share: () => shareOfBacklog(this.#copying.size / copyingMax),
      keepsAlive: false,
    })
    let step = steps.next()
    for (; step.done !== true; step = steps.next()) {
      await upkeep.rest()
      if (this.#copying.get(segment) !== task) return
    }
    this.#dropCopy(segment, true)
    if (step.value !== undefined) {
      this.copyOf[number] = step.value
      this.#copied.set(segment, liveBytes)
      images.countCopied(step.value.heldBytes)
      this.#scheduleTrim()
    }
    try {
      if (earlier === undefined) this.release(segment)
    } catch (error) {
      keepImageAfter(error)
    }
  }

  /** Also abandons a copy that is being made. */
  #dropCopy(segment: Segment, frees: boolean): void {
    const copy = this.copyOf[segment.number]
    this.images.countCopied(-(copy?.heldBytes ?? 0) - (this.#copying.get(segment)?.bytes ?? 0))
    this.#copying.delete(segment)
    this.#copied.delete(segment)
    this.copyOf[segment.number] = undefined
    if (!frees || copy === undefined) return
    this.#dropped.push(copy)
    this.#scheduleTrim()
  }

  #freeDropped(): void {
    for (const copy of this.#dropped) copy.free()
    this.#dropped = []
  }

  #liveBytesOf({ end, number }: Segment): number {
    return end - this.#deadBytesOf(number)
  }

  async #readAndMap(segment: Segment): Promise<void> {
    this.#reading.add(segment)
    const share = (): number => shareOfBacklog(Math.floor(this.#reading.size / readingMax))
    const upkeep = new UpkeepJob(this.#options.clock, { share, keepsAlive: false })
    try {
      for (let at = 0; at < segment.end && this.#reading.has(segment); ) {
        const bytes = Math.min(upkeep.pieceBytes, segment.end - at)
        if (sink.length < bytes) sink = new Uint8Array(bytes)
        await segment.file.readAsync(sink, 0, bytes, at)
        at += bytes
        if (at < segment.end) await upkeep.rest(bytes)
      }
      segment.isUncached = false
      if (this.#reading.delete(segment)) this.#map(segment)
    } catch (error) {
      this.#reading.delete(segment)
      keepImageAfter(error)
    }
  }

  #map(segment: Segment): void {
    if (this.#pinned.has(segment)) return void this.#pinned.set(segment, true)
    const image = segment.bytes
    this.#log.map(segment)
    // New reads use the mapping. Views handed out earlier are valid only until the next write.
    this.images.giveBack(image)
  }
}

/** A segment whose file cannot be read or mapped keeps its image until compaction removes it. Other errors are bugs. */
function keepImageAfter(error: unknown): void {
  if (!(error instanceof OrbitError)) throw error
}
