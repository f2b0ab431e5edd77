/** A shared method runs beside others, so it may only read, and signal or cancel runs. */

import { actorErrors } from '../api/errors.ts'
import type { Effects, TurnResult } from '../code.ts'
import { asTerminal } from '../failure.ts'
import type { RunnerTurn } from './turn.ts'

export function readOnly(turn: RunnerTurn, what: string): Error {
  return asTerminal(actorErrors.read_only({ ...turn.details, what }))
}

/** Throws `actors.read_only`. A new or migrated state is left for another method to store. */
export function sharedResult(turn: RunnerTurn, result: string, effects: Effects | undefined): TurnResult {
  const what = forbiddenChangeOf(turn, effects)
  if (what !== undefined) throw readOnly(turn, what)
  const runs = effects?.runs.map((change) => ({ ...change, keepsFailed: true })) ?? []
  return { result, effects: effects && { ...effects, runs }, deletesActor: false }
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
