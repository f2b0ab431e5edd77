/**
 * Online compaction: rewrites a set of input segments into sorted segments that hold only the records still needed,
 * while reads and writes continue. Spec: docs/formats/sorted-v1.md
 *
 *   check   Read every input byte and verify it. Collect the deletes to keep and, in a partial compaction,
 *           the records of all keys, both newest and superseded.
 *   write   Copy the needed records to new segments in key order. A partial compaction sorts the collected records; a
 *           full one scans the ordered indexes.
 *   commit  Sync the new segments, then replace the inputs with them in the segment manifest (pending-commit.ts).
 *   move    Redirect the indexes and version links.
 *   drop    Release the inputs.
 *
 * Invariants:
 * 1. The inputs hold no record above the oldest retained revision. Log inputs are the oldest log segments, so the
 *    remaining log has no gap.
 * 2. A put is kept if it is the newest of its key or a version link (versions/versions.ts) references it. Keys are
 *    overwritten concurrently, so the links are scanned both before and after the keys. When the records were collected
 *    instead, one link scan afterwards is enough, since a record overwritten later is already queued. A log truncation
 *    aborts the compaction, because it could revive a record that no scan saw.
 * 3. A delete is kept if a sorted segment outside the inputs may hold an older record of its key, which recovery would
 *    otherwise resurrect. That is impossible if the segment has no dead records, or was written when the delete was
 *    already older than the oldest retained revision.
 * 4. A failure or crash before the commit leaves the store unchanged; after it, files missing from the manifest are
 *    removed. If the commit itself fails, either manifest may be on disk, so the files of both are kept and the log is
 *    poisoned.
 * 5. No step blocks the event loop for longer than a time slice.
 * 6. A partial compaction reads each input once, in order, and finds its records in the indexes by location. It reads
 *    other segments only to tell apart keys with equal hashes, and for keys written since they were copied or deleted.
 *
 * A version link records that one write replaced an older record, which reads at old revisions may still need.
 */

import { assert, hasCode, MiB } from '@orbitkv/base'
import { engineErrors } from '@orbitkv/engine'
import {
  Blocks,
  checkSegment,
  coldFormatVersion,
  type Log,
  LogRecord,
  type Segment,
  type SegmentManifest,
  type SortedEntry,
  SortedWriter,
  segmentFileName,
  segmentHeaderBytes,
  sortedFooterBytes,
} from '@orbitkv/log'
import type { Clock, Disk } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import type { ValueMover } from '../tiers/value-mover.ts'
import { prefetchKeysMax } from '../versions/prefetch.ts'
import type { KeyspaceIndex, VersionIndex } from '../versions/version-index.ts'
import { compareRecords, KeyOrder } from './key-order.ts'
import { LocationList } from './location-list.ts'
import { noLink, notCopied, type SegmentSet } from './relocation.ts'
import { SliceBudget } from './slice-budget.ts'

export interface CompactionOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly config: LogConfig
  readonly log: Log
  readonly index: VersionIndex
  readonly storeId: string
  /** The folder of the sorted segments. */
  readonly directory: string
  /**
   * How to put the records in key order: 'records' sorts those of the inputs, and 'keys' scans the ordered index, which
   * is faster when the inputs are most of the store.
   */
  readonly order: 'records' | 'keys'
  /** The oldest retained revision. Versions visible only before it have already left the indexes. */
  readonly oldestRevision: number
  /** Returns the current oldest retained revision, which may advance during the compaction. */
  readonly oldestNow: () => number
  /** Syncs everything appended to the log so far. */
  readonly sync: () => Promise<unknown>
  /** Makes a new list of segments the log's. If it poisons the log, the list may or may not be on disk. */
  readonly commit: (contents: SegmentManifest) => Promise<void>
  /** Moves values to or from cold storage as they are copied. */
  readonly mover?: ValueMover | undefined
  /** Awaited between time slices, to let the event loop run. */
  readonly pause: () => Promise<void>
  /** Polled at each time slice. Returning true abandons the compaction and leaves no trace. */
  readonly isStopping: () => boolean
}

/** Abandons the compaction when the engine closes or the log is truncated. Caught by `compactSegments`. */
class Stopped extends Error {}

