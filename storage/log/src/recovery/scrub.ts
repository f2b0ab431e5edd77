/**
 * The background scrub: slowly rereads an open store's segments, so that corruption is found while another copy still exists
 * rather than when the record is needed.
 *
 * A segment that has not been verified for `scrubEveryMs` is read from its file at `scrubBytesPerSecond`
 * (check-segment.ts). A segment counts as verified when first seen, since opening reads every byte, unless a checkpoint
 * covers it and records an earlier time. A segment is read only once it is immutable: no longer appended to, and with
 * all its batches committed.
 *
 * The scrub yields to all other maintenance and later restarts the interrupted segment. Faults are kept until the segment
 * verifies cleanly or is removed, and they do not block writes.
 */

import { TokenBucket } from '@orbitkv/base'
import type { Fault } from '@orbitkv/engine'
import { type Clock, memoryBytesPerStore, shareOfRate, type Timer, UpkeepJob } from '@orbitkv/runtime'
import type { LogSettings } from '../config.ts'
import type { Log } from '../log.ts'
import type { Segment } from '../segments/segment.ts'
import { checkSegment } from './check-segment.ts'

export interface ScrubOptions {
  readonly log: Log
  readonly clock: Clock
  readonly config: LogSettings
  readonly publishedPosition: () => number
  /** Runs a task while no compaction is running. */
  readonly exclusive: (run: () => Promise<void>) => Promise<void>
}

/** Thrown to abort a check when another task needs to run. Caught by `#pass`. */
class Yielded extends Error {}

/** Delay after yielding, and the minimum interval between passes. */
const pauseMs = 60_000

/** The job of a scrub, which keeps to the configured rate. */
export function scrubJob({ clock, config }: Pick<ScrubOptions, 'clock' | 'config'>): UpkeepJob {
  const limit = new TokenBucket(config.scrubBytesPerSecond, 0)
  return new UpkeepJob(clock, { limit, share: () => shareOfRate(limit.perSecond), keepsAlive: false })
}

export class Scrub {
  readonly #options: ScrubOptions
  #faults: readonly Fault[] = []
  #scrubbedBytes = 0
  #timer: Timer | undefined
  #isStopped = false
  #shouldYield = false
  readonly #upkeep: UpkeepJob

  constructor(options: ScrubOptions) {
    this.#options = options
    this.#upkeep = scrubJob(options)
  }

  /** Starts scrubbing, unless it is disabled. */
  start(): void {
    if (this.#options.config.scrubBytesPerSecond === 0 || this.#isStopped) return
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    this.requestYield()
  }

  /** Aborts the running check soon. It is retried later. */
  requestYield(): void {
    this.#shouldYield = true
    this.#upkeep.wake()
  }

  get faults(): readonly Fault[] {
    return this.#faults
  }

  stats(): Record<'scrubbedBytes' | 'scrubFaults' | 'scrubOldestAt', number> {
    const oldest = Math.min(...this.#eligibleSegments().map(({ checkedAt }) => checkedAt))
    return {
      scrubbedBytes: this.#scrubbedBytes,
      scrubFaults: this.#faults.length,
      scrubOldestAt: Number.isFinite(oldest) ? oldest : 0,
    }
  }

  #schedule(): void {
    const { clock, config } = this.#options
    const oldest = Math.min(clock.now(), ...this.#eligibleSegments().map(({ checkedAt }) => checkedAt))
    const dueMs = oldest + config.scrubEveryMs - clock.now()
    this.#timer = clock.after(Math.max(pauseMs, dueMs), () => void this.#pass())
  }

  /** Returns the segments eligible for scrubbing, and timestamps new ones. */
  #eligibleSegments(): Segment[] {
    const { log, clock, publishedPosition } = this.#options
    const position = publishedPosition()
    const found: Segment[] = []
    const newest = log.newestLog
    for (const segment of log.inOrder()) {
      if (segment === newest || (segment.kind === 'log' && segment.lastBatch.position > position)) continue
      // A majority may commit batches that this replica has not written.
      if (segment.writtenEnd < segment.end) continue
      if (segment.checkedAt === 0) segment.checkedAt = clock.now()
      found.push(segment)
    }
    const paths = new Set(Array.from(log.inOrder(), ({ file }) => file.path))
    if (this.#faults.some(({ file }) => !paths.has(file))) {
      this.#faults = this.#faults.filter(({ file }) => paths.has(file))
    }
    return found
  }

  /** Checks the segments that are due, most overdue first. */
  async #pass(): Promise<void> {
    const { clock, config, exclusive } = this.#options
    try {
      for (;;) {
        const dueBefore = clock.now() - config.scrubEveryMs
        const [due] = this.#eligibleSegments().toSorted((a, b) => a.checkedAt - b.checkedAt)
        if (due === undefined || due.checkedAt > dueBefore || this.#isStopped) break
        await exclusive(() => this.#check(due))
      }
    } catch (error) {
      if (!(error instanceof Yielded)) throw error
    }
    if (!this.#isStopped) this.#schedule()
  }

  async #check(segment: Segment): Promise<void> {
    const { log, clock } = this.#options
    this.#shouldYield = this.#isStopped
    if (log.segments[segment.number] !== segment) return
    const file = segment.file.path
    const faults: Fault[] = []
    const fault = (offset: number, problem: string): void => {
      segment.markDamaged(offset, problem)
      faults.push({ file, offset, problem })
    }
    let bytesRead = 0
    this.#upkeep.begin()
    try {
      const step = async (bytes: number): Promise<void> => {
        bytesRead += bytes
        await this.#wait(bytes)
      }
      await checkSegment(segment, segment.end, {
        windows: log.windows,
        fault,
        step,
        dropsCached: log.storedBytes > memoryBytesPerStore(),
      })
    } catch (error) {
      if (error instanceof Yielded) throw error
      fault(bytesRead, error instanceof Error ? error.message : String(error))
    }
    this.#scrubbedBytes += bytesRead
    segment.checkedAt = clock.now()
    this.#faults = [...this.#faults.filter((known) => known.file !== file), ...faults]
  }

  async #wait(bytes: number): Promise<void> {
    if (!this.#shouldYield) await this.#upkeep.rest(bytes)
    if (this.#shouldYield) throw new Yielded()
  }
}
