/**
 * Retries a call until it succeeds or its deadline passes.
 *
 * Invariants: if the server may have executed an attempt, the call is retried only if it is safe to repeat. From then
 * on, the call never fails with an error that says that the request was not executed.
 */

import { assert, backoffMs as ceilingMs, hasCode } from '@orbitkv/base'
import { portableClock as clock, realRandomUint32 } from '@orbitkv/runtime/portable'
import type { Delivery } from './delivery.ts'
import { clientErrors, ServerError } from './errors.ts'
import { backoffMsMax, backoffMsMin, patientBackoffMsMax } from './limits.ts'

export interface RetryOptions {
  /** May be Infinity. The delays then grow longer, since an outage may leave thousands of clients trying. */
  readonly timeoutMs: number
  readonly isRepeatable: boolean
  readonly signal?: AbortSignal | undefined
  /** Of a write that a shard can recognize. It carries the doubt from one call of `retry` to the next. */
  readonly delivery?: Delivery | undefined
  readonly onRetry?: (error: unknown) => void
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
  onOver?: (reason: unknown) => void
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

export function retry<Result>(send: (attempt: Attempt) => Promise<Result>, options: RetryOptions): Promise<Result> {
  const { timeoutMs, isRepeatable, signal, delivery } = options
  const isPatient = timeoutMs === Infinity
  const isInDoubt = delivery?.doubt !== undefined
  const attempt: Attempt = { deadlineMs: clock.monotonic() + timeoutMs, isInDoubt, isOver: false }
  let lastError: Error | undefined
  const timeout = (): Error => clientErrors.timeout({ timeoutMs, reason: lastError?.message ?? 'no reply' }, lastError)

  async function run(): Promise<Result | undefined> {
    for (let failures = 0; !attempt.isOver; failures++) {
      assert(isRepeatable || !attempt.isInDoubt, 'only a repeatable call is sent in doubt')
      try {
        return await send(attempt)
      } catch (error) {
        const reported = delivery?.reported(error) ?? error
        // Time does not return to a deadline that has passed.
        if (reported !== error && hasCode(error, 'routing.bad_deadline')) throw reported
        if (!wasNotRun(error) && !(isRepeatable && mayHaveRun(error)) && !(isPatient && mayPass(error))) throw reported
        lastError = error as Error
        attempt.isInDoubt ||= mayHaveRun(error)
        delivery?.noteFailure(error, mayHaveRun(error))
        const waitMs =
          backoffMs(failures, isPatient ? patientBackoffMsMax : backoffMsMax) +
          (error instanceof ServerError ? Number(error.details.waitMs ?? 0) : 0)
        if (clock.monotonic() + waitMs >= attempt.deadlineMs) throw attempt.isInDoubt ? timeout() : error
        options.onRetry?.(error)
        await clock.sleep(waitMs)
      }
    }
    return undefined
  }

  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const finish = (): void => {
      attempt.isOver = true
      timer?.cancel()
      signal?.removeEventListener('abort', abort)
    }
    const fail = (error: unknown): void => {
      finish()
      attempt.onOver?.(error)
      reject(error)
    }
    const abort = (): void => fail(signal?.reason)
    const timer = isPatient ? undefined : clock.after(timeoutMs, () => fail(timeout()))
    signal?.addEventListener('abort', abort)
    run().then((result) => {
      finish()
      resolve(result as Result)
    }, fail)
  })
}
