/**
 * The stored side of exclusive-queue.ts. A run that is queued behind another run needs no memory, and sleeps until that one wakes it.
 *
 * Invariant: the batch in which an exclusive run ends or fails makes the actor's first queued run due. That run waits in memory for the
 * calls, messages and reminders before it, since a restart forgets their places.
 */

import { day } from '@orbitkv/base'
import type { StoredRun } from './stored-run.ts'

/** A deploy that changes the lists of methods wakes no queued run. */
const recheckMs = day

/** Returns false if no other run is ahead of this queued one. */
export function sleepInQueue(run: StoredRun): boolean {
  const [first = run.id] = run.environment.runs.exclusive.of(run.address).runs()
  if (first === run.id) return false
  const ahead = run.sibling(first)
  // It has to wake this run even if a deploy takes its method off the list again.
  if (!ahead?.header.isExclusive) ahead?.update({ isExclusive: true })
  // A restart can swap a queued child with its neighbour, after the holder's end has woken only one of them.
  if (ahead?.header.queuedAs !== undefined) ahead.rouse()
  run.isAsleepInQueue = true
  run.wake(run.batch.now + recheckMs)
  return true
}

/** Call it once a run has ended or failed in its batch. */
export function wakeNextInQueue(run: StoredRun): void {
  if (!run.isExclusive) return
  for (const id of run.environment.runs.exclusive.of(run.address).runs()) {
    const next = run.sibling(id)
    if (next === undefined || next.header.failure !== undefined) continue
    // A run that this batch has started under the same id is at the end of the queue.
    if (next.isNew) continue
    if (next.header.queuedAs !== undefined) next.rouse()
    else if (!next.header.isExclusive) next.update({ isExclusive: true })
    return
  }
}
