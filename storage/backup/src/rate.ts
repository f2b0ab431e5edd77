/** The configured rate of a copy, as a limit for its jobs of upkeep and as the measure of their backlog. */

import { Mutex, second, TokenBucket } from '@orbitkv/base'
import { type Clock, shareOfRate } from '@orbitkv/runtime'

/** Unused allowance accumulates for at most this long. */
const burstMs = 100

export class CopyRate {
  readonly limit: TokenBucket
  readonly #clock: Clock
  readonly #reads = new Mutex()
  #unreadBytes: number

  /** A rate of 0 means no limit. */
  constructor(clock: Clock, bytesPerSecond: number, totalBytes: number) {
    this.#clock = clock
    this.limit = new TokenBucket(bytesPerSecond, burstMs)
    this.#unreadBytes = totalBytes
  }

  /** A copy that lets its allowance lapse is behind its rate, and so does not rest. */
  readonly share = (): number => {
    const { perSecond } = this.limit
    const isLapsing = this.limit.waitMs(this.#clock.monotonic(), (perSecond * burstMs) / second) === 0
    return isLapsing && this.#unreadBytes > 0 ? 1 : shareOfRate(perSecond)
  }

  /** Pieces that rest are read one at a time. Otherwise they would all end together, and be written in one burst. */
  async read<Result>(bytes: number, read: () => Promise<Result>): Promise<Result> {
    const result = await (shareOfRate(this.limit.perSecond) < 1 ? this.#reads.run(read) : read())
    this.#unreadBytes -= bytes
    return result
  }
}
