/**
 * Retries transient failures a limited number of times, with exponential backoff and full jitter, so that the clients of a
 * recovering service do not all return at once (M. Brooker, "Exponential Backoff And Jitter", AWS, 2015).
 */

import { backoffMs, second } from '@orbitkv/base'
import { type Clock, pause, type RandomUint32 } from '@orbitkv/runtime'

const initialPauseMs = 100
const pauseMsMax = 10 * second

export interface RetryOptions {
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** Attempts after the first. */
  readonly retryCount: number
  readonly signal?: AbortSignal | undefined
}

/** Whether a failure is transient, and the error to throw if there are no more attempts. */
export interface Failure {
  readonly isRetryable: boolean
  /** How long the service has asked to be left alone. It is honoured up to the longest pause. */
  readonly retryAfterMs?: number
  readonly error: (attempts: number) => Error
}

/** Runs `attempt` until it succeeds, fails permanently or runs out of retries. `classify` classifies each failure. */
export async function retrying<Result>(
  options: RetryOptions,
  attempt: (number: number) => Promise<Result>,
  classify: (error: unknown) => Failure,
): Promise<Result> {
  for (let number = 1; ; number++) {
    let floorMs: number
    try {
      return await attempt(number)
    } catch (error) {
      const { isRetryable, retryAfterMs = 0, error: toError } = classify(error)
      const isStopped = options.signal?.aborted === true
      if (!isRetryable || number > options.retryCount || isStopped) throw toError(number)
      floorMs = Math.min(pauseMsMax, retryAfterMs)
    }
    const ceilingMs = backoffMs(number - 1, initialPauseMs, pauseMsMax)
    await pause(options.clock, Math.max(floorMs, (options.randomUint32() / 2 ** 32) * ceilingMs), options.signal)
  }
}
