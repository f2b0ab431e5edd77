/**
 * Sends a nested call through the start, stop, failover or reload of its callee's shard. Such an *outage* says nothing about the call,
 * and a saga that caught its error would compensate for nothing.
 *
 * The call is repeated under its idempotency key, for half of the time that its turn or step may take. After that, a run, message or
 * reminder is postponed without using an attempt, and makes the call again later. Only a call for which a caller waits gets the error.
 */

import { backoffMs, OrbitError } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { actorErrors } from '../api/errors.ts'
import type { ActorCode } from '../code.ts'
import { type CallRequest, labelOf } from '../protocol.ts'
import type { Attempt } from './attempt.ts'
import { sendCall } from './environment.ts'

export interface Sending {
  /** The limit on each repetition. */
  readonly timeoutMs: number
  /** The time that the calling turn or step may take. */
  readonly allowedMs: number
  /** Returns the attempt in which the calling code runs, unless that code has ended or timed out. */
  caller(): Attempt | undefined
}

const pauseMsMin = 10
const pauseMsMax = 500

export async function sendThroughOutages(
  { activation }: Attempt,
  request: CallRequest,
  sending: Sending,
): Promise<string> {
  const { shard, registry } = activation.environment
  const { clock } = shard
  const { timeoutMs, allowedMs, caller } = sending
  const untilMs = clock.monotonic() + allowedMs / 2
  const mayRepeat = (): boolean => !activation.owner.isDraining
  for (let failures = 0; ; failures++) {
    try {
      return await sendCall(shard.router, request, { timeoutMs, mayRepeat })
    } catch (thrown) {
      const error = isAheadOfCallee(registry, request, thrown) ? notDeployed(request) : thrown
      const attempt = caller()
      if (attempt === undefined || !request.idempotency || request.idempotency.isOnlyForRun || !isOutage(error))
        throw error
      if (!mayRepeat()) {
        // The callee may be a run that continues only after this stop, so the job is left to the next leader.
        attempt.abort(routingErrors.outcome_unknown({ reason: 'its shard stopped during a nested call' }))
      } else if (attempt.job.guard === undefined) throw error
      else if (clock.monotonic() < untilMs) {
        await clock.sleep(Math.min(backoffMs(failures, pauseMsMin, pauseMsMax), untilMs - clock.monotonic()))
        if (caller() !== undefined) continue
      } else if (attempt.job.mark !== undefined) attempt.abort(error)
      // An aborted turn ends before its code can see the error.
      await clock.turn()
      throw error
    }
  }
}

function isOutage(error: unknown): boolean {
  if (!(error instanceof OrbitError) || error.code === 'routing.timeout' || error.details.inMethod) return false
  return /^routing\.|^actors\.not_(deployed|running)$/.test(error.code)
}

/** Whether the callee has failed only because its worker has yet to load the module that this one has. */
function isAheadOfCallee(registry: ActorCode, request: CallRequest, error: unknown): boolean {
  const type = registry.find(request.type)
  if (type === undefined || !(error instanceof OrbitError) || !type.hasMethod(request.method)) return false
  const { details } = error
  if (error.code === 'actors.newer_state')
    return details.actor === labelOf(request) && Number(details.found) <= type.version
  if (error.code === 'actors.unknown_type') return details.type === request.type
  return error.code === 'actors.unknown_method' && details.name === request.method
}

function notDeployed(request: CallRequest): Error {
  return actorErrors.not_deployed({ actor: labelOf(request), method: request.method })
}
