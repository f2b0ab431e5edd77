/**
 * Where an instrument's sequence numbers, and with them its order ids, go on after a restore or a forced recovery. Spec:
 * docs/formats/histories-v1.md
 *
 * Invariant: no number of an abandoned history is issued again. Clients have seen those numbers, and the archive has
 * rows and files under them. The store cannot know how far that history came, whether it had other instruments, or how
 * often the same backup was restored before. The new numbers therefore follow from the time at which the history began.
 */

import { type HistoryStart, historyRevisionStep } from '@orbitkv/engine'

const originMs = Date.UTC(2024, 0)
const sequencesPerMs = 16
/** Order ids must stay below 2^46, even after a clock was far ahead. */
const timedSequenceMax = 2 ** 45

/** The first sequence number in `history` of an instrument whose last event before it has the number `previous`. */
export function firstSequenceIn(history: HistoryStart | undefined, previous: number): number {
  if (history === undefined) return previous + 1
  const timed = Math.min(Math.floor(history.time - originMs) * sequencesPerMs, timedSequenceMax)
  // An instrument may be ahead of the time. Whole steps keep apart two histories that start from the same event.
  const steps = Math.max(0, Math.ceil((previous - timed) / historyRevisionStep) + 1)
  return timed + steps * historyRevisionStep
}
