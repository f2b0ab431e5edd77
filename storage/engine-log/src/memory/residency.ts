/**
 * Keeps the resident pages of mapped segments within `residentBytesMax`.
 *
 * At most once a second, a round measures how much of each mapping is resident. Over the budget, it evicts the
 * least-read segments, so that the kernel does not evict hot pages instead. Well under the budget, it reads ahead hot
 * segments that are not fully resident. Without a budget it does nothing and leaves paging to the kernel.
 *
 * Invariants: work runs in 1 MiB steps, and takes at most a tenth of
 * the loop's time, so a round over many segments can exceed a second. Eviction never changes what a reader sees: clean
 * pages are reloaded from the file, and pages modified by stray writes are kept.
 */

import { MiB } from '@orbitkv/base'
import type { Log, Segment } from '@orbitkv/log'
import { type Clock, type Mapping, type Timer, UpkeepJob } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'
import type { Accesses } from './accesses.ts'

export interface ResidencyOptions {
  readonly log: Pick<Log, 'inOrder' | 'segments'>
  readonly clock: Clock
  readonly config: Pick<LogConfig, 'residentBytesMax'>
  readonly accesses: Accesses
}

const everyMs = 1000
const stepBytes = 1 * MiB
/** Bytes whose residency is queried per step. */
const measureBytes = 16 * MiB
const timeShare = 1 / 10
/** Maximum read-ahead per round, which keeps rounds short and leaves disk bandwidth for other work. */
const aheadBytesMax = 64 * MiB
/** Read-ahead stops at this fraction of the budget, so that it does not immediately cause evictions. */
const aheadShare = 0.9
/** A segment counts as hot after this many sampled reads. A lower count could be due to chance. */
const hotMin = 8

interface Mapped {
  readonly segment: Segment
  readonly mapping: Mapping
  readonly heat: number
  resident: number
}

export class Residency {
  readonly #options: ResidencyOptions
  #timer: Timer | undefined
  #isStopped = false
  #running: Promise<void> | undefined
  readonly #upkeep: UpkeepJob
  #mappedBytes = 0
  #residentBytes = 0
  #hotSegments = 0
  #releasedBytes = 0
  #aheadBytes = 0
  #problem = ''

  constructor(options: ResidencyOptions) {
    this.#options = options
    this.#upkeep = new UpkeepJob(options.clock, { share: () => timeShare, keepsAlive: false })
  }

