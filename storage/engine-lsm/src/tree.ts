/**
 * The LSM tree as a `Table`: memtables over runs of sorted files. Design: docs/decisions/table-backends.md
 *
 * Invariants:
 * 1. A batch lies in one memtable, and memtables reach the manifest whole and in order.
 * 2. Files and memtables change only within `write` or between turns of the event loop, so never under a cursor.
 * 3. At most one memtable waits for the worker. A write that needs another one blocks until it is flushed.
 */

import { MiB, second } from '@orbitkv/base'
import { discardPages } from '@orbitkv/bytes'
import {
  EmptyRanges,
  engineErrors,
  hasRoomFor,
  Loads,
  type Pace,
  type Table,
  type TableBatch,
  type TableCheckpoint,
  type TableContext,
  type TableCursor,
  type TableFiles,
  type TableRange,
  type TableReport,
  type TableStats,
} from '@orbitkv/engine'
import type { NeededFile, Timer } from '@orbitkv/runtime'
import { hashKey } from './bloom.ts'
import { type Channel, type Listener, openChannel } from './compaction/channel.ts'
import { pickJob } from './compaction/policy.ts'
import { type Report, type Request, toError } from './compaction/protocol.ts'
import type { LsmConfig, LsmSizes } from './config.ts'
import { LiveCursor } from './cursor.ts'
import { lsmErrors } from './errors.ts'
import { FileCache } from './files/file-cache.ts'
import { RunSource } from './files/run-source.ts'
import { LiveFiles } from './live-files.ts'
import type { Manifest } from './manifest.ts'
import { Memtable, MemtableSource } from './memtable.ts'
import { Entry, Merge, type Source } from './merge.ts'
import { type Tuning, tuningOf } from './tuning.ts'

const stallMsMax = 60 * second
/** While a flush runs, `ready` delays writers once the active memtable is this full. */
const backpressureShare = 0.75
/** A flush runs at full speed once the next memtable is this full, or if its own was filled at this rate. */
const urgent = { usedShare: 0.5, bytesPerMs: (64 * MiB) / second }

interface Pending {
  readonly promise: Promise<void>
  resolve(): void
  reject(error: Error): void
}

export class LsmTree implements Table {
  readonly prefersSmallWrites = true
  readonly #context: TableContext
  readonly #config: LsmConfig
  readonly #sizes: LsmSizes
  readonly #tuning: Tuning
  readonly #files: LiveFiles
  readonly #emptyRanges = new EmptyRanges()
  readonly #entry = new Entry()
  readonly #counters = { flushes: 0, compactions: 0, writeStalls: 0, tombstonesSkipped: 0, writtenBytes: 0 }
  /** Newest first. The first receives writes, and the others are waiting to be flushed. */
  readonly #memtables: Memtable[]
  /** Reused, because shared memory is freed only after both threads have collected it. */
  #spare: Memtable | undefined
  #channel: Channel | undefined
  /** Requests that the compactor has not answered yet. */
  readonly #outstanding = new Map<Request['kind'], Pending>()
  #flushFailure: Error | undefined
  #compactionFailure: Error | undefined
  #workerFailure: Error | undefined
  /** The deadline until which writers block for a flush. After it, they are refused immediately. */
  #stallEndsMs: number | undefined
  #isCompacting = false
  readonly #flushBacklog = new Int32Array(new SharedArrayBuffer(4))
  /** The calls of `flush` that have not ended. */
  #awaitedFlushes = 0
  /** When the last memtable became full, and the backlog that follows from how fast it did. */
  #filled: { readonly atMs: number; readonly backlog: number }
  /** Counts the changes of the memtables and files. */
  #generation = 0
  #snapshotTimer: Timer | undefined
  /** A failed flush also appears in `stats`, and in the write that it blocks. */
  #observeFlush = (flushed: Promise<void>): void => void flushed.catch(() => {})
  #closing: Promise<void> | undefined

