/**
 * Flushes the log: moves appended bytes from the segments' images to their files, and knows how far they are durable. It
 * alone chooses between one direct write (direct-appender.ts), and a write to the page cache with a sync. Only log.ts uses it.
 *
 * Invariants:
 * 1. `durable` covers only bytes that a completed sync or direct write covered.
 * 2. A segment's batches are written only after those of all earlier segments.
 * 3. A full segment keeps its image until its bytes are known to be in its file.
 */

import { assert, hasCode, KiB, messageOf, OrbitError } from '@orbitkv/base'
import { engineErrors, type FlushLevel, isRefusal } from '@orbitkv/engine'
import { changeNow, type DiskFile, writeZeros } from '@orbitkv/runtime'
import { wantsDirectCommits } from './config.ts'
import { DirectAppender } from './direct-appender.ts'
import type { Log, LogAddress, LogOptions } from './log.ts'
import { rewriteTail, type UnsyncedTail } from './recovery/rewrite-tail.ts'
import { segmentHeaderBytes } from './segments/format.ts'
import type { Segment } from './segments/segment.ts'

/** A blocking sync declines above this many unsynced bytes, zero fill included: even a fast disk would take 1 ms. */
const blockingSyncBytesMax = 512 * KiB

/** Only a `sound` log takes appends. `catchUp` or a sync leads there from every state but `poisoned`. */
type State =
  | 'sound'
  /** The disk was full or busy, and has refused a write. */
  | 'behind'
  /** The disk has refused a sync. The kernel may have dropped what that covered, which must be written again. */
  | 'uncertain'
  /** Like `uncertain`, but ever since the log was opened, so closing it has nothing to save. */
  | 'unrecovered'
  /** A write or sync has failed for another reason. Nothing more is written. */
  | 'poisoned'

type Syncable = Pick<DiskFile, 'sync' | 'trySync'>
type WrittenLog = Pick<Log, 'active' | 'segments' | 'publisher' | 'space' | 'inOrder' | 'seal' | 'preallocateAhead'>

