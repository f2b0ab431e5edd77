/**
 * Schedules a leader's background writes: checkpoints, index flushes and merges, trimming and joining of the event history,
 * pruning of receipts, and the removal of retired instruments.
 *
 * Each event earns credit, measured in bytes of work, which the jobs spend in short slices between the batches of commands.
 * Credit beyond a limit is spent before the next batch, so the jobs keep pace with any command rate. A job
 * that fails or waits for the disk goes on later, and delays neither commands nor other jobs.
 */

import { hasCode, KiB, MiB, minute, OrbitError, second } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { type Timer, UpkeepJob } from '@orbitkv/runtime'
import { runInBackground, type Shard } from '@orbitkv/shard'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { asUnreadable, isUnreadable } from '../errors.ts'
import { trimEvents } from '../events/events.ts'
import type { Span } from '../events/outbox.ts'
import { flushEntries, flushEntriesMin, IndexWriter } from '../index/index-writer.ts'
import { CheckpointWriter } from './checkpoint.ts'
import { EventJoiner } from './event-joiner.ts'
import { Pruner } from './pruning.ts'
import { Eviction, Purge } from './retirement.ts'

/**
 * This credit is enough for typical orders. With orders of the maximum size, trimming lags by a few percent until the
 * load drops.
 */
const creditBytesPerEvent = 768
/**
 * The minimum credit for each tick. If events have earned less since the previous tick, the tick adds the difference.
 */
const creditBytesPerTick = 1024 * KiB
/** The instruments of a shard tend to flush and merge at the same time, and this much credit can wait for later slices. */
const deferredBytesMax = 64 * MiB
const creditBytesMax = deferredBytesMax + 8 * MiB
const sliceMs = 0.1
const share = 1 / 10
/** After this long without a flush, an instrument's in-memory index entries are written even if they are few. */
const flushAfterMs = 10 * second
/** An instrument that does not change is examined this often, unless one of its jobs is due sooner. */
const idleReviewMs = minute
const retryMs = 5 * second
const unreadableRetryMs = minute

/** `step` returns its cost in bytes, or 0 if it had nothing to do. */
interface Job {
  readonly step: () => number
  retryAtMs: number
}

export interface Retention {
  readonly eventsKept: number
  readonly receiptsKeptMs: number | undefined
}

export class Upkeep {
  readonly #shard: Shard
  readonly #book: Book
  readonly #retention: Retention
  readonly #mayEvict: (instrument: Instrument) => boolean
  readonly #purge: Job | undefined
  readonly #jobs = new Map<Instrument, readonly Job[]>()
  /** When each instrument joins the queue again. */
  readonly #wakeAtMs = new Map<Instrument, number>()
  /** The instruments that may have work to do, in round-robin order. */
  readonly #queue = new Set<Instrument>()
  readonly #slices: UpkeepJob
  #nextSlice: Timer | undefined
  /** Whether a slice has run between batches since the last tick. */
  #needsCommit = false
  #creditBytes = 0
  #earnedBytes = 0
  #reviewAtMs = 0
  #nowMs = 0

  /** `mayEvict` tells whether the archive has finished with a retired instrument. */
  constructor(shard: Shard, book: Book, retention: Retention, mayEvict: (instrument: Instrument) => boolean) {
    this.#shard = shard
    this.#book = book
    this.#slices = new UpkeepJob(shard.clock, { share: () => share, keepsAlive: false })
    this.#retention = retention
    this.#mayEvict = mayEvict
    const purge = retention.receiptsKeptMs === undefined ? undefined : new Purge(book, retention.receiptsKeptMs)
    this.#purge = purge && { step: () => purge.step(), retryAtMs: 0 }
    for (const instrument of book.instruments.stored()) this.noteChange(instrument)
  }

  noteChange(instrument: Instrument): void {
    if (instrument.isRetired) this.#queue.add(instrument)
    else this.#wakeAtMs.set(instrument, 0)
  }

  noteEvents(instrument: Instrument): void {
    this.#queue.add(instrument)
    const bytes = instrument.pending.length * creditBytesPerEvent
    this.#earnedBytes += bytes
    this.#creditBytes = Math.min(creditBytesMax, this.#creditBytes + bytes)
  }

