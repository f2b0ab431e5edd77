/**
 * The calls that a trial would pass (runner/shared.ts). A trial sees the committed state, so `remove('tea')` finds nothing to do while
 * `add('tea')` waits. It must not count then.
 */

import { labelOf } from '../protocol.ts'
import type { Attempt } from './attempt.ts'

/** The earlier calls, messages and reminders of the attempt's actor that wait for their turn or are on trial, the latest first. */
export function earlierCalls({ activation, arrival }: Attempt): Attempt[] {
  const isEarlier = ({ job, isShared, hasStarted, trial, arrival: other }: Attempt): boolean =>
    other < arrival && job.kind === 'method' && !job.run && !isShared && (!hasStarted || trial !== undefined)
  return [...activation.attempts].filter(isEarlier).reverse()
}

/** A client names its previous call, and an actor names itself. The calls of an embedded program are known only as a burst. */
export function hasSameCaller({ job }: Attempt, earlier: Attempt): boolean {
  const { predecessor, origin } = job
  if (predecessor !== undefined)
    return predecessor === earlier.job.guard?.identity || earlier.passedBy?.has(predecessor) === true
  const [caller, other] = [origin, earlier.job.origin].map((one) => one?.chain.at(-1))
  if (caller !== undefined) return other !== undefined && labelOf(caller) === labelOf(other)
  return earlier.isInBurst && other === undefined && job.caller === earlier.job.caller
}

/** Call it when a call with a predecessor ends, since its successor names only that call. */
export function recordPassing(attempt: Attempt): void {
  const passed = earlierCalls(attempt).find((earlier) => hasSameCaller(attempt, earlier))
  if (passed === undefined) return
  passed.passedBy ??= new Set()
  passed.passedBy.add(attempt.identity)
}
