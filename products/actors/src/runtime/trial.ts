/** The shard's side of a trial, which finds out whether a synchronous method may pass the run that holds its actor. See runner/shared.ts. */

import { hasCode } from '@orbitkv/base'
import type { TriedRuns } from '../runner/shared.ts'
import type { Attempt, Steps } from './attempt.ts'
import { earlierCalls, hasSameCaller } from './earlier-calls.ts'
import { isFailure } from './environment.ts'

/** `method` are the steps that run the attempt's method. Returns undefined if the trial is discarded. */
export function* runTrial(attempt: Attempt, isEarly: boolean, method: Steps<string>): Steps<string | undefined> {
  const { activation, job } = attempt
  const isCall = !job.mark && !job.overtakes
  const verdict = Promise.withResolvers<void>()
  attempt.verdict = verdict.promise
  try {
    const own = (): Attempt | undefined => earlierCalls(attempt).find((earlier) => hasSameCaller(attempt, earlier))
    // If that call turns out to be a read, this one need not wait for the holder.
    const pending = isCall ? own()?.verdict : undefined
    if (pending !== undefined) {
      activation.mailbox.leave(attempt)
      yield pending
    }
    const isOrdered = isCall && own() !== undefined
    attempt.isBehind = isOrdered || job.overtakes || earlierCalls(attempt).some(({ verdict }) => verdict === undefined)
    attempt.trial = isOrdered ? 'ordered' : !isCall || isEarly ? 'signal' : attempt.isBehind ? 'read' : 'call'
    attempt.wasTried = true
    return yield* method
  } catch (error) {
    if (!isDiscarded(attempt, error)) throw error
    const { signalled, started }: TriedRuns = Object(error).details
    const { hold } = activation
    // In its turn the run would have ended, so the second click of two would start it again.
    if (isCall && started) hold!.assertStartable(started.split('\0'))
    if (signalled) attempt.mayPass = !attempt.isBehind || signalled.split('\0').some((run) => hold?.has(run) !== false)
    attempt.hasStarted = false
    return undefined
  } finally {
    attempt.trial = attempt.verdict = undefined
    verdict.resolve()
  }
}

/** A failure may not count either, since the method may succeed in its turn, after the calls that are waiting. */
export function isDiscarded({ trial, isAborted, hasStarted }: Attempt, error: unknown): boolean {
  if (!trial || isAborted || !hasStarted) return false
  if (hasCode(error, 'actors.read_only')) return true
  if (trial === 'read') return hasCode(error, 'actors.method_failed') || hasCode(error, 'actors.no_such_run')
  return trial !== 'call' && isFailure(error)
}
