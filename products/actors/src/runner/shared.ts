/**
 * A shared method runs beside others, so it may only read, and signal or cancel runs. A synchronous method that a run keeps out gets a
 * *trial* under the same rules. A trial that needs more is discarded, and the shard runs the method again under the lock.
 */

import { actorErrors } from '../api/errors.ts'
import type { Effects, TurnResult } from '../code.ts'
import { asTerminal } from '../failure.ts'
import type { RunnerTurn } from './turn.ts'

/** After a trial with `signals`, the method runs before the holder's next step. */
export function readOnly(turn: RunnerTurn, what: string, signals = false): Error {
  return asTerminal(actorErrors.read_only({ ...turn.details, what, ...(signals && { signals }) }))
}

/** Throws `actors.read_only` or `actors.conflict`. A new or migrated state is left for another method to store. */
export function sharedResult(
  turn: RunnerTurn,
  result: string,
  effects: Effects | undefined,
  isAsynchronous: boolean,
): TurnResult {
  const { trial } = turn.start
  const what = forbiddenChangeOf(turn, effects)
  const signals = effects?.runs.some(({ kind }) => kind !== 'start') === true
  // Such a method may have done outside work, which a second run would repeat.
  if (what !== undefined && trial === 'call' && isAsynchronous) {
    const error = actorErrors.conflict(turn.details)
    error.message = `${turn.label} returned a promise and made changes while a run held the actor; declare it async, so that it waits for its turn`
    throw error
  }
  if (what !== undefined) throw readOnly(turn, what, signals && !isAsynchronous)
  // In its turn, the method may find something to do.
  if (trial === 'signal' && !signals && !isAsynchronous) throw readOnly(turn, 'pass without a signal')
  return { result, effects, deletesActor: false }
}

function forbiddenChangeOf(turn: RunnerTurn, effects: Effects | undefined): string | undefined {
  if (turn.deletesActor) return 'delete the actor'
  if (turn.isStateChanged) return 'change the state'
  if (effects?.keys.length) return 'change a key'
  if (effects?.reminders.length) return 'change a reminder'
  if (effects?.messages.length) return 'send a message'
  if (effects?.events.length) return 'emit an event or end a connection'
  return effects?.runs.some(({ kind }) => kind === 'start') ? 'start a run' : undefined
}
