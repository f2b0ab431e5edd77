/** Retries reads through throttling and short outages, for work that is costly to restart, such as a restore. */

import { minute, OrbitError } from '@orbitkv/base'
import { type RetryOptions, retrying } from './retry.ts'
import type { ObjectStore, RequestOptions } from './types.ts'

const waitMsMax = 5 * minute
/** Pauses average five seconds, so the time limit is reached before this count. */
const retryCount = 100
const transient = ['objects.server_failed', 'objects.truncated', 'objects.unreachable']

/** Retries `get` and `list` for up to five minutes each. Until the service has answered once, only throttling is retried. */
export function waitingOutFailures(
  objects: ObjectStore,
  { clock, randomUint32 }: Pick<RetryOptions, 'clock' | 'randomUint32'>,
): Pick<ObjectStore, 'get' | 'list'> {
  let hasAnswered = false

  async function repeat<Result>(read: () => Promise<Result>, options?: RequestOptions): Promise<Result> {
    const deadlineMs = clock.monotonic() + waitMsMax
    const result = await retrying({ clock, randomUint32, retryCount, signal: options?.signal }, read, (error) => {
      const code = error instanceof OrbitError ? error.code : ''
      const isTransient = code === 'objects.overloaded' || (hasAnswered && transient.includes(code))
      return { isRetryable: isTransient && clock.monotonic() < deadlineMs, error: () => error as Error }
    })
    hasAnswered = true
    return result
  }

  return {
    get: (key, options) => repeat(() => objects.get(key, options), options),
    async *list(prefix, options) {
      yield* await repeat(async () => {
        const keys: string[] = []
        for await (const key of objects.list(prefix, options)) keys.push(key)
        return keys
      }, options)
    },
  }
}