export class LogWriter {
  durable: LogAddress = { segment: 0, bytes: 0 }
  /** Why the log is poisoned. */
  poison: string | undefined
  /** The syncs and direct writes of segments since the log was opened. */
  syncs = 0
  writtenBytes = 0
  /** Why commits last fell back from direct writes to the page cache; empty if they never have. */
  directProblem = ''
  observeSync: ((ms: number) => void) | undefined
  readonly #options: LogOptions
  readonly #log: WrittenLog
  /** A write to an open file succeeds even if its directory is gone. */
  readonly #assertInPlace: (() => void) | undefined
  #state: State = 'sound'
  /** What recovery found above the last known sync, until a sync has covered it. */
  #recovered: UnsyncedTail | undefined
  /** The segments that take no more appends, oldest first. They are written once no direct write is running. */
  #unwritten: Segment[] = []
  #unsealed: Segment[] = []
  #direct: DirectAppender | undefined
  /** Its file may not exist before its first sync, and is opened for direct writes after that. */
  #awaitsDirect: Segment | undefined
  /** Whether commits are direct as a rule. If not, new space is zeroed in the page cache, as buffered ones need. */
  #expectsDirect = true
  #isDirectoryDirty = false
  /** The bytes in the page cache that no completed sync has covered, including zero fill. */
  #unsyncedBytes = 0
  readonly #directory: Syncable = {
    sync: () => {
      this.#isDirectoryDirty = false
      return this.#options.disk.syncDirectory(this.#options.directory)
    },
    trySync: () => false,
  }

  constructor(options: LogOptions, log: WrittenLog) {
    this.#options = options
    this.#log = log
    this.#assertInPlace = options.disk.assertInPlace?.bind(options.disk)
  }

  get state(): State {
    return this.#state
  }

  /** See `Log.flush`. */
  flush(level: FlushLevel, seal?: () => void): boolean | Promise<boolean> {
    if (level === 'durable') return this.#sync(seal)
    if (this.#isWritingDirectly) return false
    this.#write(false)
    const { active } = this.#log
    if (this.#unsealed.length === 0) return this.#isWritten(active)
    const outcomes = [...this.#inLog(this.#unsealed), active].map((segment) => this.#isWritten(segment))
    return Promise.all(outcomes).then((areWritten) => !areWritten.includes(false))
  }

  /** See `Log.flushNow`. */
  flushNow(level: FlushLevel): boolean {
    if (level === 'written') {
      this.#write(true)
      return true
    }
    if (this.#state !== 'sound' && this.#state !== 'poisoned') return false
    for (const step of this.#syncSteps()) {
      const { end, writtenEnd } = this.#log.active
      try {
        if (this.#unsyncedBytes + end - writtenEnd > blockingSyncBytesMax || !step.trySync()) return false
      } catch (error) {
        throw this.#syncFailure(error, step)
      }
    }
    return true
  }

  /** Writes again what recovery found above the last known sync. */
  rewriteRecovered(tail: UnsyncedTail): void {
    this.#recovered = tail
    this.#rewrite()
  }

  /** Runs a step of recovery. If the disk is full, the store opens for reads, and its first append completes recovery. */
  async unlessFull(step: () => unknown): Promise<void> {
    try {
      await step()
    } catch (error) {
      if (!isRefusal(error) || this.#options.isReplica === true) throw error
      this.#become('unrecovered')
    }
  }

  /** Returns once the log is sound, or throws. A disk that has refused bytes must accept them before appends resume. */
  catchUp(): void {
    if (this.#state === 'sound') return
    this.#assertHealthy()
    if (this.#state !== 'behind') this.#rewrite()
    this.#write(true)
    this.#become('sound')
  }

  /** Prepares to write to a segment that has become the active one. */
  begin(segment: Segment, isDirectoryDirty: boolean): void {
    this.#isDirectoryDirty ||= isDirectoryDirty
    this.#closeDirect()
    if (wantsDirectCommits(this.#options.config)) this.#awaitsDirect = segment
  }

  /** Has `start` make a new segment the active one, and seals `full` as soon as that does not block. */
  moveOn(full: Segment, start: () => void): void {
    if (!this.#isWritingDirectly) this.#write(false)
    start()
    this.#unwritten.push(full)
    if (!this.#isWritingDirectly) this.#writeFull(false)
  }

  /** Continues in a segment that has been truncated, and forgets the later ones. */
  rewind(segment: Segment): void {
    this.#forgetFrom(segment.number)
    if (this.#state === 'poisoned') return
    if (this.durable.segment >= segment.number) this.durable = { segment: segment.number, bytes: 0 }
    this.begin(segment, true)
  }

  /** Extends the active segment's file with space that reads as zeros. */
  readonly extend = (offset: number, length: number): void => {
    const { file } = this.#log.active
    // Allocating would wait for a running direct write. Writing zeros beyond it does not.
    if (!this.#options.config.zeroAhead || (this.#isDirect && !this.#isWritingDirectly)) file.allocate(offset, length)
    else {
      this.#unsyncedBytes += length
      writeZeros(file, offset, length)
    }
  }

  /** Refuses all further writes, because the state on disk is now unknown. Returns the error to throw. */
  poisonWith(error: unknown): Error {
    if (hasCode(error, 'engine.poisoned')) return error as Error
    this.poison ??= messageOf(error)
    this.#state = 'poisoned'
    return engineErrors.poisoned({ path: this.#options.directory, reason: this.poison }, error)
  }

  close(): void {
    this.#forgetFrom(0)
    this.#closeDirect()
  }

  #forgetFrom(first: number): void {
    this.#unwritten = this.#unwritten.filter(({ number }) => number < first)
    this.#unsealed = this.#unsealed.filter(({ number }) => number < first)
  }

  /** Compaction may have dropped some. */
  #inLog(segments: readonly Segment[]): Segment[] {
    return segments.filter((segment) => this.#log.segments[segment.number] === segment)
  }

  #write(isBlocking: boolean): void {
    this.#writeFull(isBlocking)
    this.#writeSegment(this.#log.active, isBlocking)
  }

  #writeFull(isBlocking: boolean): void {
    if (this.#unwritten.length === 0) return
    this.#assertHealthy()
    for (const segment of this.#inLog(this.#unwritten)) this.#writeSegment(segment, isBlocking)
    this.#unsealed.push(...this.#unwritten.splice(0))
    this.begin(this.#log.active, true)
    for (const segment of this.#unsealed) void this.#seal(segment)
  }

  #writeSegment(segment: Segment, isBlocking: boolean): void {
    if (segment.writtenEnd < segment.end) this.#assertHealthy()
    this.#waitForDirect()
    const { file } = segment
    try {
      if (isBlocking) changeNow(file, () => this.#writeToCache(segment))
      else this.#writeToCache(segment)
    } catch (refusal) {
      if (!isRefusal(refusal)) throw this.poisonWith(refusal)
      try {
        // A copy-on-write file system needs new space even for allocated blocks.
        this.#log.space.allocate(true, () => changeNow(file, () => this.#writeToCache(segment)))
      } catch (error) {
        throw this.#refuseOrPoison(error)
      }
    }
  }

  #writeToCache(segment: Segment): void {
    const { file, bytes, writtenEnd, end } = segment
    if (writtenEnd === end) return
    this.#assertInPlace?.()
    const direct = this.#direct?.segment === segment ? this.#direct : undefined
    if (!direct?.writeToCache()) file.write(bytes, writtenEnd, end - writtenEnd, writtenEnd)
    segment.markWritten(end)
    this.writtenBytes += end - writtenEnd
    this.#unsyncedBytes += end - writtenEnd
  }

  #rewrite(): void {
    try {
      const tail = this.#recovered ?? { durable: this.durable, replayedFrom: undefined }
      const isBlocking = this.#state !== 'sound'
      rewriteTail(this.#log, tail, isBlocking)
    } catch (error) {
      const failure = this.#refuseOrPoison(error)
      throw this.#state === 'poisoned' ? error : failure
    }
    this.#unsyncedBytes++
    if (this.#state === 'uncertain') this.#become('behind')
  }

  /** Whether the operating system has what was written to a segment. If not, a sync says why. */
  #isWritten({ file }: Segment): boolean | Promise<boolean> {
    return file.written?.().then((isWritten) => isWritten && this.#state === 'sound') ?? this.#state === 'sound'
  }

  async #seal(segment: Segment): Promise<void> {
    try {
      segment.truncateZeros()
      const isWritten = this.#isWritten(segment)
      const isInFile = isWritten === true || (await isWritten) || segment.durableEnd === segment.end
      if (!isInFile) return
      if (this.#inLog(this.#unsealed).includes(segment)) this.#log.seal(segment)
    } catch (error) {
      // The segment keeps its zeros and its image, which must not fail a commit.
      if (!(error instanceof OrbitError)) throw error
    }
    this.#unsealed = this.#unsealed.filter((other) => other !== segment)
  }

  /** If the disk refuses, one more attempt follows, through the page cache and with the space of the reserve file. */
  async #sync(seal: (() => void) | undefined, isRetry = false): Promise<boolean> {
    try {
      if (this.#isDirect) this.#log.preallocateAhead()
      for (const step of this.#syncSteps()) {
        try {
          await step.sync()
        } catch (error) {
          throw this.#syncFailure(error, step)
        }
      }
      return true
    } catch (error) {
      if (!isRefusal(error)) throw error
      if (isRetry) throw this.#options.isReplica === true ? this.poisonWith(error) : error
      seal?.()
      return this.#sync(seal, true)
    }
  }

  /** Yields what must be synced to make all appended bytes durable, and records each success when it is resumed. */
  *#syncSteps(): Generator<Syncable> {
    this.#assertHealthy()
    if (this.#state === 'uncertain' || this.#state === 'unrecovered') this.#rewrite()
    this.#writeFull(false)
    const { active, segments } = this.#log
    const target = this.#appendedTo
    if (this.#choosesDirect()) {
      this.writtenBytes += active.end - active.writtenEnd
      yield* this.#timed(this.#direct!)
    } else {
      this.#write(false)
      const coveredBytes = this.#unsyncedBytes
      if (this.#isDirectoryDirty) yield this.#directory
      for (let number = this.durable.segment; number <= active.number; number++) {
        const segment = segments[number]
        if (segment === undefined || segment.durableEnd === segment.writtenEnd) continue
        const { writtenEnd } = segment
        yield* this.#timed(segment.file)
        segment.markDurable(writtenEnd)
      }
      this.#unsyncedBytes -= coveredBytes
    }
    this.#noteDurable(target)
  }

  *#timed(file: Syncable): Generator<Syncable> {
    const { clock } = this.#options
    const startedMs = clock.monotonic()
    yield file
    this.syncs++
    this.observeSync?.(clock.monotonic() - startedMs)
  }

  #noteDurable(target: LogAddress): void {
    const { active, segments } = this.#log
    assert(target.bytes <= (segments[target.segment]?.durableEnd ?? target.bytes), 'a sync has covered its target')
    this.durable = target
    this.#recovered = undefined
    if (active.writtenEnd === active.end) this.#become('sound')
    if (this.#awaitsDirect !== undefined && this.#awaitsDirect.durableEnd > 0) this.#openDirect(this.#awaitsDirect)
    for (const segment of this.#unsealed) void this.#seal(segment)
  }

  /** The end of the last batch, which is in an earlier segment while the active one is empty. */
  get #appendedTo(): LogAddress {
    const { active, segments } = this.#log
    const last = segments.findLast((segment) => segment?.kind === 'log' && segment.end > segmentHeaderBytes) ?? active
    return { segment: last.number, bytes: last.end }
  }

  #become(state: State): void {
    if (this.#state !== 'poisoned') this.#state = state
  }

  #assertHealthy(): void {
    if (this.poison !== undefined) throw engineErrors.poisoned({ path: this.#options.directory, reason: this.poison })
  }

  #refuseOrPoison(error: unknown): Error {
    if (!isRefusal(error)) return this.poisonWith(error)
    if (this.#state === 'sound') this.#become('behind')
    return hasCode(error, 'disk.full') ? engineErrors.full({ path: this.#options.directory }, error) : (error as Error)
  }

  #syncFailure(error: unknown, step: Syncable): Error {
    const failure = this.#refuseOrPoison(error)
    if (this.#state === 'poisoned') return failure
    if (step instanceof DirectAppender) {
      // Nothing in the page cache is uncertain, and the segment is written through it from now on.
      this.directProblem = messageOf(error)
      if (this.#direct === step) this.#closeDirect()
      return failure
    }
    if (this.#state === 'behind') this.#become('uncertain')
    this.#isDirectoryDirty = true
    if (hasCode(error, 'disk.full')) this.#log.space.reserveFile.release()
    return failure
  }

  /** Whether new space is only allocated, and left for direct writes to fill. */
  get #isDirect(): boolean {
    return this.#direct?.segment === this.#log.active && this.#expectsDirect
  }

  get #isWritingDirectly(): boolean {
    return this.#direct?.isRunning === true && this.#state !== 'poisoned'
  }

  /** Decides whether the commit that is about to start is a direct write. */
  #choosesDirect(): boolean {
    if (this.#direct === undefined || this.#isDirectoryDirty || this.#state !== 'sound') return false
    const { active, publisher } = this.#log
    assert(this.#direct.segment === active, 'direct writes go to the active segment')
    // A reader in another process would have to fetch every batch from the disk.
    this.#expectsDirect = !publisher?.readers && active.durableEnd === active.writtenEnd
    return this.#expectsDirect && this.#unsyncedBytes === 0 && active.end > active.writtenEnd && this.#direct.fits
  }

  #waitForDirect(): void {
    if (!this.#isWritingDirectly) return
    const direct = this.#direct!
    try {
      direct.wait()
    } catch (error) {
      const failure = this.#syncFailure(error, direct)
      if (this.#state === 'poisoned') throw failure
    }
  }

  #openDirect(segment: Segment): void {
    const { disk } = this.#options
    this.#awaitsDirect = undefined
    try {
      const file = disk.openDirect?.(segment.file.path)
      this.#direct = file && new DirectAppender(segment, file, this.#assertInPlace)
      if (file === undefined && disk.kind === 'native')
        this.directProblem = 'the system or file system does not offer them'
    } catch (error) {
      // Buffered commits need no second descriptor, and report a failing disk themselves.
      if (!(error instanceof OrbitError)) throw error
      this.directProblem = error.message
    }
  }

  #closeDirect(): void {
    this.#direct?.close()
    this.#direct = this.#awaitsDirect = undefined
  }
}
