/**
 * W-TinyLFU (Einziger, Friedman and Manes 2017). New entries pass through a small LRU window, and are admitted to the main
 * cache only if the frequency sketch rates them above the entry that they would displace.
 *
 * The main cache has two segments: probation, and protected for entries that were used again after
 * leaving the window. An entry that leaves the window joins probation as a candidate. Eviction removes the candidate or the
 * oldest probation entry, whichever is used less often. Overflow from the protected segment returns to probation.
 *
 * The window is sized by hill climbing (Einziger, Eytan, Friedman and Manes 2018). Each call moves at most a few
 * entries.
 */

import type { RandomUint32 } from '@orbitkv/runtime'
import { type Entries, type EntryNumber, markAt, newerAt, none } from './entries.ts'
import { EntryList } from './entry-list.ts'
import { FrequencySketch } from './frequency-sketch.ts'
import type { Policy } from './policy.ts'

const inWindow = 1
const inProbation = 2
const inProtected = 3
/** The protected segment's share of the main cache. */
const protectedShare = 0.8
/** The maximum number of entries that one call moves. A large resize is spread over many calls. */
const movesMax = 16
/**
 * A candidate with more uses than this that loses the comparison is still admitted once in 128 times. Otherwise an attacker
 * could freeze the cache's contents by making keys collide in the sketch.
 */
const randomAdmissionUsesMin = 5
const randomAdmissionOneIn = 128

export interface TinyLfuOptions {
  readonly entries: Entries
  /** The cache's size limit, which may change. */
  readonly bytesMax: () => number
  readonly randomUint32: RandomUint32
}

export class WindowTinyLfu implements Policy {
  readonly #entries: Entries
  readonly #randomUint32: RandomUint32
  readonly #bytesMax: () => number
  readonly #sketch = new FrequencySketch()
  readonly #climber = new WindowClimber()
  readonly #window: EntryList
  readonly #probation: EntryList
  readonly #protected: EntryList
  /** The oldest entry that recently left the window and has not been compared yet. Newer probation entries are candidates too. */
  #candidate: EntryNumber = none

  constructor({ entries, bytesMax, randomUint32 }: TinyLfuOptions) {
    this.#entries = entries
    this.#randomUint32 = randomUint32
    this.#bytesMax = bytesMax
    this.#window = new EntryList(entries)
    this.#probation = new EntryList(entries)
    this.#protected = new EntryList(entries)
  }

  add(entry: EntryNumber): void {
    this.#count(entry, false)
    this.#put(entry, inWindow)
    this.#shrinkWindow()
  }

  used(entry: EntryNumber): void {
    this.#count(entry, true)
    const mark = this.#entries.word(entry, markAt)
    if (mark !== inProbation) this.#listOf(mark).makeNewest(entry)
    else {
      this.#unlink(entry)
      this.#put(entry, inProtected)
      this.#shrinkProtected()
    }
  }

  rewritten(entry: EntryNumber, bytes: number): void {
    this.#listOf(this.#entries.word(entry, markAt)).setBytes(entry, bytes)
    this.used(entry)
    this.#shrinkWindow()
  }

  remove(entry: EntryNumber): void {
    this.#unlink(entry)
    this.#entries.setWord(entry, markAt, 0)
  }

  victim(): EntryNumber {
    const { oldest } = this.#probation
    const candidate = this.#candidate
    if (candidate !== none && candidate !== oldest) {
      if (!this.#admits(candidate, oldest)) return candidate
      this.#candidate = this.#entries.word(candidate, newerAt)
    }
    if (oldest !== none) return oldest
    return this.#protected.oldest === none ? this.#window.oldest : this.#protected.oldest
  }

  #count(entry: EntryNumber, isHit: boolean): void {
    const { count } = this.#entries
    this.#sketch.use(this.#entries.hash(entry), count)
    this.#climber.use(isHit, count)
  }

  /** Moves the window's oldest entries to probation while it exceeds its share, leaving at least one. */
  #shrinkWindow(): void {
    this.#candidate = none
    const bytesMax = this.#bytesMax() * this.#climber.share
    for (let moves = 0; moves < movesMax; moves++) {
      if (this.#window.bytes <= bytesMax || this.#window.count <= 1) return
      const { oldest } = this.#window
      this.#window.remove(oldest)
      this.#put(oldest, inProbation)
      if (this.#candidate === none) this.#candidate = oldest
    }
  }

  /** Moves the oldest protected entries back to probation while that segment exceeds its share. */
  #shrinkProtected(): void {
    const bytesMax = this.#bytesMax() * (1 - this.#climber.share) * protectedShare
    for (let moves = 0; moves < movesMax; moves++) {
      if (this.#protected.bytes <= bytesMax || this.#protected.count <= 1) return
      const { oldest } = this.#protected
      this.#protected.remove(oldest)
      this.#put(oldest, inProbation)
    }
  }

  #admits(candidate: EntryNumber, other: EntryNumber): boolean {
    const uses = this.#sketch.estimate(this.#entries.hash(candidate))
    if (uses > this.#sketch.estimate(this.#entries.hash(other))) return true
    return uses > randomAdmissionUsesMin && this.#randomUint32() % randomAdmissionOneIn === 0
  }

  #put(entry: EntryNumber, mark: number): void {
    this.#entries.setWord(entry, markAt, mark)
    this.#listOf(mark).addNewest(entry)
  }

  #unlink(entry: EntryNumber): void {
    if (entry === this.#candidate) this.#candidate = this.#entries.word(entry, newerAt)
    this.#listOf(this.#entries.word(entry, markAt)).remove(entry)
  }

  #listOf(mark: number): EntryList {
    return mark === inWindow ? this.#window : mark === inProbation ? this.#probation : this.#protected
  }
}

const initialShare = 0.01
const shareMax = 0.8
const initialStep = 0.0625
const stepDecay = 0.98
/** A change in the hit rate of at least this much resets the step size. */
const restartChange = 0.05
/** The length of a sampling period, in accesses per cache entry, and its minimum. */
const usesPerEntry = 10
const usesMin = 1000

/**
 * Sizes the W-TinyLFU window by hill climbing. Each period, the size moves one step: in the same direction if the hit rate
 * improved, and in the opposite one otherwise. Steps decay until a large change in the hit rate indicates a new workload.
 */
class WindowClimber {
  /** The window's fraction of the cache's size limit. */
  share = initialShare
  #step = initialStep
  #uses = 0
  #hits = 0
  #hitRateBefore = 0

  /** Records an access: a hit, or the insertion of a missing key. */
  use(isHit: boolean, entries: number): void {
    if (isHit) this.#hits++
    if (++this.#uses < Math.max(usesPerEntry * entries, usesMin)) return
    const hitRate = this.#hits / this.#uses
    const change = hitRate - this.#hitRateBefore
    this.#hitRateBefore = hitRate
    this.#uses = 0
    this.#hits = 0
    const direction = change >= 0 ? Math.sign(this.#step) : -Math.sign(this.#step)
    const size = Math.abs(change) >= restartChange ? initialStep : Math.abs(this.#step) * stepDecay
    this.#step = direction * size
    this.share = Math.min(Math.max(this.share + this.#step, initialShare), shareMax)
  }
}