/** The result of a compaction. */
export interface Compacted {
  readonly freedBytes: number
  readonly writtenBytes: number
  /** The segments that were replaced, whose files the caller must remove. */
  readonly inputs: readonly Segment[]
  readonly outputs: readonly Segment[]
}

/** Compacts `inputs` into new sorted segments. If it is stopped before it commits, the result is empty. */
export async function compactSegments(options: CompactionOptions, inputs: readonly Segment[]): Promise<Compacted> {
  const compaction = new Compaction(options, inputs)
  // The copy must read the bytes that the check has verified, since it gives them new checksums.
  const unpin = options.log.pinImages(inputs)
  try {
    return await run(compaction, options)
  } finally {
    unpin()
    compaction.free()
  }
}

async function run(compaction: Compaction, options: CompactionOptions): Promise<Compacted> {
  try {
    await compaction.check()
    await compaction.write().finally(() => compaction.assertInputsReadable())
    await options.mover?.prepare()
    await compaction.commit()
  } catch (error) {
    compaction.discard()
    if (error instanceof Stopped) return { freedBytes: 0, writtenBytes: 0, inputs: [], outputs: [] }
    throw hasCode(error, 'disk.full') ? engineErrors.full({ path: options.log.directory }, error) : error
  }
  compaction.freeOrder()
  await compaction.move()
  return compaction.drop()
}

/** Cache size for decompressed blocks. Sorted inputs are read sequentially, so one block per input suffices. */
const unpackedBytesMax = 16 * MiB

/** Records copied between clock checks, and prefetched together. */
const copiesPerCheck = 32

class Compaction {
  readonly #options: CompactionOptions
  readonly #inputs: readonly Segment[]
  readonly #inputSet: SegmentSet
  /**
   * A scan of the ordered index examines only the entries that point into these segments: the inputs and all sorted
   * segments.
   */
  readonly #scannedSet: SegmentSet
  /**
   * Deletes below this revision are dropped, because no sorted segment outside the inputs still holds the records that
   * they deleted.
   */
  readonly #deletesFrom: number
  /**
   * Records that are collected in a list and then sorted, rather than found by a scan of the ordered index: deletes to
   * keep, old versions that are still readable and, in a partial compaction, the records that `#list` queues.
   */
  readonly #extras = new LocationList()
  /** Sorts `#extras` by key. `#orderAt` is the next record to write in that order. */
  #order: KeyOrder
  #orderAt = 0
  #prefetchedTo = 0
  readonly #locations = new Uint32Array(2 * prefetchKeysMax)
  /** For each input segment, a bitmap of the records that were copied, with one bit per 8 bytes of the segment. */
  readonly #copied: Uint32Array[] = []
  readonly #cutsBefore: number
  /**
   * Where each copied record came from, with its tag for `Relocation.move`, in the order in which they were written.
   */
  readonly #moved = new LocationList()
  readonly #outputs: { segment: Segment; entry: SortedEntry; firstMoved: number }[] = []
  #writer: SortedWriter | undefined
  /** Whether the last `#copy` returned false because a transfer to or from cold storage must finish first. */
  #isMoverBusy = false
  /** Whether the manifest on disk may list the outputs, although the commit failed. */
  #mayBeListed = false
  readonly #budget: SliceBudget
  readonly #hasTimeLeft = (): boolean => !this.#budget.isSpent
  readonly #record = new LogRecord()
  readonly #other = new LogRecord()
  readonly #source = new LogRecord()
  /** A separate block cache, so that compaction does not evict the blocks cached for reads. */
  readonly #blocks = new Blocks({ bytesMax: unpackedBytesMax })
  /** Sink for prefetch reads, so that the compiler does not eliminate them. */
  touched = 0

  constructor(options: CompactionOptions, inputs: readonly Segment[]) {
    this.#options = options
    this.#inputs = inputs
    this.#budget = new SliceBudget(options.clock, options.config)
    const { segments } = options.log
    this.#inputSet = new Uint8Array(segments.length)
    this.#scannedSet = new Uint8Array(segments.length)
    for (const segment of options.log.inOrder()) if (segment.kind === 'sorted') this.#scannedSet[segment.number] = 1
    for (const { number, end } of inputs) {
      this.#inputSet[number] = this.#scannedSet[number] = 1
      this.#copied[number] = new Uint32Array((end >>> 8) + 1)
    }
    this.#deletesFrom = this.#oldestOutside()
    this.#cutsBefore = options.log.cuts
    this.#order = new KeyOrder(options.log, this.#extras)
  }

