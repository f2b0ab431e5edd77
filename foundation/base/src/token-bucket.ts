/** A token bucket rate limiter. It starts full and may go negative, so a cost can be charged after the work is done. */

import { second } from './units.ts'

/** Absorbs floating-point error, which would otherwise add a millisecond to a wait. */
const epsilon = 1e-6

export class TokenBucket {
  readonly perSecond: number
  readonly #capacity: number
  #tokens: number
  #filledAtMs = Number.NEGATIVE_INFINITY

  /** A rate of 0 means no limit. The bucket's capacity is the number of tokens that accrue in `burstMs`. */
  constructor(perSecond: number, burstMs: number = second) {
    this.perSecond = perSecond
    this.#tokens = this.#capacity = (perSecond * burstMs) / second
  }

  /** Returns the whole milliseconds until the bucket holds `tokens`: by default, until it is no longer negative. */
  waitMs(nowMs: number, tokens = 0): number {
    if (this.perSecond === 0) return 0
    this.#fill(nowMs)
    return Math.max(0, Math.ceil(((tokens - this.#tokens) * second) / this.perSecond - epsilon))
  }

  take(nowMs: number, tokens: number): void {
    if (this.perSecond === 0) return
    this.#fill(nowMs)
    this.#tokens -= tokens
  }

  #fill(nowMs: number): void {
    if (nowMs <= this.#filledAtMs) return
    this.#tokens = Math.min(this.#capacity, this.#tokens + ((nowMs - this.#filledAtMs) * this.perSecond) / second)
    this.#filledAtMs = nowMs
  }
}
