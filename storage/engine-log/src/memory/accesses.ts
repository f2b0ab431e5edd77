/**
 * Tracks which segments are being read, and forwards range scans to read-ahead (read-ahead.ts). About one read in 512
 * is sampled, at random intervals so that no access pattern is missed. Other reads cost one decrement.
 *
 * A segment's heat is its sample count, which decays by half every `halfLifeSteps` calls of `cool`.
 */

import type { Log } from '@orbitkv/log'
import { ReadAhead } from './read-ahead.ts'

/** Minimum number of reads between samples. A random number below twice this value is added. */
const distanceMin = 256
const halfLifeSteps = 60
const decayFactor = 0.5 ** (1 / halfLifeSteps)
/** Heat below this value is treated as zero. */
const heatMin = 0.01

export class Accesses {
  readonly readAhead: ReadAhead
  readonly #heat = new Map<number, number>()
  /** Reads remaining until the next sample. */
  #left = 1
  #samples = 0
  /** State of the xorshift generator; never 0. */
  #random = 0x9e3779b9

  constructor(log: Pick<Log, 'segments'>) {
    this.readAhead = new ReadAhead(log)
  }

  /** Counts a read of a record in `segment`. */
  read(segment: number): void {
    if (--this.#left === 0) this.#left = this.sample(segment)
  }

  /** Samples a read and returns the number of reads until the next sample. */
  sample(segment: number): number {
    this.#samples++
    this.#heat.set(segment, (this.#heat.get(segment) ?? 0) + 1)
    let random = this.#random
    random ^= random << 13
    random ^= random >>> 17
    random ^= random << 5
    this.#random = random
    return distanceMin + ((random >>> 8) & (2 * distanceMin - 1))
  }

  /** Reads sampled since the store was opened. */
  get samples(): number {
    return this.#samples
  }

  heatOf(segment: number): number {
    return this.#heat.get(segment) ?? 0
  }

  /** Decays every segment's count of sampled reads by one step, so that recent reads weigh more. */
  cool(): void {
    for (const [segment, heat] of this.#heat) {
      if (heat < heatMin) this.#heat.delete(segment)
      else this.#heat.set(segment, heat * decayFactor)
    }
  }
}
