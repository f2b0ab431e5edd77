/** What a nested call tells its callee about the methods that wait for it. */

import { actorErrors } from '../api/errors.ts'
import { actorLimits } from '../api/limits.ts'
import type { NestedCall } from '../journal-types.ts'
import type { Origin } from '../protocol.ts'
import type { Attempt } from './attempt.ts'
import type { Job } from './job.ts'
import { limitShare } from './queued-children.ts'
import { isRefusing } from './run-states.ts'
import type { ShardTurn } from './turn.ts'
import { tokenOf } from './unfinished.ts'

const { callDepthMax } = actorLimits

/** Throws `actors.too_large`. */
export function originOf(attempt: Attempt, turn: ShardTurn, job: Job, { signal }: NestedCall): Origin {
  const { activation, place } = attempt
  const { type, id } = activation.address
  const { clock } = activation.environment.shard
  const { stored } = turn
  const { chain = [], depth = 0, holders: callers = job.holders } = job.origin ?? {}
  if (depth === callDepthMax) {
    throw actorErrors.too_large({ what: 'the chain of nested calls', max: depth, unit: 'calls' })
  }
  const holders = [...(callers ?? []), tokenOf(activation.address, attempt.runId)].slice(-callDepthMax)
  const origin = {
    chain: turn.letsCallsIn ? chain : [...chain, { type, id }],
    depth: depth + 1,
    holders,
  }
  if (signal === undefined) return origin
  const holds = place === undefined && !job.run?.isExclusive && !turn.isReentrant
  const parent = { type, id, run: attempt.runId, signal, ...(holds && { holds }) }
  if (stored === undefined) return { ...origin, parent }
  if (isRefusing(stored.header, stored.phase)) return { ...origin, parent, isCancelled: true }
  const leftMs = turn.timeoutMs - turn.runningMs(clock.monotonic())
  const queueMs = Math.max(1, Math.floor(limitShare * leftMs))
  return { ...origin, parent, queueMs, parentSequence: stored.header.sequence }
}