  /** Tops up the credit and runs the jobs, so that they also make progress when there are few commands. */
  tick(): void {
    const nowMs = this.#shard.clock.monotonic()
    if (nowMs >= this.#reviewAtMs) {
      this.#reviewAtMs = nowMs + second
      for (const [instrument, atMs] of this.#wakeAtMs) if (atMs <= nowMs) this.#queue.add(instrument)
    }
    this.#creditBytes += Math.max(creditBytesPerTick - this.#earnedBytes, 0)
    this.#earnedBytes = 0
    this.work()
    this.#purgeSome()
    if (this.#needsCommit) this.#shard.commit().catch((error: unknown) => this.#shard.reportError(error))
    this.#needsCommit = false
  }

  stop(): void {
    this.#nextSlice?.cancel()
  }

  /** Runs job steps until the slice ends, the credit is spent or no work is left. Each step is a transaction. */
  work(): void {
    if (this.#nextSlice !== undefined && this.#creditBytes <= deferredBytesMax) return
    const book = this.#book
    this.#nowMs = this.#shard.clock.monotonic()
    this.#slices.begin()
    for (const instrument of this.#queue) {
      if (this.#creditBytes <= 0) return
      this.#queue.delete(instrument)
      // Nothing announces that the archive has finished with an instrument.
      this.#wakeAtMs.set(instrument, instrument.isRetired ? 0 : this.#nowMs + idleReviewMs)
      if (book.instruments.unloaded.has(instrument)) continue
      for (const job of this.#jobs.get(instrument) ?? this.#createJobs(instrument)) {
        if (this.#nowMs < job.retryAtMs) this.#wake(instrument, job.retryAtMs)
        else if (book.owner.mayMiss) runInBackground(this.#shard, job, () => this.#run(instrument, job))
        else this.#run(instrument, job)
      }
      if (this.#creditBytes > deferredBytesMax || this.#slices.workedMs < sliceMs) continue
      this.#nextSlice ??= this.#slices.afterRest(this.#workBetweenBatches)
      if (this.#queue.size > 0) return
    }
    this.#creditBytes = Math.min(this.#creditBytes, 0)
  }

  /** The next batch or tick commits these steps, so that no batch waits behind a sync of theirs. */
  readonly #workBetweenBatches = (): void => {
    this.#nextSlice = undefined
    this.#needsCommit = true
    try {
      this.#book.owner.beginTurn()
      this.work()
    } catch (error) {
      // A program may end by closing only its store.
      if (!hasCode(error, 'store.closed')) this.#shard.reportError(error)
    }
  }

  #wake(instrument: Instrument, atMs: number): void {
    if (atMs < this.#wakeAtMs.get(instrument)!) this.#wakeAtMs.set(instrument, atMs)
  }

  #run(instrument: Instrument, job: Job): void {
    // The instrument may have been evicted while the job waited for the disk.
    if (!this.#jobs.has(instrument)) return
    const bytes = this.#step(job, instrument.name)
    this.#creditBytes -= bytes
    if (bytes > 0) this.#queue.add(instrument)
    if (this.#nowMs < job.retryAtMs) this.#wake(instrument, job.retryAtMs)
    if (instrument.isRetired && this.#book.instruments.findLoaded(instrument.name) === undefined)
      for (const table of [this.#jobs, this.#wakeAtMs, this.#queue]) table.delete(instrument)
  }

  /** The purge has a tick's credit of its own. */
  #purgeSome(): void {
    const job = this.#purge
    for (let bytes = 0; job !== undefined && this.#nowMs >= job.retryAtMs && bytes < creditBytesPerTick; ) {
      const before = bytes
      runInBackground(this.#shard, job, () => {
        bytes += this.#step(job, 'a retired instrument')
        if (bytes === before) job.retryAtMs = Math.max(job.retryAtMs, this.#nowMs + second)
      })
      if (bytes === before) return
    }
  }

  #step(job: Job, instrument: string): number {
    try {
      return job.step()
    } catch (error) {
      if (!(error instanceof OrbitError) || Loads.hasMissed) throw error
      job.retryAtMs = this.#nowMs + (isUnreadable(error) ? unreadableRetryMs : retryMs)
      this.#shard.reportError(isUnreadable(error) ? asUnreadable(instrument, error) : error)
      return 0
    }
  }

  #createJobs(instrument: Instrument): readonly Job[] {
    const index = new IndexWriter(this.#book, instrument)
    const checkpoint = new CheckpointWriter(this.#book, instrument)
    let flushedAtMs = this.#nowMs
    const flush = (): number => {
      const isRecent = this.#nowMs - flushedAtMs < flushAfterMs
      const bytes = isRecent ? index.flush(flushEntries) : index.flush(flushEntriesMin) || index.flushIfLagging()
      if (bytes > 0) flushedAtMs = this.#nowMs
      if (isRecent) this.#wake(instrument, flushedAtMs + flushAfterMs)
      return bytes
    }
    const { eventsKept, receiptsKeptMs } = this.#retention
    const gaps: Span[] = []
    const trim = (): number => trimEvents(this.#book, instrument, eventsKept, gaps)
    const joiner = new EventJoiner(this.#book, instrument)
    const steps = [
      flush,
      () => index.backfill(),
      () => index.merge(),
      () => checkpoint.step(),
      trim,
      () => joiner.step(),
    ]
    if (receiptsKeptMs !== undefined) {
      const pruner = new Pruner(this.#book, instrument, index, receiptsKeptMs)
      steps.push(() => {
        const bytes = instrument.isRetired ? 0 : pruner.step()
        if (pruner.waitMs > 0) this.#wake(instrument, this.#nowMs + pruner.waitMs)
        return bytes
      })
    }
    let eviction: Eviction | undefined
    steps.push(() => {
      if (!instrument.isRetired || instrument.open.size > 0 || !this.#mayEvict(instrument)) return 0
      eviction ??= new Eviction(this.#book, instrument, index)
      return eviction.step()
    })
    const jobs = steps.map((step) => ({ step, retryAtMs: 0 }))
    this.#jobs.set(instrument, jobs)
    return jobs
  }
}