  constructor(context: TableContext, config: LsmConfig, manifest: Manifest, sizes: LsmSizes) {
    this.#context = context
    this.#config = config
    this.#sizes = sizes
    this.#tuning = tuningOf(config)
    this.#files = new LiveFiles(context, manifest, new FileCache(config.lsmCacheBytes, sizes))
    this.#memtables = [new Memtable(sizes.lsmMemtableBytes)]
    this.#filled = { atMs: context.clock.monotonic(), backlog: 0 }
    if (context.readOnly === true) return
    this.#scheduleSnapshot()
    this.#isCompacting = pickJob(manifest.runs, this.#tuning) !== undefined
    if (this.#isCompacting) this.#connect()
  }

  get files(): TableFiles {
    return this.#files
  }

  get mayMiss(): boolean {
    return this.#files.bytes > 0 && this.#files.gate.isOpen
  }

  get(key: Uint8Array, start: number, end: number): Uint8Array | undefined {
    this.#assertOpen()
    const hash = hashKey(key, start, end)
    const entry = this.#entry
    const memtables = this.#memtables
    let isFound = false
    for (let i = 0; i < memtables.length && !isFound; i++) isFound = memtables[i]!.find(hash, key, start, end, entry)
    isFound ||= this.#files.find(hash, key, start, end, entry)
    return isFound && entry.valueEnd >= 0 ? entry.bytes.subarray(entry.valueStart, entry.valueEnd) : undefined
  }

  startLoad(key: Uint8Array, start: number, end: number): Promise<void> | undefined {
    this.#assertOpen()
    const hash = hashKey(key, start, end)
    for (const memtable of this.#memtables) if (memtable.find(hash, key, start, end, this.#entry)) return undefined
    return this.#files.startLoad(hash, key, start, end)
  }

  cursor(range: TableRange): TableCursor {
    this.#assertOpen()
    const sources: Source[] = []
    for (const memtable of this.#memtables) sources.push(new MemtableSource(memtable, range.reverse))
    const { runs, shares } = this.#files
    for (let i = 0; i < runs.length; i++) sources.push(new RunSource(runs[i]!, range, shares[i]))
    return new LiveCursor(new Merge(sources, range.reverse), range, this.#emptyRanges, this.#counters)
  }

  write(batch: TableBatch): void {
    this.#assertOpen()
    this.#channel?.poll()
    if (!this.#active.hasRoom(batch)) {
      this.#noteFilled()
      this.#blockForFlush()
      this.#rotate(Memtable.capacityFor(batch))
      this.#observeFlush(this.#flush())
    }
    this.#active.apply(batch)
    this.#publishBacklog()
    this.#generation++
    this.#emptyRanges.noteWritten(batch)
  }

  ready(): Promise<void> | undefined {
    if (this.#active.usedBytes < backpressureShare * this.#active.bytes.length) return undefined
    return this.#outstanding.get('flush')?.promise.catch(() => {})
  }

  async flush(): Promise<void> {
    this.#awaitedFlushes++
    this.#publishBacklog()
    try {
      await this.#flush()
    } finally {
      this.#awaitedFlushes--
      this.#publishBacklog()
    }
  }

  #noteFilled(): void {
    const atMs = this.#context.clock.monotonic()
    const isStalled = this.#memtables.length > 1
    const bytesPerMs = this.#active.usedBytes / Math.max(1, atMs - this.#filled.atMs)
    this.#filled = { atMs, backlog: isStalled ? 1 : bytesPerMs / urgent.bytesPerMs }
    this.#publishBacklog()
  }

  #publishBacklog(): void {
    const usedShare = this.#memtables.length > 1 ? this.#active.usedBytes / this.#active.bytes.length : 0
    const backlog = Math.max(this.#awaitedFlushes, this.#filled.backlog, usedShare / urgent.usedShare)
    Atomics.store(this.#flushBacklog, 0, 100 * Math.min(1, backlog))
  }

  async #flush(): Promise<void> {
    this.#assertOpen()
    const flushesBefore = this.#counters.flushes
    const wanted = this.#memtables.filter(({ isEmpty }) => !isEmpty).length
    while (this.#counters.flushes - flushesBefore < wanted) {
      if (this.#memtables.length === 1) this.#rotate(0)
      await this.#startFlush()
      this.#assertOpen()
    }
  }

  observeFlushes(observe: (flushed: Promise<void>) => void): void {
    this.#observeFlush = observe
  }

  async checkpoint(): Promise<TableCheckpoint> {
    await this.flush()
    return this.#files.checkpoint()
  }

  async compact(garbageBytes = Number.POSITIVE_INFINITY): Promise<boolean> {
    await this.flush()
    if (!hasRoomFor(this.#context, this.#files.bytes - garbageBytes)) return false
    while (this.#outstanding.has('compact-all')) await this.#outstanding.get('compact-all')?.promise
    this.#assertOpen()
    await this.#request({ kind: 'compact-all' })
    await this.#files.settle()
    return true
  }

  async verify(pace: Pace = () => this.#context.clock.turn()): Promise<TableReport> {
    this.#assertOpen()
    const generation = this.#generation
    const memtables = this.#memtables.map((memtable) => new MemtableSource(memtable, false))
    const isOutdated = (): boolean => this.#generation !== generation || this.#closing !== undefined
    const report = await this.#files.verify({ memtables, isOutdated }, pace)
    this.#assertOpen()
    return report
  }

  neededFiles(): NeededFile[] {
    return this.#files.needed()
  }

  stats(): TableStats {
    const { cache, manifest, all } = this.#files
    const { blocks, indexBytes, pieceBytes } = cache
    const memtableBytes = this.#memtables.reduce(
      (sum, { usedBytes }) => sum + usedBytes,
      this.#spare?.bytes.length ?? 0,
    )
    const diskBytes = this.#files.bytes
    const unflushedBytes = this.#memtables.reduce((sum, { contentBytes }) => sum + contentBytes, 0)
    return {
      diskBytes,
      unflushedBytes,
      headroomBytes: unflushedBytes + Math.min(diskBytes, this.#tuning.jobBytesMax),
      memoryBytes: memtableBytes + blocks.usedBytes + indexBytes + pieceBytes,
      details: {
        ...this.#counters,
        compactionStrategy: this.#tuning.strategy,
        isCompacting: this.#isCompacting || this.#outstanding.has('flush'),
        compactionFailure: (this.#workerFailure ?? this.#flushFailure ?? this.#compactionFailure)?.message ?? '',
        sortedFiles: all.length,
        runs: manifest.runs.map(({ level, files }) => `L${level}:${files.length}`).join(' '),
        memtableBytes,
        fileIndexBytes: indexBytes,
        blockCacheBytes: blocks.usedBytes,
        blockCacheHits: blocks.hits,
        blockCacheMisses: blocks.misses,
      },
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    this.#snapshotTimer?.cancel()
    if (this.#channel !== undefined) {
      await this.#request({ kind: 'stop' }).catch(() => {})
      await this.#channel.close()
    }
    this.#failOutstanding(engineErrors.closed({ path: this.#context.directory }))
    for (const memtable of [...this.#memtables, this.#spare]) memtable?.release()
    await this.#files.close()
  }

  get #active(): Memtable {
    return this.#memtables[0]!
  }

  /** Starts a new memtable of at least this capacity. */
  #rotate(capacityBytes: number): void {
    const memtableBytes = this.#sizes.lsmMemtableBytes
    let next =
      capacityBytes > (this.#spare?.bytes.length ?? memtableBytes)
        ? new Memtable(Math.max(capacityBytes, memtableBytes))
        : undefined
    if (next === undefined) {
      next = this.#spare ?? new Memtable(memtableBytes)
      this.#spare = undefined
    }
    if (this.#active.isEmpty) this.#recycle(this.#memtables.shift()!)
    this.#memtables.unshift(next)
  }

  #recycle(memtable: Memtable): void {
    if (Math.abs(memtable.bytes.length - this.#sizes.lsmMemtableBytes) > 3) discardPages(memtable.bytes)
    else {
      memtable.clear()
      this.#spare = memtable
    }
  }

  /** Flushes the oldest memtable, unless a flush is in progress. */
  #startFlush(): Promise<void> | undefined {
    if (this.#memtables.length === 1) return undefined
    const { buffer, leaves, contentBytes: bytes } = this.#memtables.at(-1)!
    return this.#outstanding.get('flush')?.promise ?? this.#request({ kind: 'flush', image: { buffer, leaves }, bytes })
  }

  /** Blocks until no memtable is waiting to be flushed. Without a worker it cannot block, so they queue up. */
  #blockForFlush(): void {
    if (this.#memtables.length === 1) return
    const { clock, directory } = this.#context
    this.#counters.writeStalls++
    // Retry a failed flush.
    void this.#startFlush()
    const channel = this.#connect()
    this.#stallEndsMs ??= clock.monotonic() + stallMsMax
    const deadlineMs = this.#stallEndsMs
    while (channel.block !== undefined && this.#outstanding.has('flush')) {
      const leftMs = deadlineMs - clock.monotonic()
      if (leftMs <= 0) throw lsmErrors.stalled({ path: directory, seconds: stallMsMax / second })
      channel.block(leftMs)
    }
    const failure = this.#workerFailure ?? this.#flushFailure
    if (failure !== undefined) throw failure
  }

  #request(request: Request): Promise<void> {
    const pending = newPending()
    // Not every request is awaited. Failures also appear in `stats`, and in the write that they block.
    pending.promise.catch(() => {})
    if (this.#workerFailure !== undefined) pending.reject(this.#workerFailure)
    else {
      this.#outstanding.set(request.kind, pending)
      const channel = this.#connect()
      channel.keepAlive(true)
      // A compactor on this thread may start to read at once.
      Loads.outside(() => channel.send(request))
    }
    return pending.promise
  }

  /** The worker starts when it is first needed. */
  #connect(): Channel {
    const setup = {
      directory: this.#context.directory,
      tuning: this.#tuning,
      manifest: this.#files.manifest,
      flushBacklog: this.#flushBacklog,
    }
    const listener: Listener = {
      report: (report) => this.#receive(report),
      died: (error) => {
        this.#workerFailure = error
        this.#failOutstanding(error)
      },
    }
    this.#channel ??= Loads.outside(() => openChannel(this.#context, setup, listener))
    return this.#channel
  }

  #receive({ kind, manifest, writtenBytes, isIdle, failure }: Report): void {
    const error = failure && toError(failure)
    this.#files.install(manifest)
    this.#generation++
    this.#counters.writtenBytes = writtenBytes
    this.#isCompacting = !isIdle
    if (kind !== 'compact') {
      const pending = this.#outstanding.get(kind)
      this.#outstanding.delete(kind)
      this.#channel?.keepAlive(this.#outstanding.size > 0)
      if (error === undefined) pending?.resolve()
      else pending?.reject(error)
    }
    if (kind === 'flush') this.#flushEnded(error)
    else if (kind !== 'stop') {
      this.#compactionFailure = error
      if (error === undefined) this.#counters.compactions++
    }
  }

  #flushEnded(error: Error | undefined): void {
    this.#flushFailure = error
    this.#stallEndsMs = undefined
    if (error !== undefined) {
      this.#undoRotation()
      return
    }
    this.#counters.flushes++
    this.#recycle(this.#memtables.pop()!)
    if (this.#closing === undefined) void this.#startFlush()
  }

  /** Resumes writing to a memtable that could not be flushed, so that deletes can shrink it until it fits on a full disk. */
  #undoRotation(): void {
    const [active, waiting] = this.#memtables
    if (this.#memtables.length === 2 && waiting!.absorb(active!)) this.#recycle(this.#memtables.shift()!)
  }

  #failOutstanding(error: Error): void {
    for (const { reject } of this.#outstanding.values()) reject(error)
    this.#outstanding.clear()
  }

  #scheduleSnapshot(): void {
    if (this.#config.lsmSnapshotIntervalMs === 0) return
    this.#snapshotTimer = this.#context.clock.after(this.#config.lsmSnapshotIntervalMs, () => {
      this.#observeFlush(this.#flush())
      this.#scheduleSnapshot()
    })
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw engineErrors.closed({ path: this.#context.directory })
  }
}

function newPending(): Pending {
  let settlers!: Omit<Pending, 'promise'>
  const promise = new Promise<void>((resolve, reject) => {
    settlers = { resolve, reject }
  })
  return { promise, ...settlers }
}
