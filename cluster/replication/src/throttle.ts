/** Limits the rate at which a node sends data to new replicas. Shared by all its shards. */

import { TokenBucket } from '@orbitkv/base'
import { type Clock, UpkeepJob } from '@orbitkv/runtime'

const burstMs = 200

export class Throttle {
  readonly #clock: Clock
  readonly #bucket: TokenBucket

  constructor(clock: Clock, bytesPerSecond: number) {
    this.#clock = clock
    this.#bucket = new TokenBucket(bytesPerSecond, burstMs)
  }

  /** A job that copies a snapshot within the limit. */
  newJob(share: number): UpkeepJob {
    const limit = { waitMs: () => this.delayMs, take: (_nowMs: number, bytes: number) => this.charge(bytes) }
    return new UpkeepJob(this.#clock, { limit, share: () => share })
  }

  /** How long to wait before sending more. */
  get delayMs(): number {
    return this.#bucket.waitMs(this.#clock.monotonic())
  }

  charge(bytes: number): void {
    this.#bucket.take(this.#clock.monotonic(), bytes)
  }
}
