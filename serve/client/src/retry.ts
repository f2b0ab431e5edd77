/**
 * Repeats an attempt until its deadline.
 *
 * Invariants: an attempt that may have run is repeated only if it is repeatable; and once one may have run, the call never
 * ends with an error that says that the request was not run.
 */

import { hasCode } from '@orbitkv/base'
import { realClock, realRandomUint32 } from '@orbitkv/runtime'
import { clientErrors, ServerError } from './errors.ts'

const backoffMsMin = 5
const backoffMsMax = 500

export interface RetryOptions {
  readonly timeoutMs: number
  readonly isRepeatable: boolean
  readonly signal: AbortSignal | undefined
}

export function isTransient(error: unknown): boolean {
  return wasNotRun(error) || mayHaveRun(error)
}

function wasNotRun(error: unknown): boolean {
  return error instanceof ServerError
    ? error.status === 429 || error.status === 503
    : hasCode(error, 'client.unreachable')
}

function mayHaveRun(error: unknown): boolean {
  return error instanceof ServerError
    ? error.status === 504 || error.status === 408
    : hasCode(error, 'client.connection_lost')
}

/** Exponential, with full jitter. */
export function backoffMs(failures: number): number {
  return Math.min(backoffMsMin * 2 ** failures, backoffMsMax) * (realRandomUint32() / 2 ** 32)
}

export function retry<Result>(
  attempt: (deadlineMs: number) => Promise<Result>,
  options: RetryOptions,
): Promise<Result> {
  const { timeoutMs, isRepeatable, signal } = options
  const deadlineMs = realClock.monotonic() + timeoutMs
  let lastError: Error | undefined
  let isOver = false
  const timeout = (): Error => clientErrors.timeout({ timeoutMs, reason: lastError?.message ?? 'no reply' }, lastError)

  async function run(): Promise<Result> {
    for (let failures = 0, isInDoubt = false; !isOver; failures++) {
      try {
        return await attempt(deadlineMs)
      } catch (error) {
        if (!wasNotRun(error) && !(isRepeatable && mayHaveRun(error))) throw error
        lastError = error as Error
        isInDoubt ||= mayHaveRun(error)
        const waitMs = backoffMs(failures) + (error instanceof ServerError ? Number(error.details.waitMs ?? 0) : 0)
        if (realClock.monotonic() + waitMs >= deadlineMs) throw isInDoubt ? timeout() : error
        await realClock.sleep(waitMs)
      }
    }
    throw timeout()
  }

  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const finish = <Value>(settle: (value: Value) => void, value: Value): void => {
      isOver = true
      timer.cancel()
      signal?.removeEventListener('abort', abort)
      settle(value)
    }
    const abort = (): void => finish(reject, signal?.reason)
    const timer = realClock.after(timeoutMs, () => finish(reject, timeout()))
    signal?.addEventListener('abort', abort)
    run().then(
      (result) => finish(resolve, result),
      (error: unknown) => finish(reject, error),
    )
  })
}