  start(): void {
    if (this.#options.config.residentBytesMax > 0 && !this.#isStopped) this.#schedule()
  }

  /** Resolves once any round in progress has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#upkeep.wake()
    await this.#running
  }

  /** Returns the latest measurements of resident memory, and how much has been evicted or read ahead. */
  stats(): Record<string, number | string> {
    const { config, accesses } = this.#options
    if (config.residentBytesMax === 0) return { residentBytesMax: 0, readsNoted: accesses.samples }
    return {
      residentBytesMax: config.residentBytesMax,
      mappedBytes: this.#mappedBytes,
      residentBytes: this.#residentBytes,
      readsNoted: accesses.samples,
      hotSegments: this.#hotSegments,
      releasedBytes: this.#releasedBytes,
      readAheadBytes: this.#aheadBytes,
      residencyProblem: this.#problem,
    }
  }

  #schedule(): void {
    this.#timer = this.#options.clock.after(everyMs, () => {
      this.#running = this.#runRound()
    })
  }

  async #runRound(): Promise<void> {
    try {
      await this.round()
      if (!this.#isStopped) this.#schedule()
    } catch (error) {
      // No further round is scheduled, so the budget is no longer enforced. Reads are unaffected.
      this.#problem = error instanceof Error ? error.message : String(error)
    }
    this.#running = undefined
  }

  /** Measures all mappings, then evicts or reads ahead as needed. */
  async round(): Promise<void> {
    const { residentBytesMax } = this.#options.config
    this.#upkeep.begin()
    const mapped = await this.#measure()
    this.#options.accesses.cool()
    const hottest = mapped.toSorted((a, b) => b.heat - a.heat)
    this.#hotSegments = hottest.filter(isHot).length
    if (this.#residentBytes > residentBytesMax) await this.#release(hottest.toReversed(), residentBytesMax)
    else await this.#readAhead(hottest.filter(isHot), residentBytesMax * aheadShare)
  }

  async #measure(): Promise<Mapped[]> {
    const { log, accesses } = this.#options
    const found: Mapped[] = []
    let mappedBytes = 0
    let residentBytes = 0
    for (const segment of [...log.inOrder()]) {
      const { mapping } = segment
      if (mapping === undefined) continue
      const resident = await this.#residentIn({ segment, mapping })
      if (resident === undefined) continue
      found.push({ segment, mapping, heat: accesses.heatOf(segment.number), resident })
      mappedBytes += mapping.bytes.length
      residentBytes += resident
    }
    this.#mappedBytes = mappedBytes
    this.#residentBytes = residentBytes
    return found
  }

  /** Resident bytes of a segment, or undefined if it was released meanwhile. */
  async #residentIn(target: Pick<Mapped, 'segment' | 'mapping'>): Promise<number | undefined> {
    let resident = 0
    const isComplete = await this.#inSteps(target, measureBytes, (start, length) => {
      resident += target.mapping.residentBytes(start, length)
    })
    return isComplete ? resident : undefined
  }

  /** Evicts segments, coldest first, until at most `until` bytes are resident. */
  async #release(coldest: readonly Mapped[], until: number): Promise<void> {
    for (const target of coldest) {
      if (this.#residentBytes <= until) return
      const { mapping, segment } = target
      const isEvicted = await this.#inSteps(target, stepBytes, (start, length) =>
        mapping.advise('page-out', start, length),
      )
      if (!isEvicted || !this.#isMapped(target)) continue
      // Drop the file from the page cache too. Otherwise pages that are cached but not mapped would stay in memory.
      await segment.file.dropCached(0, mapping.bytes.length)
      const left = await this.#residentIn(target)
      if (left === undefined) continue
      this.#releasedBytes += Math.max(0, target.resident - left)
      this.#residentBytes += left - target.resident
    }
  }

  /** Loads the most-read segments into memory, stopping before the resident bytes would exceed `until`. */
  async #readAhead(hottest: readonly Mapped[], until: number): Promise<void> {
    let left = Math.min(aheadBytesMax, until - this.#residentBytes)
    for (const target of hottest) {
      const missing = target.mapping.bytes.length - target.resident
      if (missing === 0) continue
      if (missing > left) return
      left -= missing
      const isComplete = await this.#inSteps(target, stepBytes, (start, length) =>
        target.mapping.advise('will-need', start, length),
      )
      if (!isComplete) continue
      this.#aheadBytes += missing
      this.#residentBytes += missing
    }
  }

  /** Calls `run` on each `bytes`-sized part of a segment. Returns false if the segment is released before the end. */
  async #inSteps(
    target: Pick<Mapped, 'segment' | 'mapping'>,
    bytes: number,
    run: (start: number, length: number) => void,
  ): Promise<boolean> {
    const { mapping } = target
    for (let start = 0; ; start += bytes) {
      if (!this.#isStopped) await this.#upkeep.rest()
      if (this.#isStopped || !this.#isMapped(target)) return false
      if (start >= mapping.bytes.length) return true
      run(start, Math.min(bytes, mapping.bytes.length - start))
    }
  }

  #isMapped({ segment, mapping }: Pick<Mapped, 'segment' | 'mapping'>): boolean {
    return this.#options.log.segments[segment.number] === segment && segment.mapping === mapping
  }
}

function isHot({ heat }: Mapped): boolean {
  return heat >= hotMin
}

/** Takes a sealed segment out of the page cache. The caller must keep the segment from being dropped meanwhile. */
export async function evictSegment(segment: Segment, clock: Clock): Promise<void> {
  // The kernel keeps a page while it is mapped.
  for (let start = 0; start < (segment.mapping?.bytes.length ?? 0); start += stepBytes) {
    segment.mapping?.advise('page-out', start, Math.min(stepBytes, segment.mapping.bytes.length - start))
    await clock.turn()
  }
  await segment.file.dropCached(0, segment.end)
}
