/**
 * The credentials of one HTTP request or one WebSocket connection, and the caller that they stand for.
 *
 * Invariant: a connection is never trusted for longer than a new request would be. Its password is checked again after each change
 * of the user, and its token also every `tokenCheckMs` and when it expires.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { Caller, type Sender, type SharedAccess } from './access.ts'
import { httpErrors } from './errors.ts'
import { isCrossOrigin, isLocalRequest } from './origins.ts'
import { type Tokens, tokenIn } from './tokens.ts'

export const tokenCheckMs: number = 5 * second

export interface LoginRules {
  readonly access: SharedAccess
  readonly clock: Clock
  readonly allowedOrigins: ReadonlySet<string>
  /** Whether users without a password are limited to this machine. */
  readonly isLocalOnly: boolean
  readonly tokens: Tokens | undefined
}

export class Login {
  readonly #rules: LoginRules
  readonly #sender: Sender
  #caller: Caller | undefined
  /** The hashes at the last check. A user gets a new array whenever it changes. */
  #passwordHashes: readonly string[] | undefined
  /** Only a token's check ages. */
  #validUntilMs: number | undefined
  #lookup: Promise<Caller> | undefined

  constructor(rules: LoginRules, sender: Sender) {
    this.#rules = rules
    this.#sender = sender
  }

  /** Fails with status 401 or 403, with `http.rate_limited`, or because the shard of a token is unavailable. */
  caller(): Caller | Promise<Caller> {
    const { access, clock, allowedOrigins } = this.#rules
    const known = this.#caller
    if (known !== undefined && known.user.hashes === this.#passwordHashes) {
      if (this.#validUntilMs === undefined || clock.monotonic() < this.#validUntilMs) return known
    }
    const { headers } = this.#sender
    const token = tokenIn(headers.authorization)
    if (isCrossOrigin(headers)) {
      if (!allowedOrigins.has(headers.origin ?? '')) throw httpErrors.cross_origin()
      if (token === undefined) throw httpErrors.token_required()
    }
    if (token === undefined) return this.#accept(new Caller(access, clock, this.#sender))
    this.#lookup ??= this.#lookUp(token).finally(() => {
      this.#lookup = undefined
    })
    return this.#lookup
  }

  async #lookUp(token: string): Promise<Caller> {
    const { access, clock, tokens } = this.#rules
    const startedMs = clock.monotonic()
    const grant = await tokens?.lookUp(token)
    if (grant === undefined) throw httpErrors.token_expired()
    const caller = this.#accept(new Caller(access, clock, this.#sender, grant))
    this.#validUntilMs = startedMs + Math.min(grant.leftMs, tokenCheckMs)
    return caller
  }

  #accept(caller: Caller): Caller {
    if (caller.user.isOpen && this.#rules.isLocalOnly && !isLocalRequest(this.#sender)) throw httpErrors.not_local()
    this.#caller = caller
    this.#passwordHashes = caller.user.hashes
    return caller
  }
}
