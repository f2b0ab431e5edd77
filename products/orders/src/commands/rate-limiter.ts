/**
 * A token bucket for each user and instrument. It lives in the leader's memory and starts full after a restart or a
 * change of the rate.
 */

import { second, TokenBucket } from '@orbitkv/base'

interface Limit {
  readonly perSecond: number
  readonly bucket: TokenBucket
}

export class RateLimiter {
  #recent = new Map<number, Limit>()
  #older = new Map<number, Limit>()
  #rotatedAtMs = 0
  readonly #taken: TokenBucket[] = []

  begin(): void {
    this.#taken.length = 0
  }

  /** Returns the tokens that were taken since `begin`. */
  undo(nowMs: number): void {
    for (const bucket of this.#taken) bucket.take(nowMs, -1)
  }

  /** Takes a token if there is one. `key` is the hash of the user in the instrument. */
  admit(key: number, perSecond: number, nowMs: number): boolean {
    // A bucket that was idle for a second is full, so it can be forgotten.
    if (nowMs - this.#rotatedAtMs >= second) {
      this.#older = this.#recent
      this.#recent = new Map()
      this.#rotatedAtMs = nowMs
    }
    const known = this.#recent.get(key) ?? this.#older.get(key)
    const limit = known?.perSecond === perSecond ? known : { perSecond, bucket: new TokenBucket(perSecond) }
    this.#recent.set(key, limit)
    const { bucket } = limit
    if (bucket.waitMs(nowMs, 1) > 0) return false
    bucket.take(nowMs, 1)
    this.#taken.push(bucket)
    return true
  }
}
