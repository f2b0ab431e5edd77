/** Builds the client's `Authorization` header from a password, a token, or a function that obtains tokens. */

import { messageOf } from '@orbitkv/base'
import { awaited, portableClock as clock } from '@orbitkv/runtime/portable'
import { toBase64, toBytes } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { ConnectOptions } from './types.ts'

export class Credentials {
  readonly #obtain: (() => string | PromiseLike<string>) | undefined
  readonly #timeoutMs: number
  readonly #isPatient: boolean
  #current: string | undefined
  #obtaining: Promise<string> | undefined
  /** Whether a node has accepted the current token. */
  #hasWorked = false

  constructor(url: URL, options: ConnectOptions, timeoutMs: number) {
    this.#timeoutMs = timeoutMs
    this.#isPatient = options.reconnect === 'always'
    const { username = unescaped(url.username), password = unescaped(url.password), token } = options
    const hasPassword = username !== '' || password !== ''
    if (hasPassword && token !== undefined)
      throw clientErrors.bad_argument({ name: 'token', expected: 'given without a password' })
    if (hasPassword) this.#current = `Basic ${toBase64(toBytes(`${username}:${password}`, 'password'))}`
    else if (typeof token === 'function') this.#obtain = token
    else if (token !== undefined) this.#current = bearer(token)
  }

  authorization(): string | undefined | Promise<string> {
    const obtain = this.#obtain
    if (this.#current !== undefined || obtain === undefined) return this.#current
    this.#obtaining ??= this.ask('the token function', async () => bearer(await obtain()))
      .then((authorization) => {
        this.#current = authorization
        this.#hasWorked = false
        return this.#current
      })
      .finally(() => {
        this.#obtaining = undefined
      })
    return this.#obtaining
  }

  noteAccepted(authorization: string | undefined): void {
    if (authorization === this.#current) this.#hasWorked = true
  }

  /**
   * Discards an expired token, and returns whether to retry with a new one. Returns false if there is no token
   * function, or if the token never worked, since a new one is then unlikely to help. A patient client tries anyway,
   * since its token may have expired during an outage.
   */
  noteExpired(authorization: string | undefined): boolean {
    if (this.#obtain === undefined) return false
    if (authorization !== this.#current) return true
    this.#current = undefined
    return this.#hasWorked || this.#isPatient
  }

  /**
   * Calls an application's function that supplies credentials. It has a timeout, so that a call that hangs does not
   * block all later attempts. For a patient client, a failure becomes one that is retried.
   */
  ask<Value>(what: string, obtain: () => Value | PromiseLike<Value>): Promise<Value> {
    return new Promise<Value>((resolve, reject) => {
      const timeoutMs = this.#timeoutMs
      const reason = `${what} has not answered`
      const timer = clock.after(timeoutMs, () => reject(clientErrors.timeout({ timeoutMs, reason })), awaited)
      void Promise.resolve()
        .then(obtain)
        .then(resolve, reject)
        .then(() => timer.cancel())
    }).catch((cause: unknown) => {
      throw this.#isPatient ? clientErrors.unreachable({ url: what, reason: messageOf(cause) }, cause) : cause
    })
  }
}

/** Checks the token's form. The server would treat other text, such as an error page, as the default user's password. */
function bearer(token: unknown): string {
  if (typeof token === 'string' && /^orbit-token-[!-~]+$/.test(token)) return `Bearer ${token}`
  throw clientErrors.bad_argument({ name: 'token', expected: 'what tokens.issue returned' })
}

/** Decodes percent escapes. A `%` that does not start a valid escape is kept as it is. */
function unescaped(text: string): string {
  return text.replace(/(%[\da-f]{2})+/gi, (run) => {
    try {
      return decodeURIComponent(run)
    } catch {
      return run
    }
  })
}
