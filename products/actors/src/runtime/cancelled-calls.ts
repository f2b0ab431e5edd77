/**
 * A run goes on if it is cancelled before its first entry, or after it has failed. It may have only nested calls
 * ahead of it. The calls that it has already sent get their replies, since they may have taken effect. Its next call then tells it of
 * the cancellation, as an entry would.
 *
 * Other calls after that are its compensation. Those of a method that has been refused are not, so that a loop cannot go on with its work.
 */

import type { NestedCall } from '../journal-types.ts'
import { countSent } from '../runner/sent-calls.ts'
import { runAfter } from './run-states.ts'
import type { StoredRun } from './stored-run.ts'

export interface CallFacts {
  /** Whether the run failed at this call, and makes it anew in a retry. */
  readonly isRetried: boolean
  /** Whether the method has made it together with a call that was refused. */
  readonly isBesideRefused: boolean
}

/** Decides on a call outside any step, and records a refusal. */
export function refusesCall(run: StoredRun, call: NestedCall, { isRetried, isBesideRefused }: CallFacts): boolean {
  const { environment, address, id, entries } = run
  const { callsBeforeCancel, sent = [], cancelled = [] } = run.header
  if (callsBeforeCancel === undefined || run.phase === 'active') return false
  if (!isRetried && countSent(sent.slice(0, callsBeforeCancel), call) >= (call.count ?? 1)) return false
  const name = `call ${call.target.type} ${call.method}`
  if (run.phase === 'cancelling') {
    if (entries.with('waiting').length + entries.with('running').length > 0) return false
    run.update(runAfter(run.header, 'tell', [name]))
    run.batch.afterWrite(() => environment.runs.onPhase(address, id, run.phase))
  } else if (!cancelled.includes(name)) {
    if (!isBesideRefused) return false
    run.update({ cancelled: [...cancelled, name] })
  }
  return true
}
