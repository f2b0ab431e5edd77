/** Group commit for a replica's log: one sync at a time, shared by everything appended before it starts. */

import type { Clock } from '@orbitkv/runtime'
import { inlineSyncMsMax, type ReplicaLog } from '@orbitkv/store'

/** Returns a function that resolves once everything appended before the call is durable. */
export function groupSync(log: ReplicaLog, clock: Clock): () => Promise<number> {
  let running: Promise<unknown> = Promise.resolve()
  let next: Promise<number> | undefined
  let lastSyncMs = Number.POSITIVE_INFINITY
  const run = async (): Promise<number> => {
    await running
    // By the end of the turn a leader has sent its batches, so its sync overlaps those of its followers.
    await clock.turn()
    next = undefined
    const startedMs = clock.monotonic()
    const synced = Promise.resolve((lastSyncMs <= inlineSyncMsMax ? log.trySync() : undefined) ?? log.sync())
    const measure = (): void => {
      lastSyncMs = clock.monotonic() - startedMs
    }
    running = synced.then(measure, measure)
    return synced
  }
  return () => {
    next ??= run()
    return next
  }
}