  // ---- check

  async check(): Promise<void> {
    for (const segment of this.#inputs) {
      const newest = segment.kind === 'log' ? segment.lastBatch.revision : segment.maxRevision
      assert(newest <= this.#options.oldestRevision, 'an input precedes every retained state')
      await checkSegment(segment, segment.end, {
        windows: this.#options.log.windows,
        trustsBatches: true,
        readsOnLoop: true,
        prefersImage: true,
        visit: (record, offset) => {
          if (this.#options.order === 'records') this.#list(record, segment.number, offset >>> 3)
          if (record.isPut || record.revision < this.#deletesFrom) return
          // Drop the delete if the key exists again at the oldest retained revision: that newer put already overrides
          // whatever was deleted.
          if (record.kind === 'delete' && this.#isSeenByOldest(record)) return
          this.#extras.push(segment.number, offset >>> 3, noLink)
        },
        fault: (offset, problem) => {
          segment.markDamaged(offset, problem)
          throw engineErrors.corrupt({ file: segment.file.path, offset, problem })
        },
        step: (bytes) => {
          this.#budget.spend(bytes)
          return this.#hasTimeLeft() ? this.#throwIfStopped() : this.#slice()
        },
      })
      // The kernel evicts pages that were read once before those that are mapped, and the copy needs these again.
      segment.mapping?.advise('prefault')
    }
  }

  /**
   * Queues an input record for copying if it is the newest of its key. An overwritten record that the ordered index may
   * still point to is queued too, tagged `notCopied`, so that its index entry gets updated.
   */
  #list(record: LogRecord, segment: number, offset8: number): void {
    if (record.kind === 'delete-range') return
    const { relocation } = this.#options.index
    const isNewest = record.isPut && relocation.isNewest(record, segment, offset8)
    if (isNewest) this.#markCopied(segment, offset8)
    else if (!relocation.mayBeReferenced(segment, offset8)) return
    this.#extras.push(segment, offset8, isNewest ? noLink : notCopied)
  }

  #isSeenByOldest({ keyspace, bytes, keyStart, keyBytes }: LogRecord): boolean {
    const { index, oldestRevision } = this.#options
    return index.get(keyspace, bytes, keyStart, keyStart + keyBytes, oldestRevision) !== undefined
  }

  /**
   * Returns the revision from which deletes must be kept, because a sorted segment outside the inputs may still hold a
   * record that they deleted.
   */
  #oldestOutside(): number {
    const { log, index } = this.#options
    let oldest = Number.POSITIVE_INFINITY
    for (const { kind, number, minRevision, madeRevision } of log.inOrder()) {
      if (kind !== 'sorted' || this.#inputSet[number] === 1 || index.relocation.deadBytes(number) === 0) continue
      oldest = Math.min(oldest, Math.max(minRevision, madeRevision))
    }
    return oldest
  }

  // ---- write

  async write(): Promise<void> {
    await this.#gatherOlder()
    if (this.#options.order === 'keys') {
      for (const space of [...this.#options.index.spaces()]) await this.#writeSpace(space)
    }
    await this.#writeExtrasBefore(Number.POSITIVE_INFINITY)
    await this.#finishOutput()
    if (this.#options.order === 'records') return
    // A record that was overwritten after the scan for old versions, but before the key scan reached it, was missed by
    // both. Scan for old versions again, and write those to a separate segment.
    this.#extras.clear()
    await this.#gatherOlder()
    await this.#writeExtrasBefore(Number.POSITIVE_INFINITY)
    await this.#finishOutput()
  }

  /** Queues the old versions in the inputs that are still readable and not yet copied, then sorts the queue by key. */
  async #gatherOlder(): Promise<void> {
    const { relocation } = this.#options.index
    const push = (segment: number, offset8: number, linkTag: number): void => {
      if (!this.#isCopied(segment, offset8)) this.#extras.push(segment, offset8, linkTag)
    }
    for (let number = 0; number !== -1; ) {
      await this.#slice()
      number = relocation.gatherOlder(number, this.#inputSet, push, this.#hasTimeLeft)
    }
    this.#order.free()
    this.#order = new KeyOrder(this.#options.log, this.#extras)
    this.#orderAt = this.#prefetchedTo = 0
    for (let done = false; !done; done = this.#order.step(this.#hasTimeLeft)) await this.#slice()
  }

  #markCopied(segment: number, offset8: number): void {
    const copied = this.#copied[segment]
    copied[offset8 >>> 5] = copied[offset8 >>> 5] | (1 << (offset8 & 31))
  }

  #isCopied(segment: number, offset8: number): boolean {
    return (this.#copied[segment][offset8 >>> 5] & (1 << (offset8 & 31))) !== 0
  }

  /**
   * Copies a keyspace's records from the inputs. Scans the keys in time slices and copies each slice's records
   * immediately.
   */
  async #writeSpace(space: KeyspaceIndex): Promise<void> {
    const { relocation } = this.#options.index
    const found = new LocationList()
    const push = (segment: number, offset8: number): void => found.push(segment, offset8, noLink)
    let from: Uint8Array | undefined
    do {
      await this.#slice()
      found.clear()
      from = relocation.sweep(space, from, this.#inputSet, this.#scannedSet, push, this.#hasTimeLeft)
      for (let i = 0; i < found.length; i++) {
        if (i % copiesPerCheck === 0) {
          if (!this.#hasTimeLeft()) await this.#slice()
          this.#touch(found, i)
        }
        if (this.#budget.isCheckDue() && !this.#hasTimeLeft()) await this.#slice()
        if (this.#orderAt < this.#order.length) await this.#writeExtrasBefore(space.id, found, i)
        if (this.#isCopied(found.segment(i), found.offset8(i))) continue
        if (!this.#copy(found, i)) await this.#copyToNext(found, i)
      }
    } while (from !== undefined)
  }

  /**
   * Copies the queued records (`#extras`) that sort before the record at `slot` of `locations`. Without `locations`,
   * copies all remaining ones up to and including `keyspace`.
   */
  async #writeExtrasBefore(keyspace: number, locations?: LocationList, slot = 0): Promise<void> {
    const extras = this.#extras
    // Re-read the record after each wait, because its segment may have released its in-memory copy meanwhile.
    const next = (): LogRecord | undefined =>
      locations && this.#at(this.#record, locations.segment(slot), locations.offset8(slot))
    let record = next()
    while (this.#orderAt < this.#order.length) {
      if (this.#orderAt >= this.#prefetchedTo) this.#prefetchExtras()
      const index = this.#order.at(this.#orderAt)
      const extra = this.#at(this.#other, extras.segment(index), extras.offset8(index))
      if (record === undefined ? extra.keyspace > keyspace : compareRecords(extra, record) > 0) return
      this.#orderAt++
      if (extras.tag(index) === notCopied) {
        this.#options.index.relocation.leave(extra, extras.segment(index))
      } else if (!this.#copy(extras, index)) {
        await this.#copyToNext(extras, index)
        record = next()
      }
      const isCheckDue = this.#budget.isCheckDue() || this.#orderAt % copiesPerCheck === 0
      if (isCheckDue && !this.#hasTimeLeft()) {
        await this.#slice()
        record = next()
      }
    }
  }

  /**
   * Loads the next queued records into the CPU cache together, so that their cache misses overlap. Some records are
   * queued only to have their index entries updated (`notCopied`); for those, the key lookup is prefetched too.
   */
  #prefetchExtras(): void {
    const extras = this.#extras
    const locations = this.#locations
    const to = Math.min(this.#orderAt + prefetchKeysMax, this.#order.length)
    let left = 0
    let kept = prefetchKeysMax
    for (let at = this.#orderAt; at < to; at++) {
      const index = this.#order.at(at)
      const slot = 2 * (extras.tag(index) === notCopied ? left++ : --kept)
      locations[slot] = extras.segment(index)
      locations[slot + 1] = extras.offset8(index)
    }
    const { prefetch, relocation } = this.#options.index
    prefetch.records(locations.subarray(2 * kept), prefetchKeysMax - kept)
    relocation.prefetchLeft(locations, left)
    this.#prefetchedTo = to
  }

  /** Prefetches the next records to copy, so that their cache misses overlap. */
  #touch(found: LocationList, from: number): void {
    const { wordsOf } = this.#options.log
    let sum = 0
    for (let i = from; i < Math.min(from + copiesPerCheck, found.length); i++) {
      const words = wordsOf[found.segment(i)]
      const word = found.offset8(i) << 1
      sum ^= words[word] ^ words[word + 16] ^ words[word + 32]
    }
    this.touched = sum
  }

  /**
   * Copies a record. Returns false if the output is full, or if a transfer to or from cold storage must finish first.
   */
  #copy(locations: LocationList, index: number): boolean {
    const segment = locations.segment(index)
    const offset8 = locations.offset8(index)
    const { log, mover } = this.#options
    const stored = this.#at(this.#source, segment, offset8)
    if (stored.isPacked) this.#blocks.unpack(stored, log.segment(segment))
    const record = mover === undefined ? stored : mover.move(stored)
    this.#isMoverBusy = record === undefined
    if (record === undefined) return false
    this.#writer ??= this.#newOutput(record.recordBytes)
    if (!this.#writer.hasRoom(record.recordBytes)) return false
    this.#writer.add(record)
    this.#budget.spend(record.recordBytes)
    this.#moved.push(segment, offset8, locations.tag(index))
    this.#markCopied(segment, offset8)
    return true
  }

  async #copyToNext(locations: LocationList, index: number): Promise<void> {
    do {
      assert(this.#isMoverBusy || Boolean(this.#writer?.recordCount), 'a new output fits its first record')
      await (this.#isMoverBusy ? this.#options.mover?.prepare() : this.#finishOutput())
    } while (!this.#copy(locations, index))
  }

  #newOutput(recordBytes: number): SortedWriter {
    const { disk, log, config, clock, storeId, directory } = this.#options
    const capacity = Math.max(config.segmentBytes, segmentHeaderBytes + recordBytes + sortedFooterBytes)
    const number = log.takeNumber()
    const path = `${directory}/${segmentFileName(number, 'sorted')}`
    const mayBeCold = this.#options.mover !== undefined || this.#inputs.some((input) => input.mayHaveColdValues)
    const version = mayBeCold ? { version: coldFormatVersion } : {}
    const seed = log.randomUint32()
    const header = { kind: 'sorted', number, seed, createdAt: clock.now(), storeId, ...version } as const
    const packs = config.compression === 'zstd'
    const image = log.keepsSortedImages ? log.images.take(capacity) : log.windows.take(0)
    return new SortedWriter({ disk, path, header, image, capacity, packs })
  }

  async #finishOutput(): Promise<void> {
    const writer = this.#writer
    if (writer === undefined) return
    const firstMoved = this.#moved.length - writer.recordCount
    const bounds = await writer.finish()
    const { segment } = writer
    const { log } = this.#options
    if (log.keepsSortedImages) log.seal(segment)
    else {
      const window = segment.bytes
      log.map(segment)
      log.windows.giveBack(window)
    }
    this.#writer = undefined
    segment.minRevision = bounds.minRevision
    segment.madeRevision = this.#options.oldestRevision
    const { recordCount: records, minRevision, maxRevision } = bounds
    const bytes = segment.end + sortedFooterBytes
    const { number, madeRevision, deletesBytes } = segment
    const entry = { number, bytes, records, minRevision, maxRevision, madeRevision, deletesBytes }
    this.#outputs.push({ segment, entry, firstMoved })
  }

  /** The copy reads the inputs' mappings unchecked. A page that was lost since the check would be copied as zeros. */
  assertInputsReadable(): void {
    for (const { mapping, damage } of this.#inputs) {
      if (mapping?.firstUnreadable?.() !== undefined) throw engineErrors.corrupt({ ...damage })
    }
  }

  // ---- commit

  async commit(): Promise<void> {
    const { log } = this.#options
    this.#throwIfStopped()
    // The manifest needs the current oldest revision, because versions dropped during the compaction were not copied.
    // Read it before the sync, so that the revision is durable.
    const oldestRevision = this.#options.oldestNow()
    // Overwritten records were not copied, so the writes that replaced them must be durable before the inputs go.
    await this.#options.sync()
    const { contents } = log
    const inputLogs = this.#inputs.filter(({ kind }) => kind === 'log')
    const last = inputLogs.at(-1)
    const next = {
      generation: contents.generation,
      oldestRevision,
      logStart: last === undefined ? contents.logStart : log.logAfter(last.number).number,
      // Skip empty segments: after recovery, a segment emptied by truncation has no valid `lastBatch`.
      base: inputLogs.findLast(({ end }) => end > segmentHeaderBytes)?.lastBatch ?? contents.base,
      sorted: [
        ...contents.sorted.filter(({ number }) => this.#inputSet[number] !== 1),
        ...this.#outputs.map(({ entry }) => entry),
      ],
    }
    try {
      await this.#options.commit(next)
    } catch (error) {
      this.#mayBeListed = hasCode(error, 'engine.poisoned')
      throw error
    }
  }

  discard(): void {
    const { disk, log } = this.#options
    if (this.#writer !== undefined) {
      log.images.forget(this.#writer.segment)
      this.#writer.discard(disk)
    }
    for (const { segment } of this.#outputs) {
      log.images.forget(segment)
      segment.close()
      if (!this.#mayBeListed) disk.remove(segment.file.path)
    }
  }

  // ---- move and drop

  async move(): Promise<void> {
    const { index, log } = this.#options
    for (const input of this.#inputs) index.relocation.replaced.add(input)
    for (const { segment, firstMoved, entry } of this.#outputs) {
      index.relocation.admit(segment.number, segment.end)
      log.adopt(segment)
      let at = segmentHeaderBytes
      let prefetchedTo = at
      for (let i = 0; i < entry.records; i++) {
        if (i % copiesPerCheck === 0 && !this.#hasTimeLeft()) {
          // Make open cursors forget their cached locations. An overwrite during the pause marks only the record's new
          // location as superseded, so a cursor with the old location would miss it.
          index.cursors.leave()
          await this.#slice(false)
        }
        if (at >= prefetchedTo) prefetchedTo = index.prefetch.following(segment, at, segment.end, true)
        const record = this.#record.moveTo(segment.bytes, segment.words, at)
        if (record.isBlock) record.moveTo(segment.bytes, segment.words, at + record.recordBytes)
        at = record.start + record.recordBytes
        if (!record.isPut) continue
        const moved = firstMoved + i
        // The tag identifies the history entry that points to this record as an old version. Ignore it if the log was
        // truncated meanwhile: the entry's number may have been reused, and the record may be its key's newest again.
        const linkTag = log.cuts === this.#cutsBefore ? this.#moved.tag(moved) : noLink
        const { number } = segment
        index.relocation.move(record, this.#moved.segment(moved), this.#moved.offset8(moved), number, linkTag)
      }
      index.trust.distrust(segment.damage, 'lookups')
    }
  }

  drop(): Compacted {
    const { index, log } = this.#options
    let freedBytes = 0
    for (const segment of this.#inputs) {
      freedBytes += segment.end
      index.relocation.forget(segment.number)
      log.drop(segment, index.cursors.areNone)
    }
    const writtenBytes = this.#outputs.reduce((sum, { entry }) => sum + entry.bytes, 0)
    const outputs = this.#outputs.map(({ segment }) => segment)
    return { freedBytes: Math.max(0, freedBytes - writtenBytes), writtenBytes, inputs: this.#inputs, outputs }
  }

  /**
   * Frees the lists of record locations, about 50 bytes per record. The garbage collector might not do so before the
   * next compaction.
   */
  free(): void {
    this.freeOrder()
    this.#moved.free()
  }

  /** Frees the sort state, once everything has been copied. */
  freeOrder(): void {
    this.#order.free()
    this.#extras.free()
  }

  // ---- slices

  /** Yields to the event loop, then starts the next time slice. */
  async #slice(mayStop = true): Promise<void> {
    await this.#writer?.output.backlog
    await this.#options.pause()
    if (mayStop) this.#throwIfStopped()
    this.#budget.renew()
  }

  #throwIfStopped(): void {
    this.#options.index.trust.assertTrusted()
    if (this.#options.isStopping() || this.#options.log.cuts !== this.#cutsBefore) throw new Stopped()
  }

  #at(record: LogRecord, segment: number, offset8: number): LogRecord {
    const { bytesOf, wordsOf } = this.#options.log
    return record.moveTo(bytesOf[segment], wordsOf[segment], offset8 << 3)
  }
}
