/** Decides whether a parent stays for its child. runtime/child-stays.ts explains stays, and ends them. */

import { type NestedCall, runMarker } from '../journal-types.ts'
import type { RunnerTurn } from './turn.ts'

/** Call it when a nested call has become a run. It resolves to the child's reply, or to `runMarker` if the parent is to wait. */
export async function stayFor(turn: RunnerTurn, message: NestedCall): Promise<string> {
  return mayStay(turn) ? turn.host.call({ ...message, stays: true }) : runMarker
}

/**
 * A run stays if it awaits nothing else. A reentrant one has to let other calls run, so it never does, and one that has more effects
 * than a call may have commits them.
 */
function mayStay(turn: RunnerTurn): boolean {
  if (turn.isEnded || turn.rules.waitsForChildren || turn.isReentrant) return false
  const { entries, steps } = turn.journal
  return !entries.isAwaited && steps.running.size === 0 && !turn.effects.isOverLimit
}
