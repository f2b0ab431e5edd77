/**
 * W-TinyLFU (Einziger, Friedman and Manes 2017). New entries pass through a small LRU window, and are admitted to the main
 * cache only if the frequency sketch rates them above the entry that they would displace.
 *
 * The main cache has two segments: probation, and protected for entries that were used again after
 * leaving the window. An entry that leaves the window joins probation as a candidate. Eviction removes the candidate or the
 * oldest probation entry, whichever is used less often. Overflow from the protected segment returns to probation.
 *
 * The window is sized by hill climbing (Einziger, Eytan, Friedman and Manes 2018; climber.ts). Each call moves at most a few
 * entries.
 */

import type { RandomUint32 } from '@orbitkv/runtime'
import { WindowClimber } from './climber.ts'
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
