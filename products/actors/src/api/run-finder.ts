/** Implements `runsOf`. It is a function, and not more members of `Runs`, so that a program's mock of that stays complete. */

import { argumentErrors } from './argument-errors.ts'
import type { Actors, RunFinder, RunStatus } from './types.ts'

export const runStatuses: readonly RunStatus[] = ['running', 'waiting', 'failed', 'done', 'cancelled']

/**
 * Returns `actors.runs` with the operations that list, count and find runs.
 *
 * @example
 * import { runsOf } from 'orbitkv/actors'
 *
 * const { runs } = await runsOf(actors).list({ status: 'waiting', olderThan: 86_400_000 })
 */
export function runsOf(actors: Actors): RunFinder {
  const { runs } = Object(actors)
  if (runs?.list !== undefined) return runs
  throw argumentErrors.bad_argument({ name: 'actors', expected: 'from openActors, testActors or actorsOf' })
}
