/** An abortable delay, for use between retries of an operation that a caller is waiting for. */

import { awaited, type Clock } from './clock.ts'

/** Resolves after `delayMs`, or as soon as `signal` aborts. Keeps the process alive until then. */
export function pause(clock: Clock, delayMs: number, signal: AbortSignal | undefined): Promise<void> {
  if (signal === undefined) return clock.sleep(delayMs)
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel()
      signal.removeEventListener('abort', end)
      resolve()
    }
    const timer = clock.after(delayMs, end, awaited)
    signal.addEventListener('abort', end, { once: true })
    if (signal.aborted) end()
  })
}
