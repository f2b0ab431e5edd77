/**
 * A run's call that another run keeps out waits in memory like any other call, and its parent stays busy. Just before either side's
 * timeout would end that wait, the call is stored as a queued run. It is then a child, so its parent waits for as long as it takes.
 *
 * Invariants:
 * 1. An exclusive run keeps the call's place in the queue, also through a restart.
 * 2. A call is not stored if the holder waits for one of its callers, since no timeout would end that cycle.
 * 3. The child begins only if its parent has neither ended nor been cancelled by then, since nobody would compensate for it.
 */

import { loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { randomKey } from '../digest.ts'
import { runMarker } from '../journal-types.ts'
import type { ActorName, QueuedParent, WaitsReply } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress } from '../storage/keys.ts'
import type { Attempt } from './attempt.ts'
import { callActor, type Environment } from './environment.ts'
import { isExclusiveJob } from './job-checks.ts'
import { StoredRun } from './stored-run.ts'
import { createRun, Parked } from './writes.ts'

/** The part of either side's timeout for which a call waits in memory. */
export const limitShare = 0.9
const probedHoldersMax = 1024

/** Call it when the attempt of a call from a parent has become asynchronous. */
export function watchQueuedChild(attempt: Attempt, result: Promise<unknown>): void {
  const { activation, job } = attempt
  const { environment, address } = activation
  const queueMs = job.origin?.queueMs
  if (queueMs === undefined || (attempt.hasStarted && !attempt.trial)) return
  const delayMs = Math.min(queueMs, limitShare * environment.registry.get(address.type).timeoutMs)
  // The runs that are started after the call get higher numbers.
  const queuedAs = new Batch(environment).nextSequence() - 1
  // If the call cannot be stored, it goes on waiting until a timeout.
  const timer = environment.shard.clock.after(delayMs, () => void queueAsRun(attempt, queuedAs).catch(() => {}))
  void Promise.allSettled([result]).then(() => timer.cancel())
}

async function queueAsRun(attempt: Attempt, queuedAs: number): Promise<void> {
  const { environment, address, label, mailbox, owner } = attempt.activation
  const { shard, runs, registry } = environment
  const { method, guard, origin } = attempt.job
  const isWaiting = (): boolean => !attempt.isAborted && !attempt.hasStarted && mailbox.newcomers.includes(attempt)
  const isExclusive = isExclusiveJob(attempt.activation, attempt.job) || undefined
  await loadAndRun(shard, () => runs.unfinishedOf(address))
  const holders = mailbox.holdersBefore(attempt)
  if ((holders.length === 0 && !owner.totals.blocked.has(attempt)) || !isWaiting()) return
  const isCycle = await waitsForCaller(attempt, holders)
  await loadAndRun(shard, () => {
    if (!isWaiting() || guard?.find() !== undefined) return
    if (isCycle) {
      const cycle = `${method} of ${label} waits for a method that waits for its caller`
      return attempt.abort(actorErrors.deadlock({ cycle }))
    }
    const { place, runId } = attempt
    const batch = new Batch(environment)
    // The run takes over the call's turn.
    if (place) batch.afterWrite(() => mailbox.unfinished!.runs.set(runId, Object.assign(place, { header: run.header })))
    const run = createRun(attempt, batch, registry.get(address.type), randomKey())
    // An interrupted attempt of this call may have made nested calls.
    run.update({ isExclusive, calledAs: guard?.identity, queuedAs: place ? queuedAs : run.header.sequence })
    run.update({ parentSequence: origin?.parentSequence })
    batch.write()
    attempt.abort(new Parked(runMarker + runId))
  })
}

/** Call it when a queued child has its turn. Throws the child's cancellation unless its parent still wants it. */
export async function askParent({ activation, runId }: Attempt, parent: QueuedParent): Promise<void> {
  const { environment, address, label } = activation
  const { shard, runs } = environment
  const request = { kind: 'waits', type: parent.type, id: parent.id, parent } as const
  const { wantsChild } = await callActor<WaitsReply>(shard.router, request, { idempotent: true })
  if (!wantsChild) throw actorErrors.run_cancelled({ actor: label, run: runId })
  await loadAndRun(shard, () => runs.change(address, runId, (run) => run.update({ parentSequence: undefined })))
}

/** The parent's answer to `askParent`. A run of an earlier release may call children while it compensates. */
export function wantsChild(environment: Environment, parent: QueuedParent): boolean {
  const run = StoredRun.find(environment, new Batch(environment), new ActorAddress(parent), parent.run)
  if (run === undefined || run.header.sequence !== parent.sequence) return false
  if (run.phase === 'active') return true
  if (run.isRefusing) return false
  return !run.header.cancelled?.includes(`signal ${parent.signal}`)
}

/** Follows the waits backwards, from the call's callers to the methods that wait for those. */
async function waitsForCaller({ activation, job }: Attempt, holders: readonly string[]): Promise<boolean> {
  const { router } = activation.environment.shard
  const reached = new Set(job.origin?.holders)
  for (const holder of reached) {
    if (holders.includes(holder)) return true
    if (reached.size > probedHoldersMax) return false
    const request = { kind: 'waits', ...actorOf(holder), holder } as const
    const { queuedCallers = [] } = await callActor<WaitsReply>(router, request, { idempotent: true })
    for (const caller of queuedCallers) reached.add(caller)
  }
  return false
}

function actorOf(token: string): ActorName {
  const slash = token.indexOf('/')
  return { type: token.slice(0, slash), id: token.slice(slash + 1, token.indexOf('\0')) }
}
