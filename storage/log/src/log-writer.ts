/**
 * Moves appended bytes from the segments' images to their files, and knows how far they are durable. A commit is either one
 * direct write (direct-appender.ts), or a write to the page cache and a sync. Only log.ts uses it.
 *
 * Invariants:
 * 1. `durable` covers only bytes that a completed sync or direct write covered.
 * 2. After a failed write or sync the log is poisoned and writes nothing more, because the kernel may have dropped the data.
 * 3. A disk that is only full or busy refuses the operation instead. Whatever it covered is written again before it counts.
 */

import { hasCode, KiB, messageOf, OrbitError } from '@orbitkv/base'
import { engineErrors, isRefusal } from '@orbitkv/engine'
import { blocking, writeZeros } from '@orbitkv/runtime'
import { DirectAppender } from './direct-appender.ts'
import type { Log, LogAddress, LogOptions } from './log.ts'
import { rewriteTail, type UnsyncedTail } from './recovery/rewrite-tail.ts'
import { segmentHeaderBytes } from './segments/format.ts'
import type { Segment } from './segments/segment.ts'

/** `trySync` declines above this many unsynced bytes, zero fill included: even a fast disk would block for 1 ms. */
const blockingSyncBytesMax = 512 * KiB

type WrittenLog = Pick<Log, 'active' | 'segments' | 'publisher' | 'space' | 'inOrder'>

export class LogWriter {
  durable: LogAddress = { segment: 0, bytes: 0 }
  /** Why the log refuses writes; undefined while it is healthy. */
  poison: string | undefined
  /** The syncs and direct writes of segments since the log was opened. */
  syncs = 0
  writtenBytes = 0
  /** Whether the disk refused the last write or sync. Appends must wait until `catchUp` and `write` succeed. */
  isBehind = false
  /** Why commits last fell back from direct writes to the page cache; empty if they never have. */
  directProblem = ''
  /** The written bytes that the kernel may have dropped. */
  uncertain: UnsyncedTail | undefined
  readonly #options: LogOptions
  readonly #log: WrittenLog
  /** A write to an open file succeeds even if its directory is gone. */
  readonly #assertInPlace: (() => void) | undefined
  /** Present if the segment that was last passed to `begin` can be written directly. */
  #direct: DirectAppender | undefined
  #awaitsDirect: Segment | undefined
  #observeSync: ((ms: number) => void) | undefined
  /** Whether commits are direct as a rule. If not, new space is zeroed in the page cache, as buffered ones need. */
  #expectsDirect = true
  #isDirectoryDirty = false
  /** What `catchUp` has written again and no sync has covered yet. */
  #rewritten: UnsyncedTail | undefined
  /** Bytes written since the last sync began, including zero fill: roughly what the next sync will flush. */
  #unsyncedBytes = 0

  constructor(options: LogOptions, log: WrittenLog) {
    this.#options = options
    this.#log = log
    this.#assertInPlace = options.disk.assertInPlace?.bind(options.disk)
  }

  /** Whether new space is only allocated, and left for direct writes to fill. */
  get isDirect(): boolean {
    return this.#direct?.segment === this.#log.active && this.#expectsDirect
  }

  get isWritingDirectly(): boolean {
    return this.#direct?.isRunning === true && this.poison === undefined
  }

  observeSyncs(observe: (ms: number) => void): void {
    this.#observeSync = observe
  }

  /** Prepares to write to a segment that has become the active one, or has been truncated. */
  begin(segment: Segment, isDirectoryDirty: boolean): void {
    const { disk, config } = this.#options
    this.#isDirectoryDirty ||= isDirectoryDirty
    this.close()
    if (config.directCommits !== 'on' || !config.zeroAhead) return
    // A queued file may not exist before its first sync, which is not direct in any case.
    if (disk.queuesWrites === true) this.#awaitsDirect = segment
    else this.#openDirect(segment)
  }

