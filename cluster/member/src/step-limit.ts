/**
 * Limits how many of a worker's shards open a store or look for a leader at once. Hundreds of such steps together would
 * hold up the event loop and the disk until heartbeats are missed, which would call for yet more elections.
 *
 * A refused shard asks again at its next tick, so it never acts on an old decision. Shards are admitted in the order in
 * which they were first refused, so those that cannot succeed do not keep the others waiting.
 */

import { electionTicks } from '@orbitkv/replication'

export const stepsMax = 16
/** A step that takes longer is waiting for a sick disk or peer, and no longer counts. */
const stepTicksMax = 2 * electionTicks

export class StepLimit {
  /** The tick at which each running step started, by shard. */
  readonly #running = new Map<number, number>()
  readonly #waiting = new Set<number>()
  /** The shards for which this tick has reserved a place. */
  readonly #invited = new Set<number>()
  #ticks = 0

  /** Whether a shard that has not waited would be admitted. */
  get hasRoom(): boolean {
    return this.#running.size + this.#invited.size + this.#waiting.size < stepsMax
  }

  /** Call it before the supervisors' ticks. */
  tick(): void {
    this.#ticks++
    this.#invited.clear()
    for (const [shard, startedAt] of this.#running)
      if (this.#ticks - startedAt > stepTicksMax) this.#running.delete(shard)
    for (const shard of this.#waiting) {
      if (this.#running.size + this.#invited.size >= stepsMax) break
      this.#waiting.delete(shard)
      this.#invited.add(shard)
    }
  }

  /** Whether the shard may take a costly step now. It then has a place until `release`. */
  admit(shard: number): boolean {
    const isAdmitted = this.#invited.delete(shard) || this.hasRoom
    if (isAdmitted) this.#running.set(shard, this.#ticks)
    else this.#waiting.add(shard)
    return isAdmitted
  }

  release(shard: number): void {
    this.#running.delete(shard)
  }
}
