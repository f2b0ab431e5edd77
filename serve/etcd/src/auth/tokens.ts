/**
 * Login tokens. A token is `name.expiry.signature`. The signature uses the shard's secret and covers the user's password
 * hashes, so a token survives restarts and leader changes, but not a change of password or the end of its user.
 *
 * As in etcd, using a token extends its life. Clients keep sending the original token, so the extended expiry is stored
 * in a record on the shard. That record is written at most twice per token lifetime.
 */

import { createHash, createHmac } from 'node:crypto'
import { hour } from '@orbitkv/base'
import { Loads } from '@orbitkv/engine'
import type { Clock } from '@orbitkv/runtime'
import { readTokenExpiry, readTokens, tokenChange } from '../shard/records.ts'
import type { State } from '../shard/state.ts'
import { failures } from '../wire/failures.ts'
import type { Accounts } from './accounts.ts'
import { isEqual } from './passwords.ts'
import { Refusal } from './rights.ts'

const lifetimeMs = hour
const sweepMs = hour / 6

export class Tokens {
  readonly #state: State
  readonly #accounts: Accounts
  readonly #clock: Clock
  #sweptMs: number

  constructor(state: State, accounts: Accounts, clock: Clock) {
    this.#state = state
    this.#accounts = accounts
    this.#clock = clock
    this.#sweptMs = clock.monotonic()
  }

  issue(name: string): string {
    return this.#sign(name, this.#clock.now() + lifetimeMs)
  }

  /** Verifies a token and returns its user's name. The token must not have expired by `startedAt`. */
  verify(token: string, startedAt: number): string {
    const [encodedName = '', expiry] = token.split('.', 2)
    const name = Buffer.from(encodedName, 'base64url').toString()
    if (!isEqual(token, this.#sign(name, Number(expiry)))) {
      const reason = "the token is not from this server, or its user's password or existence has changed"
      throw new Refusal(failures.invalidToken(), this.#accounts.hasUser(name) ? name : '', reason)
    }
    if (this.#extend(token, Number(expiry)) > startedAt) return name
    throw new Refusal(failures.invalidToken(), name, 'the token has expired')
  }

  /** Periodically deletes the records of expired tokens. */
  sweep(): void {
    if (this.#clock.monotonic() - this.#sweptMs < sweepMs) return
    const { owner } = this.#state
    const expired = [...readTokens(owner)].filter(({ expiresAt }) => expiresAt <= this.#clock.now())
    Loads.stage(() => {
      this.#sweptMs = this.#clock.monotonic()
    })
    if (expired.length === 0) return
    this.#state.writeIfPossible(() => owner.writeHousekeeping(expired.map(({ digest }) => tokenChange(digest))))
  }

  /** Extends a token, and returns the expiry that it had before this use. */
  #extend(token: string, signedExpiry: number): number {
    const now = this.#clock.now()
    if (signedExpiry - now > lifetimeMs / 2) return signedExpiry
    const { owner, at } = this.#state
    const digest = createHash('sha256').update(token).digest()
    const expiresAt = Math.max(signedExpiry, readTokenExpiry(owner, digest, at))
    if (expiresAt > now && expiresAt - now <= lifetimeMs / 2) {
      this.#state.writeIfPossible(() => owner.writeHousekeeping([tokenChange(digest, now + lifetimeMs)]))
    }
    return expiresAt
  }

  #sign(name: string, expiresAt: number): string {
    const claims = `${Buffer.from(name).toString('base64url')}.${expiresAt}`
    const user = this.#accounts.serverUser(name)
    const hashes = this.#accounts.passwordOf(name) ?? (user?.since ? `${user.hashes}.${user.since}` : user?.hashes)
    const hmac = createHmac('sha256', this.#state.metadata.tokenSecret)
    return `${claims}.${hmac.update(`${claims}.${hashes}`).digest('base64url')}`
  }
}
