/**
 * Orders the independent writes of one request, of which some run apart because they need other shards.
 *
 * Invariants: the writes of one key keep their order, and none runs after one that the client will send again.
 */

import type { PlainError } from '@orbitkv/routing'
import { hashOf } from './indexes/updates.ts'
import type { Keyed, Outcome } from './messages.ts'

/** Besides the errors that allow a retry, these make the client send a write again. */
const resentCodes = ['routing.outcome_unknown', 'routing.wrong_shard', 'kv.spans_shards', 'kv.long_counter']

interface Item {
  readonly keys: readonly Keyed[]
  readonly isApart: boolean
}

/** Runs the items at these positions, given the outcomes of the earlier waves. */
type Run = (positions: readonly number[], earlier: readonly Outcome[]) => Promise<Outcome[]>

export function isResent({ retry, code = '' }: PlainError): boolean {
  return retry !== 'no' || resentCodes.includes(code)
}

/** The items of a wave run at the same time, so a key of one that runs apart is in no other. */
export async function inWaves(items: readonly Item[], runTogether: Run, runApart: Run): Promise<Outcome[]> {
  // The calls must not be part of the caller's attempt.
  await undefined
  const outcomes: Outcome[] = []
  async function start(run: Run, positions: readonly number[]): Promise<void> {
    if (positions.length === 0) return
    for (const [at, outcome] of (await run(positions, outcomes)).entries()) outcomes[positions[at]] = outcome
  }
  for (let first = 0; first < items.length; ) {
    const isApartByKey = new Map<number, boolean>()
    const [together, apart]: number[][] = [[], []]
    let end = first
    for (; end < items.length; end++) {
      const { keys, isApart } = items[end]
      const hashes = keys.map(({ key }) => hashOf(key))
      if (hashes.some((hash) => isApartByKey.has(hash) && (isApart || isApartByKey.get(hash)))) break
      for (const hash of hashes) isApartByKey.set(hash, isApart)
      ;(isApart ? apart : together).push(end)
    }
    await Promise.all([start(runTogether, together), start(runApart, apart)])
    const resent = outcomes.slice(first, end).find((one) => 'error' in one && isResent(one.error))
    if (resent !== undefined) return items.map((_, at) => outcomes[at] ?? resent)
    first = end
  }
  return outcomes
}
