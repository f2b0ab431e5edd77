/** A token bucket for each user and instrument. It lives in the leader's memory and starts full after a restart. */

import { second } from '@orbitkv/base'

export class RateLimiter {
  #recent = new Map<string, { tokens: number; atMs: number }>()
  #older = new Map<string, { tokens: number; atMs: number }>()
  #rotatedAtMs = 0

  /** Takes a token if there is one. */
  admit(key: string, perSecond: number, nowMs: number): boolean {
    // A bucket that was idle for a second is full, so it can be forgotten.
    if (nowMs - this.#rotatedAtMs >= second) {
      this.#older = this.#recent
      this.#recent = new Map()
      this.#rotatedAtMs = nowMs
    }
    const bucket = this.#recent.get(key) ?? this.#older.get(key) ?? { tokens: perSecond, atMs: nowMs }
    this.#recent.set(key, bucket)
    bucket.tokens = Math.min(perSecond, bucket.tokens + ((nowMs - bucket.atMs) * perSecond) / second)
    bucket.atMs = nowMs
    if (bucket.tokens < 1) return false
    bucket.tokens--
    return true
  }
}
