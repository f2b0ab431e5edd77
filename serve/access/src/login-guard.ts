/**
 * Throttles password guessing. After several failed logins, an address must wait before its next attempt. After more
 * failures, so must the user name, from any address. The wait doubles with each failure, up to the lockout time.
 * Attempts made during the wait are refused without checking the password.
 *
 * 1. Repeating the same wrong password counts as one failure. A client that retries a stale password learns nothing,
 *    and must not lock out other clients at its address.
 * 2. A user's failures are counted separately at each address where that user has logged in before, so that attackers
 *    elsewhere cannot lock the user out there.
 * 3. A correct password resets only the count for that user at that address. Otherwise, an attacker with one valid
 *    account could keep resetting the count while guessing other users' passwords.
 * 4. Memory is bounded for any number of addresses and names.
 */

import { createHash } from 'node:crypto'
import { networkOf } from './address.ts'
import type { AccessLimits } from './config.ts'
import { LruMap } from './lru-map.ts'

/** The maximum number of addresses or names remembered. The least recently used are dropped. */
const entriesMax = 10_000
/** A user is locked out after this many times as many failures as an address. */
const userFactor = 10

interface Failures {
  count: number
  /** Attempts are refused until this time. */
  untilMs: number
  lastMs: number
}

export class LoginGuard {
  readonly #limits: AccessLimits
  readonly #byAddress = new LruMap<Failures>(entriesMax)
  readonly #byUser = new LruMap<Failures>(entriesMax)
  /** Failures of each pair of user and address that has logged in successfully before (rule 2). */
  readonly #known = new LruMap<Failures>(entriesMax)
  /** Digests of the (user, address, wrong password) combinations that have already been counted (rule 1). */
  readonly #wrong = new LruMap<true>(entriesMax)

  constructor(limits: AccessLimits) {
    this.#limits = limits
  }

  /** Returns how long the client must wait before a login attempt, or 0 if it may try now. */
  waitMs(address: string, user: string, nowMs: number): number {
    if (this.#limits.loginFailuresMax === 0) return 0
    const network = networkOf(address)
    const pair = pairOf(user, network)
    if (this.#known.get(pair) !== undefined) return this.#remainingMs(this.#known, pair, nowMs)
    const ofAddressMs = this.#remainingMs(this.#byAddress, network, nowMs)
    return Math.max(ofAddressMs, this.#remainingMs(this.#byUser, user, nowMs))
  }

  /**
   * Records a failed login, and returns whether it locked out the address. If `password` is omitted, repeats cannot be
   * detected, so every failure counts.
   */
  failed(address: string, user: string, nowMs: number, password?: Uint8Array): boolean {
    const { loginFailuresMax } = this.#limits
    if (loginFailuresMax === 0) return false
    const network = networkOf(address)
    const pair = pairOf(user, network)
    if (password !== undefined && this.#isRepeated(pair, password)) return false
    if (this.#known.get(pair) !== undefined) return this.#count(this.#known, pair, loginFailuresMax, nowMs)
    this.#count(this.#byUser, user, loginFailuresMax * userFactor, nowMs)
    return this.#count(this.#byAddress, network, loginFailuresMax, nowMs)
  }

  succeeded(address: string, user: string): void {
    this.#known.set(pairOf(user, networkOf(address)), { count: 0, untilMs: 0, lastMs: 0 })
  }

  #isRepeated(pair: string, password: Uint8Array): boolean {
    const digest = createHash('sha256').update(`${pair.length} ${pair}`).update(password).digest('base64')
    if (this.#wrong.get(digest) === true) return true
    this.#wrong.set(digest, true)
    return false
  }

  #remainingMs(entries: LruMap<Failures>, key: string, nowMs: number): number {
    const failures = entries.get(key)
    if (failures === undefined) return 0
    const isPast = nowMs - failures.lastMs > this.#limits.loginLockoutMs && nowMs >= failures.untilMs
    if (isPast) failures.count = 0
    return Math.max(0, failures.untilMs - nowMs)
  }

  #count(entries: LruMap<Failures>, key: string, failuresMax: number, nowMs: number): boolean {
    const failures = entries.get(key) ?? { count: 0, untilMs: 0, lastMs: nowMs }
    failures.count++
    failures.lastMs = nowMs
    const over = failures.count - failuresMax
    if (over >= 0) {
      const { loginDelayMs, loginLockoutMs } = this.#limits
      // Cap the exponent: 2^30 times the delay exceeds any lockout.
      failures.untilMs = nowMs + Math.min(loginLockoutMs, loginDelayMs * 2 ** Math.min(over, 30))
    }
    entries.set(key, failures)
    return over >= 0
  }
}

/** Builds the map key for a user at a network. The key is unambiguous, because user names contain no whitespace. */
function pairOf(user: string, network: string): string {
  return `${user} ${network}`
}
