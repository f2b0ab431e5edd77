/**
 * Long-running work as a generator, where each `yield` is a point at which it may pause. Opening a store usually runs
 * the work without pausing. A read-only opener that reloads its store yields to the event loop at intervals.
 */

import type { Clock } from '@orbitkv/runtime'

export type Steps<Result> = Generator<void, Result, void>

export function runAtOnce<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

interface SliceOptions {
  readonly clock: Clock
  readonly sliceMs: number
  readonly shouldContinue?: () => boolean
}

/**
 * Runs the steps, yielding to the event loop every `sliceMs`. If `shouldContinue` returns false after a pause, abandons
 * the work and returns undefined.
 */
export async function runInSlices<Result>(
  steps: Steps<Result>,
  { clock, sliceMs, shouldContinue = () => true }: SliceOptions,
): Promise<Result | undefined> {
  try {
    for (let endsAtMs = clock.monotonic() + sliceMs; ; ) {
      const step = steps.next()
      if (step.done === true) return step.value
      if (clock.monotonic() < endsAtMs) continue
      await clock.turn()
      if (!shouldContinue()) return undefined
      endsAtMs = clock.monotonic() + sliceMs
    }
  } finally {
    steps.return(undefined as Result)
  }
}
