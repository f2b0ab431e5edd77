/**
 * The states of a turn whose method can go no further by itself, and what `Journal` does in each. The turn is in the first state of
 * the table whose condition holds. runtime/run-states.ts has the states that are stored.
 *
 * For example, `await ctx.step('pay', pay)` passes through `reached` (the checkpoint starts the step), `alone`, `stepsEnded` (the
 * checkpoint stores the result) and `ready`, in which the method sees that result.
 */

export interface TurnFacts {
  /** Whether a step has a result that must be stored before the state can commit. */
  readonly hasEarlyResults: boolean
  /** Whether a step has failed, and only the end of the turn can take its changes back. */
  readonly isSpoiled: boolean
  /** Whether the method has returned or thrown, and nothing delays its end. */
  readonly isOver: boolean
  readonly hasThrown: boolean
  /** How the running steps relate to the rest of the run. running-steps.ts defines the terms. */
  readonly steps: 'none' | 'alone' | 'tied' | 'independent'
  /** Whether the method has gone on beside steps that are not tied, and has not committed since. */
  readonly hasStretch: boolean
  /** Whether other code has read a key that a running step may still take back. */
  readonly areStepsRead: boolean
  /** Whether a running step's `ctx.wait` has settled. */
  readonly canResumeSteps: boolean
  readonly hasEndedSteps: boolean
  /** Whether the method has begun entries that can be stored now. */
  readonly hasNewEntries: boolean
  /** Whether there is an outcome, a reply or a settled `ctx.wait` that the method may see now. */
  readonly canShow: boolean
  /** Whether an entry that the method awaits may have become due since the last checkpoint. */
  readonly mayBeDue: boolean
}

type Action =
  | 'storeResults'
  | 'fail'
  | 'end'
  | 'deferStretch'
  | 'checkpoint'
  | 'resumeSteps'
  | 'show'
  | 'waitForStep'
  | 'waitLocked'
  | 'wait'

interface TurnState {
  readonly name: string
  readonly holds: (facts: TurnFacts) => boolean
  readonly action: Action
}

const turnStates: readonly TurnState[] = [
  { name: 'resultsEarly', holds: (facts) => facts.hasEarlyResults, action: 'storeResults' },
  { name: 'spoiled', holds: (facts) => facts.isSpoiled, action: 'fail' },
  { name: 'over', holds: (facts) => facts.isOver, action: 'end' },
  { name: 'builtOnStep', holds: (facts) => facts.hasStretch && facts.areStepsRead, action: 'deferStretch' },
  { name: 'besideSteps', holds: (facts) => facts.hasStretch, action: 'checkpoint' },
  { name: 'stepsReady', holds: (facts) => facts.canResumeSteps, action: 'resumeSteps' },
  { name: 'alone', holds: (facts) => facts.steps === 'alone', action: 'waitForStep' },
  { name: 'tied', holds: (facts) => facts.steps === 'tied', action: 'waitLocked' },
  { name: 'stepsEnded', holds: (facts) => facts.hasEndedSteps, action: 'checkpoint' },
  { name: 'failing', holds: (facts) => facts.hasThrown, action: 'wait' },
  { name: 'reached', holds: (facts) => facts.hasNewEntries, action: 'checkpoint' },
  { name: 'ready', holds: (facts) => facts.canShow, action: 'show' },
  { name: 'due', holds: (facts) => facts.mayBeDue, action: 'checkpoint' },
  { name: 'idle', holds: () => true, action: 'wait' },
]

export function turnStateOf(facts: TurnFacts): TurnState {
  return turnStates.find(({ holds }) => holds(facts))!
}
