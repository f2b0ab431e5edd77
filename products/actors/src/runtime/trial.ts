/**
 * The shard's side of a trial, which finds out whether a synchronous method may pass the run that holds its actor. See runner/shared.ts.
 *
 * A trial sees the committed state, so `remove('tea')` finds nothing to do while `add('tea')` waits. It must not count then.
 */

import { hasCode } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import type { TurnResult } from '../code.ts'
import { labelOf } from '../protocol.ts'
import type { TriedRuns } from '../runner/shared.ts'
import type { Attempt, Steps } from './attempt.ts'
import { isFailure } from './environment.ts'
import { phaseOf } from './run-states.ts'
import type { ShardTurn } from './turn.ts'

export interface Trial {
  /** Present until it has passed or been discarded. They are called then. */
  onVerdict: (() => void)[] | undefined
  /** Whether an earlier call was waiting when it began. */
  isBehind?: boolean
  /** It has signalled or cancelled a run, so the method needs only the lock. */
  mayPass?: boolean
  needsTurn: boolean
  /** `Activation.writes` when it began. */
  readonly writes: number
  kept?: { readonly turn: ShardTurn; readonly outcome: TurnResult } | undefined
}

/** `method` are the steps that run the attempt's method. Returns undefined if the trial is discarded. */
export function* runTrial(attempt: Attempt, isEarly: boolean, method: Steps<string>): Steps<string | undefined> {
  const { activation, job } = attempt
  const { mailbox, label: actor } = activation
  const isCall = !job.mark && !job.overtakes
  const onVerdict: (() => void)[] = []
  const trial: Trial = { onVerdict, needsTurn: !isEarly, writes: activation.writes }
  attempt.tried = trial
  try {
    let earlier = earlierCalls(attempt)
    // If the caller's previous call turns out to be a read, this one need not wait for the holder.
    const pending = isCall ? previousCall(attempt, earlier)?.tried?.onVerdict : undefined
    if (pending !== undefined) {
      mailbox.leave(attempt)
      yield new Promise<void>((resolve) => pending.push(resolve))
      earlier = earlierCalls(attempt)
    }
    const isOrdered = isCall && previousCall(attempt, earlier) !== undefined
    trial.isBehind = isOrdered || job.overtakes || earlier.some((one) => one.tried?.onVerdict === undefined)
    attempt.trial = isOrdered ? 'ordered' : !isCall || isEarly ? 'signal' : trial.isBehind ? 'read' : 'call'
    return yield* method
  } catch (error) {
    if (!isDiscarded(attempt, error)) throw error
    const { signalled, started }: TriedRuns = Object(error).details
    const runs = mailbox.unfinished?.runs
    // In its turn the run would have ended, so the second click of two would start it again.
    for (const run of isCall && started ? started.split('\0') : []) {
      if (runs!.has(run) && phaseOf(runs!.get(run)!.header!) === 'active') throw actorErrors.run_exists({ actor, run })
    }
    if (signalled) trial.mayPass = !trial.isBehind || signalled.split('\0').some((run) => runs?.has(run) !== false)
    attempt.hasStarted = false
    return undefined
  } finally {
    attempt.trial = trial.onVerdict = undefined
    for (const resolve of onVerdict) resolve()
  }
}

/**
 * A method that has returned a promise may have done outside work, and waits as an async one does. Its outcome is kept for its turn.
 * Returns the error that discards the trial.
 */
export function keepForTurn({ tried, activation, job }: Attempt, turn: ShardTurn, outcome: TurnResult): Error {
  Object.assign(tried!, { needsTurn: true, kept: { turn, outcome } })
  return actorErrors.read_only({ actor: activation.label, method: job.method, what: 'return a promise' })
}

/** The kept outcome counts if the method would read the same now. Otherwise the method runs again. */
export function takeKept({ tried, activation }: Attempt): Trial['kept'] {
  if (tried?.kept === undefined || tried.writes !== activation.writes) return undefined
  const { hasListedRuns, hasListedConnections, hasListedReminders, isStale } = tried.kept.turn
  return hasListedRuns || hasListedConnections || hasListedReminders || isStale ? undefined : tried.kept
}

/** A failure may not count either, since the method may succeed in its turn, after the calls that are waiting. */
export function isDiscarded({ trial, isAborted, hasStarted }: Attempt, error: unknown): boolean {
  if (!trial || isAborted || !hasStarted) return false
  if (hasCode(error, 'actors.read_only')) return true
  if (trial === 'read') return hasCode(error, 'actors.method_failed') || hasCode(error, 'actors.no_such_run')
  return trial !== 'call' && isFailure(error)
}

/**
 * Throws if a job's changes to runs would mean something else than at its arrival:
 * - A trial cancels a run that an earlier call may be waiting to start.
 * - A call cancels a run that has ended while it waited. Its caller would believe that it had stopped the run.
 * - A call starts such a run again, as the second click of two does. No trial, `ctx.runs` or change shows that it has new work.
 */
export function assertTimely(attempt: Attempt, turn: ShardTurn, { state, effects, isPromised }: TurnResult): void {
  const { activation, job, trial, tried, missedRuns } = attempt
  const details = { actor: activation.label, method: job.method }
  const isBlind = (!tried || isPromised) && !turn.hasListedRuns && state === undefined && effects!.keys.length === 0
  for (const { kind, run } of effects!.runs) {
    if (activation.mailbox.unfinished?.runs.has(run) !== false) continue
    if (missedRuns?.has(run)) {
      if (kind === 'cancel') throw actorErrors.cancel_too_late({ ...details, run })
      if (kind === 'start' && isBlind) throw actorErrors.run_exists({ actor: details.actor, run })
    }
    if (trial && tried?.isBehind && kind === 'cancel') throw actorErrors.read_only({ ...details, what: 'pass' })
  }
}

/** Call it when a call with a predecessor ends, since its successor names only that call. */
export function recordPassing(attempt: Attempt): void {
  const passed = previousCall(attempt, earlierCalls(attempt))
  if (passed !== undefined) passed.passedBy = (passed.passedBy ?? new Set()).add(attempt.identity)
}

/** The earlier calls, messages and reminders of the attempt's actor that wait for their turn or are on trial. */
function earlierCalls({ activation, arrival }: Attempt): Attempt[] {
  const earlier: Attempt[] = []
  for (const one of activation.attempts) {
    const isCall = one.job.kind === 'method' && !one.job.run && !one.isShared
    if (one.arrival < arrival && isCall && (!one.hasStarted || one.trial !== undefined)) earlier.push(one)
  }
  return earlier
}

/** A client names its previous call, and an actor names itself. The calls of an embedded program are known only as a burst. */
function previousCall({ job }: Attempt, calls: readonly Attempt[]): Attempt | undefined {
  const { predecessor, origin } = job
  return calls.findLast((earlier) => {
    if (predecessor !== undefined)
      return predecessor === earlier.job.guard?.identity || earlier.passedBy?.has(predecessor) === true
    const [caller, other] = [origin, earlier.job.origin].map((one) => one?.chain.at(-1))
    if (caller !== undefined) return other !== undefined && labelOf(caller) === labelOf(other)
    return earlier.isInBurst && other === undefined && job.caller === earlier.job.caller
  })
}
