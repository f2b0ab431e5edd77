/**
 * Progress reports from long atomic operations, which cannot yield to the event loop. The reports let a cluster tell a
 * busy worker from a stuck one. Work that can yield uses a `TimeSlice` instead.
 *
 * Every loop that reads, writes or sorts an unbounded number of records calls `noteProgress`, so its callers need not.
 */

/** Steps between two calls of the listeners. At about a microsecond per step, that is about one millisecond. */
export const stepsPerProgressReport = 1024

const listeners = new Set<() => void>()
let stepsLeft = stepsPerProgressReport

/** Reports that work is progressing. One step is one record, or one KiB of data. */
export function noteProgress(steps = 1): void {
  stepsLeft -= steps
  if (stepsLeft <= 0) report()
}

/**
 * Subscribes to this thread's progress reports, and returns a function that unsubscribes. The listener runs in the
 * middle of an operation, so it must not throw or use a store.
 */
export function onProgress(listener: () => void): () => void {
  listeners.add(listener)
  return () => void listeners.delete(listener)
}

function report(): void {
  stepsLeft = stepsPerProgressReport
  for (const listener of listeners) listener()
}
