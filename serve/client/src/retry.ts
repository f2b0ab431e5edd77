/**
 * Retries a call until it succeeds or its deadline passes.
 *
 * Invariants: if the server may have executed an attempt, the call is retried only if it is safe to repeat. From then
 * on, the call never fails with an error that says that the request was not executed.
 */

import { assert, backoffMs as ceilingMs, hasCode } from '@orbitkv/base'
import { portableClock as clock, realRandomUint32, type Timer } from '@orbitkv/runtime/portable'
import type { Delivery } from './delivery.ts'
import { clientErrors, ServerError } from './errors.ts'
import { backoffMsMax, backoffMsMin, patientBackoffMsMax } from './limits.ts'
import type { Timers } from './platform.ts'

export interface RetryOptions {
  /** May be Infinity. The delays then grow longer, since an outage may leave thousands of clients trying. */
  readonly timeoutMs: number
  readonly isRepeatable: boolean
  readonly signal?: AbortSignal | undefined
  /** Of a write that a shard can recognize. It carries the doubt from one call of `retry` to the next. */
  readonly delivery?: Delivery | undefined
  readonly onRetry?: (error: unknown) => void
  readonly timers?: Timers | undefined
}

/** The state that all attempts of one call share. */
export interface Attempt {
  /** The call's deadline, on the monotonic clock. */
  readonly deadlineMs: number
  /** Whether the server may have executed an earlier attempt. */
  isInDoubt: boolean
  /** The call has ended, so nothing more may be sent for it. */
  isOver: boolean
  /** Set by the attempt in flight; called if the call times out or is aborted. */
  onOver?: ((reason: unknown) => void) | undefined
}

export function isTransient(error: unknown): boolean {
  return wasNotRun(error) || mayHaveRun(error)
}

/**
 * Whether the error shows that the request was not executed and can be retried. An expired token qualifies only if the
 * client can obtain another, which the transport marks with `retry: 'now'`.
 */
export function wasNotRun(error: unknown): boolean {
  return error instanceof ServerError
    ? error.status === 429 || error.status === 503 || (error.status === 401 && error.retry === 'now')
    : hasCode(error, 'client.unreachable')
}

export function mayHaveRun(error: unknown): boolean {
  return error instanceof ServerError
    ? error.status === 504 || error.status === 408
    : hasCode(error, 'client.connection_lost')
}

/** Whether the fault lies with a server or proxy. It is no reason to repeat a call, but may be gone later. */
export function mayPass(error: unknown): boolean {
  return error instanceof ServerError ? error.status >= 500 : hasCode(error, 'client.bad_reply')
}

/** The delay before the next retry: exponential backoff with full jitter. */
export function backoffMs(failures: number, msMax = backoffMsMax): number {
  return ceilingMs(failures, backoffMsMin, msMax) * (realRandomUint32() / 2 ** 32)
}

/** One call, from its first attempt to its end. Whoever makes an attempt then calls `end`, `retry` or `send`. */
export class Attempts implements Attempt {
  declare readonly deadlineMs: number
  declare isInDoubt: boolean
  isOver = false
  onOver: Attempt['onOver']
  readonly #timer: Timer | undefined
  readonly #options: RetryOptions
  readonly #attempt: (attempts: Attempts) => void
  readonly #reject: (error: unknown) => void
  #failures = 0
  #lastError: Error | undefined

  constructor(options: RetryOptions, attempt: (attempts: Attempts) => void, reject: (error: unknown) => void) {
    const { timeoutMs, delivery, timers = clock } = options
    this.deadlineMs = clock.monotonic() + timeoutMs
    this.isInDoubt = delivery?.doubt !== undefined
    this.#options = options
    this.#attempt = attempt
    this.#reject = reject
    if (timeoutMs < Infinity) this.#timer = timers.after(timeoutMs, () => this.fail(this.#timeout()))
  }

  /** Makes the next attempt. */
  send(): void {
    try {
      assert(this.#options.isRepeatable || !this.isInDoubt, 'only a repeatable call is sent in doubt')
      if (!this.isOver) this.#attempt(this)
    } catch (error) {
      this.retry(error)
    }
  }

  end(): void {
    this.isOver = true
    this.#timer?.cancel()
  }

  fail(error: unknown): void {
    if (this.isOver) return
    this.end()
    this.onOver?.(error)
    this.#reject(error)
  }

  /** Makes another attempt after a pause, if the error and the deadline allow it. Otherwise the call fails. */
  retry(error: unknown): void {
    if (this.isOver) return
    const { timeoutMs, isRepeatable, delivery, onRetry } = this.#options
    const isPatient = timeoutMs === Infinity
    const reported = delivery?.reported(error) ?? error
    const mayRepeat = wasNotRun(error) || (isRepeatable && mayHaveRun(error)) || (isPatient && mayPass(error))
    // Time does not return to a deadline that has passed.
    if (!mayRepeat || (reported !== error && hasCode(error, 'routing.bad_deadline'))) return void this.fail(reported)
    this.#lastError = error as Error
    this.isInDoubt ||= mayHaveRun(error)
    delivery?.noteFailure(error, mayHaveRun(error))
    const waitMs =
      backoffMs(this.#failures++, isPatient ? patientBackoffMsMax : backoffMsMax) +
      (error instanceof ServerError ? Number(error.details.waitMs ?? 0) : 0)
    if (clock.monotonic() + waitMs >= this.deadlineMs) return void this.fail(this.isInDoubt ? this.#timeout() : error)
    onRetry?.(error)
    void clock.sleep(waitMs).then(() => this.send())
  }

  #timeout(): Error {
    const cause = this.#lastError
    return clientErrors.timeout({ timeoutMs: this.#options.timeoutMs, reason: cause?.message ?? 'no reply' }, cause)
  }
}

export function retry<Result>(send: (attempt: Attempt) => Promise<Result>, options: RetryOptions): Promise<Result> {
  const { signal } = options
  let attempts: Attempts | undefined
  const abort = (): void => attempts?.fail(signal?.reason)
  return new Promise<Result>((resolve, reject) => {
    signal?.throwIfAborted()
    signal?.addEventListener('abort', abort)
    attempts = new Attempts(
      options,
      (own) =>
        send(own)
          .then(resolve, (error) => own.retry(error))
          .catch(reject),
      reject,
    )
    attempts.send()
  }).finally(() => {
    attempts?.end()
    signal?.removeEventListener('abort', abort)
  })
}
