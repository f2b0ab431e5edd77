/**
 * A shared method runs beside others, so it may only read, and signal or cancel runs. A synchronous method that a run keeps out gets a
 * *trial* under the same rules. A trial that needs more is discarded, and the shard runs the method again under the lock.
 */

import { actorErrors } from '../api/errors.ts'
import type { Effects, TurnResult } from '../code.ts'
import { asTerminal } from '../failure.ts'
import { isPart, isPlain } from './parts.ts'
import type { RunnerTurn } from './turn.ts'

/** The runs that a discarded trial has signalled or cancelled, and the others that it has started. NUL separates their ids. */
export interface TriedRuns {
  readonly signalled?: string
  readonly started?: string
}

export function readOnly(turn: RunnerTurn, what: string, tried?: TriedRuns): Error {
  return asTerminal(actorErrors.read_only({ ...turn.details, what, ...tried }))
}

/** Replaces the turn's state with a view of it. The returned function tells whether anything was assigned since, even an equal value. */
export function watchAssignments(turn: RunnerTurn): () => boolean {
  const views = new Map<object, object>()
  let isAssigned = false
  const handler: ProxyHandler<object> = {
    get: (part, name) => viewOf(Reflect.get(part, name)),
    set(part, name, value) {
      isAssigned = true
      return Reflect.set(part, name, value)
    },
    deleteProperty(part, name) {
      isAssigned = true
      return Reflect.deleteProperty(part, name)
    },
  }
  function viewOf(value: unknown): unknown {
    if (isAssigned || !isPart(value) || !isPlain(value)) return views.get(value as object) ?? value
    if (!views.has(value)) views.set(value, new Proxy(value, handler))
    return views.get(value)
  }
  const view = viewOf(turn.state)
  turn.state = view
  return () => isAssigned || turn.state !== view
}

/** Throws `actors.read_only`. A new or migrated state is left for another method to store. */
export function sharedResult(turn: RunnerTurn, result: string, effects: Effects | undefined): TurnResult {
  const { trial } = turn.start
  const what = forbiddenChangeOf(turn, effects)
  const runs = effects?.runs ?? []
  const signalled = runs.flatMap(({ kind, run }) => (kind === 'start' ? [] : run))
  if (what !== undefined) {
    const started = runs.flatMap(({ run }) => (signalled.includes(run) ? [] : run))
    const tried = { signalled: signalled.join('\0'), started: started.join('\0') }
    throw readOnly(turn, what, trial ? tried : undefined)
  }
  if (signalled.length === 0 && needsTurn(turn, result)) throw readOnly(turn, 'pass without a signal')
  return { result, effects, deletesActor: false }
}

/** A trial that has done nothing may find something to do in its turn, such as removing what an earlier call is waiting to add. */
function needsTurn({ start: { trial }, hasAssigned }: RunnerTurn, result: string): boolean {
  if (trial === 'read') return result === '' || hasAssigned!()
  return trial === 'ordered' || trial === 'signal'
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
