/**
 * Schedules a leader's background writes: checkpoints, index flushes and merges, trimming of the event history, and
 * pruning of receipts.
 *
 * Each event earns credit, measured in bytes of work. Before each batch of commands, the jobs run in short steps until
 * the credit is spent. Background work therefore keeps pace with any command rate, and no batch waits long. A job
 * that fails or waits for the disk goes on later, and delays neither commands nor other jobs.
 */

import { KiB, minute, OrbitError, second } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import { runInBackground, type Shard } from '@orbitkv/shard'
import type { Book } from './book.ts'
import { CheckpointWriter } from './checkpoint.ts'
import { asUnreadable, isUnreadable } from './errors.ts'
import { trimEvents } from './events.ts'
import { flushEntries, flushEntriesMin, IndexWriter } from './index/index-writer.ts'
import type { Instrument } from './instruments.ts'
import { Pruner } from './pruning.ts'

/**
 * This credit is enough for typical orders. With orders of the maximum size, trimming lags by a few percent until the
 * load drops.
 */
const creditBytesPerEvent = 768
/**
 * The minimum credit for each tick. If events have earned less since the previous tick, the tick adds the difference.
 */
const creditBytesPerTick = 1024 * KiB
const creditBytesMax = 8192 * KiB
/** After this long without a flush, an instrument's in-memory index entries are written even if they are few. */
const flushAfterMs = 10 * second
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
  readonly #jobs = new Map<Instrument, readonly Job[]>()
  /** The instruments that may have work to do, in round-robin order. */
  readonly #queue = new Set<Instrument>()
  #creditBytes = 0
  #earnedBytes = 0
  #reviewAtMs = 0
  #nowMs = 0

  constructor(shard: Shard, book: Book, retention: Retention) {
    this.#shard = shard
    this.#book = book
    this.#retention = retention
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
      for (const instrument of this.#book.instruments.stored()) this.#queue.add(instrument)
    }
    this.#creditBytes += Math.max(creditBytesPerTick - this.#earnedBytes, 0)
    this.#earnedBytes = 0
    this.work()
  }

  /** Runs job steps until the credit is spent or no work is left. Each step is a transaction. */
  work(): void {
    const book = this.#book
    this.#nowMs = this.#shard.clock.monotonic()
    for (const instrument of this.#queue) {
      if (this.#creditBytes <= 0) return
      this.#queue.delete(instrument)
      if (book.writesV1(instrument) || book.instruments.unloaded.has(instrument)) continue
      for (const job of this.#jobs.get(instrument) ?? this.#createJobs(instrument)) {
        if (this.#nowMs < job.retryAtMs) continue
        if (book.owner.mayMiss) runInBackground(this.#shard, job, () => this.#run(instrument, job))
        else this.#run(instrument, job)
      }
    }
    this.#creditBytes = Math.min(this.#creditBytes, 0)
  }

  #run(instrument: Instrument, job: Job): void {
    try {
      const bytes = job.step()
      this.#creditBytes -= bytes
      if (bytes > 0) this.#queue.add(instrument)
    } catch (error) {
      if (!(error instanceof OrbitError) || Loads.hasMissed) throw error
      job.retryAtMs = this.#nowMs + (isUnreadable(error) ? unreadableRetryMs : retryMs)
      this.#shard.reportError(isUnreadable(error) ? asUnreadable(instrument.name, error) : error)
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
      return bytes
    }
    const { eventsKept, receiptsKeptMs } = this.#retention
    const trim = (): number => trimEvents(this.#book, instrument, eventsKept)
    const steps = [flush, () => index.backfill(), () => index.merge(), () => checkpoint.step(), trim]
    if (receiptsKeptMs !== undefined) {
      const pruner = new Pruner(this.#book, instrument, index, receiptsKeptMs)
      steps.push(() => pruner.step())
    }
    const jobs = steps.map((step) => ({ step, retryAtMs: 0 }))
    this.#jobs.set(instrument, jobs)
    return jobs
  }
}