  #openDirect(segment: Segment): void {
    const { disk } = this.#options
    try {
      const file = disk.openDirect?.(segment.file.path)
      this.#direct = file && new DirectAppender(segment, file)
      if (file === undefined && disk.kind === 'native')
        this.directProblem = 'the system or file system does not offer them'
    } catch (error) {
      // Buffered commits need no second descriptor, and report a failing disk themselves.
      if (!(error instanceof OrbitError)) throw error
      this.directProblem = error.message
    }
  }

  /** Extends the active segment's file with space that reads as zeros. */
  readonly extend = (offset: number, length: number): void => {
    const { file } = this.#log.active
    // Allocating would wait for a running direct write. Writing zeros beyond it does not.
    const allocator = this.#options.disk.queuesWrites === true ? file : this.#direct
    if (this.isDirect && !this.isWritingDirectly) allocator!.allocate(offset, length)
    else if (!this.#options.config.zeroAhead) file.allocate(offset, length)
    else {
      this.#unsyncedBytes += length
      writeZeros(file, offset, length)
    }
  }

  /** Writes a segment's appended bytes to its file, without syncing. Blocks while a direct write is running. */
  write(segment: Segment = this.#log.active): void {
    if (segment.writtenEnd === segment.end) return
    this.assertHealthy()
    this.#waitForDirect()
    const { bytes, writtenEnd, end } = segment
    if (writtenEnd === end) return
    const direct = this.#direct?.segment === segment ? this.#direct : undefined
    try {
      this.#assertInPlace?.()
      if (!direct?.writeToCache()) segment.file.write(bytes, writtenEnd, end - writtenEnd, writtenEnd)
    } catch (error) {
      if (!isRefusal(error)) throw this.poisonWith(error)
      this.#writeWithReserve(segment)
    }
    segment.writtenEnd = end
    this.writtenBytes += end - writtenEnd
    this.#unsyncedBytes += end - writtenEnd
  }

  /** A copy-on-write file system needs new space even for allocated blocks. */
  #writeWithReserve({ file, bytes, writtenEnd, end }: Segment): void {
    try {
      blocking(() => this.#log.space.allocate(true, () => file.write(bytes, writtenEnd, end - writtenEnd, writtenEnd)))
    } catch (error) {
      throw this.#refuseOrPoison(error)
    }
  }

  /** Writes the uncertain bytes again. */
  catchUp(): void {
    const { uncertain } = this
    if (uncertain === undefined) return
    try {
      const rewrite = (): void => rewriteTail(this.#log, uncertain)
      // A disk that has just refused must accept the bytes before appends resume.
      if (this.isBehind) blocking(rewrite)
      else rewrite()
    } catch (error) {
      const failure = this.#refuseOrPoison(error)
      throw this.poison === undefined ? failure : error
    }
    this.#rewritten = this.uncertain
    this.uncertain = undefined
    this.#unsyncedBytes++
  }

  /** Resolves to whether the queued writes have all reached the operating system. If not, a sync says why. */
  async written(segments: readonly Segment[]): Promise<boolean> {
    const outcomes = await Promise.all(segments.map(({ file }) => file.written?.()))
    return !outcomes.includes(false) && !this.isBehind && this.poison === undefined
  }

  /** Makes every byte appended before the call durable. Calls must not overlap. */
  sync(): Promise<void> {
    return this.#choosesDirect() ? this.#commitDirectly() : this.#syncFiles()
  }

  /** A synchronous `sync`. Returns false, without advancing `durable`, if that is impossible or would block for long. */
  trySync(): boolean {
    if (this.isBehind) return false
    if (this.#choosesDirect()) return this.#tryCommitDirectly()
    this.write()
    if (this.#isDirectoryDirty || this.#unsyncedBytes > blockingSyncBytesMax) return false
    const target = this.#writtenTo
    try {
      for (let segment = this.#nextUnsynced(0); segment !== undefined; segment = this.#nextUnsynced(segment.number)) {
        const startedMs = this.#options.clock.monotonic()
        if (!segment.file.trySync()) return false
        this.#recordSync(startedMs)
        segment.durableEnd = segment.writtenEnd
      }
    } catch (error) {
      throw this.#syncFailure(error)
    }
    this.#unsyncedBytes = 0
    this.durable = target
    return true
  }

  assertHealthy(): void {
    if (this.poison !== undefined) throw engineErrors.poisoned({ path: this.#options.directory, reason: this.poison })
  }

  /** Refuses all further writes, because the state on disk is now unknown. Returns the error to throw. */
  poisonWith(error: unknown): Error {
    if (hasCode(error, 'engine.poisoned')) return error as Error
    this.poison ??= messageOf(error)
    return engineErrors.poisoned({ path: this.#options.directory, reason: this.poison }, error)
  }

  close(): void {
    this.#direct?.close()
    this.#direct = this.#awaitsDirect = undefined
  }

  #refuseOrPoison(error: unknown): Error {
    if (!isRefusal(error)) return this.poisonWith(error)
    this.isBehind = true
    return hasCode(error, 'disk.full') ? engineErrors.full({ path: this.#options.directory }, error) : (error as Error)
  }

  #syncFailure(error: unknown): Error {
    const failure = this.#refuseOrPoison(error)
    if (this.poison !== undefined) return failure
    this.uncertain = this.#rewritten ?? { durable: this.durable, replayedFrom: undefined }
    this.#isDirectoryDirty = true
    if (hasCode(error, 'disk.full')) this.#log.space.reserveFile.release()
    return failure
  }

  /** A refused direct write leaves nothing uncertain in the page cache, through which its segment is written from now on. */
  #directFailure(error: unknown, direct: DirectAppender): Error {
    if (isRefusal(error) && this.#direct === direct) {
      this.directProblem = messageOf(error)
      this.close()
    }
    return this.#refuseOrPoison(error)
  }

  /** Decides whether the commit that is about to start is a direct write. */
  #choosesDirect(): boolean {
    if (this.#direct === undefined || this.#isDirectoryDirty || this.isBehind || this.poison !== undefined) return false
    const { active, publisher } = this.#log
    // A reader in another process would have to fetch every batch from the disk.
    this.#expectsDirect = !publisher?.readers && active.durableEnd === active.writtenEnd
    return this.#expectsDirect && this.#unsyncedBytes === 0 && active.end > active.writtenEnd && this.#direct.fits
  }

  async #commitDirectly(): Promise<void> {
    const { number, end, writtenEnd } = this.#log.active
    const startedMs = this.#options.clock.monotonic()
    this.writtenBytes += end - writtenEnd
    const direct = this.#direct!
    try {
      this.#assertInPlace?.()
      await direct.commit()
    } catch (error) {
      throw this.#directFailure(error, direct)
    }
    this.#recordSync(startedMs)
    this.durable = { segment: number, bytes: end }
  }

  #tryCommitDirectly(): boolean {
    const { number, end, writtenEnd } = this.#log.active
    if (end - writtenEnd > blockingSyncBytesMax) return false
    const startedMs = this.#options.clock.monotonic()
    this.writtenBytes += end - writtenEnd
    const direct = this.#direct!
    try {
      this.#assertInPlace?.()
      // `wait` throws the same error.
      direct.commit().catch(() => {})
      direct.wait()
    } catch (error) {
      throw this.#directFailure(error, direct)
    }
    this.#recordSync(startedMs)
    this.durable = { segment: number, bytes: end }
    return true
  }

  async #syncFiles(): Promise<void> {
    this.assertHealthy()
    this.catchUp()
    this.write()
    const target = this.#writtenTo
    const last = this.#log.active.number
    this.#unsyncedBytes = 0
    try {
      if (this.#isDirectoryDirty) {
        this.#isDirectoryDirty = false
        await this.#options.disk.syncDirectory(this.#options.directory)
      }
      let segment = this.#nextUnsynced(0)
      for (; segment !== undefined && segment.number <= last; segment = this.#nextUnsynced(segment.number)) {
        const upTo = segment.writtenEnd
        const startedMs = this.#options.clock.monotonic()
        await segment.file.sync()
        this.#recordSync(startedMs)
        segment.durableEnd = upTo
      }
    } catch (error) {
      throw this.#syncFailure(error)
    }
    this.durable = target
    this.#rewritten = undefined
    const created = this.#awaitsDirect
    if (created !== undefined && created.durableEnd > 0) {
      this.#awaitsDirect = undefined
      this.#openDirect(created)
    }
    this.isBehind &&= this.#log.active.writtenEnd < this.#log.active.end
  }

  #waitForDirect(): void {
    const direct = this.#direct
    try {
      if (direct?.isRunning) direct.wait()
    } catch (error) {
      const failure = this.#directFailure(error, direct!)
      if (this.poison !== undefined) throw failure
    }
  }

  /** The first segment after segment `after` that has written bytes which are not durable. */
  #nextUnsynced(after: number): Segment | undefined {
    const { segments, active } = this.#log
    for (let number = Math.max(after + 1, this.durable.segment); number <= active.number; number++) {
      const segment = segments[number]
      if (segment !== undefined && segment.durableEnd < segment.writtenEnd) return segment
    }
    return undefined
  }

  #recordSync(startedMs: number): void {
    this.syncs++
    this.#observeSync?.(this.#options.clock.monotonic() - startedMs)
  }

  /** The end of the last batch written, which is in an earlier segment while the active one is empty. */
  get #writtenTo(): LogAddress {
    const segment = this.#log.segments.findLast(
      (candidate) => candidate?.kind === 'log' && candidate.writtenEnd > segmentHeaderBytes,
    )
    const { number, writtenEnd } = segment ?? this.#log.active
    return { segment: number, bytes: writtenEnd }
  }
}
