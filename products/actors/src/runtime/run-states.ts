/**
 * The stored states of a run and of its entries, and their transitions. products/actors/scenarios walks through them.
 *
 * A run in any state may end, which deletes it, or fail. A failed run keeps its state, and a retry continues in it.
 */

import { assert } from '@orbitkv/base'
import type { Run, Step } from '../storage/records.ts'

/**
 * - `active`: the run has no cancellation.
 * - `cancelling`: a cancellation has been accepted, and the method has not been told.
 * - `compensating`: the method has been told, and is left to undo its work.
 * - `cancelledAgain`: a further cancellation has come. It never disturbs the compensation, but keeps the run from starting anew.
 */
export type RunPhase = 'active' | 'cancelling' | 'compensating' | 'cancelledAgain'

/** `tell` fails the pending entries. With `comeBack`, a run of an earlier release begins an entry that has the name of a cancelled one. */
export type RunEvent = 'cancel' | 'tell' | 'comeBack'

/**
 * A step `start`s, and then may `succeed`, `backOff` until another attempt, or `giveUp`. A sleep or wait can only `elapse`, also by a
 * signal. A retry of the run makes a failed step `repeat`, or `adopt`s its result if its work is done.
 */
export type EntryEvent = 'start' | 'succeed' | 'backOff' | 'giveUp' | 'elapse' | 'cancel' | 'repeat' | 'adopt'

type Table<State extends string, Event extends string> = Record<State, Partial<Record<Event, State>>>

const transitions: { readonly run: Table<RunPhase, RunEvent>; readonly entry: Table<Step['status'], EntryEvent> } = {
  run: {
    active: { cancel: 'cancelling' },
    cancelling: { cancel: 'cancelling', tell: 'compensating' },
    compensating: { cancel: 'cancelledAgain', comeBack: 'active' },
    cancelledAgain: { cancel: 'cancelledAgain', comeBack: 'active' },
  },
  entry: {
    waiting: { start: 'running', elapse: 'done', cancel: 'failed' },
    running: { succeed: 'done', backOff: 'waiting', giveUp: 'failed' },
    // A result that was stored early is stored again at its place among the outcomes.
    done: { succeed: 'done' },
    failed: { repeat: 'waiting', adopt: 'done' },
  },
}

export function phaseOf({ isCancelled, cancelled, isCancelledAgain }: Run): RunPhase {
  if (cancelled !== undefined) return isCancelledAgain ? 'cancelledAgain' : 'compensating'
  return isCancelled ? 'cancelling' : 'active'
}

/** Whether only entries that are not cancellable begin. A run of an earlier release may compensate in others. */
export function isRefusing(run: Run, phase: RunPhase = phaseOf(run)): boolean {
  return phase !== 'active' && (run.rules === 'strict' || phase === 'cancelling')
}

/** Whether the run was cancelled before its first entry, and still has none. It lasts only for its nested calls, and commits nothing. */
export function isCancelledWithoutEntry({ callsBeforeCancel, stepCount, failure }: Run): boolean {
  return callsBeforeCancel !== undefined && stepCount === 0 && failure === undefined
}

/** Whether such a run has yet to be told. A new run may replace it. */
export function isCancelledEarly(run: Run): boolean {
  return isCancelledWithoutEntry(run) && phaseOf(run) === 'cancelling'
}

/** Returns the members of a run's header that store its next phase. `told` names the entries that `tell` fails. */
export function runAfter(run: Run, event: RunEvent, told = run.cancelled): Partial<Run> {
  const phase = next(transitions.run, phaseOf(run), event)
  return {
    isCancelled: phase === 'cancelling' || undefined,
    cancelled: phase === 'compensating' || phase === 'cancelledAgain' ? told : undefined,
    isCancelledAgain: phase === 'cancelledAgain' || undefined,
  }
}

export function statusAfter({ status }: Step, event: EntryEvent): Step['status'] {
  return next(transitions.entry, status, event)
}

function next<State extends string, Event extends string>(
  table: Table<State, Event>,
  from: State,
  event: Event,
): State {
  const to = table[from][event]
  assert(to !== undefined, `the state ${from} has a transition for ${event}`)
  return to
}
