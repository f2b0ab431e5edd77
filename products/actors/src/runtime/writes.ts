/**
 * The writes of an attempt: its outcome, and a checkpoint of its run. Each is one batch, with the changes that the
 * method has made and the record that keeps them from being made again.
 */

import { assert } from '@orbitkv/base'
import { typesMarker } from '../api/bytes.ts'
import { actorErrors } from '../api/errors.ts'
import { disconnectEvent, type TurnResult } from '../code.ts'
import type { HostedType } from '../hosted-type.ts'
import { type Checkpoint, runMarker } from '../journal-types.ts'
import { labelOf, resultOf } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import type { Run } from '../storage/records.ts'
import type { Attempt } from './attempt.ts'
import { addChanges, deleteActor } from './effects.ts'
import type { Environment } from './environment.ts'
import { newestSequence } from './events.ts'
import type { Guard, Job } from './job.ts'
import { isCancelledWithoutEntry } from './run-states.ts'
import { type Advance, StoredRun } from './stored-run.ts'
import { assertTimely } from './trial.ts'
import type { ShardTurn } from './turn.ts'

/** Without a limit, a reminder that sets itself again would be traced forever. */
const traceHopsMax = 16

/** Ends an attempt whose method goes on later, as a stored run. */
export class Parked extends Error {
  readonly result: string
  readonly run: Run | undefined

  constructor(result: string, run?: Run) {
    super('the run waits, and continues in a later turn')
    this.result = result
    this.run = run
  }
}

/** Writes the outcome of the attempt's job, or of a hook that runs before it. */
export function writeOutcome(attempt: Attempt, job: Job, turn: ShardTurn | undefined, outcome: TurnResult): string {
  const { environment } = attempt.activation
  const { guard } = job
  const { result, state, effects, deletesActor } = outcome
  // While the turn did not hold the lock, a duplicate of the job may have finished.
  const recorded = (turn?.wasSuspended || turn?.isShared) && !guard?.isOwnWork ? guard?.find() : undefined
  if (recorded !== undefined) return resultOf(recorded)
  if (result[0] === typesMarker) environment.assertFormat6()
  const isRead = state === undefined && effects === undefined && !deletesActor && !turn?.hasCalled
  if (effects?.runs.length) assertTimely(attempt, turn!, outcome)
  const batch = batchOf(environment, job)
  const run = job.run && StoredRun.find(environment, batch, attempt.activation.address, job.run.id)
  if (run !== undefined && isCancelledWithoutEntry(run.header)) throw run.cancellation
  if (!(isRead && attempt.isOnlyCopy)) guard?.recordResult(batch, result, isRead)
  else if (guard !== undefined) environment.order.onUnrecorded(guard.identity)
  const position = job.onPosition && (turn?.position ?? newestSequence(environment.records, attempt.activation.address))
  write(attempt, batch, turn, outcome, run)
  if (position !== undefined) job.onPosition!(batch.lastEvent ?? position)
  turn?.acknowledgeCalls()
  if (outcome.dropped !== undefined) {
    const { address, label: actor } = attempt.activation
    environment.onFailure(
      address,
      job.method,
      actorErrors.work_dropped({ actor, method: job.method, what: outcome.dropped }),
    )
  }
  return result
}

/**
 * Writes a checkpoint, and returns how the turn goes on. The first checkpoint of a call, message or reminder ends that
 * job, and stores a run in its place. With `mayYield`, a run starts no step while a call waits.
 */
export function writeCheckpoint(
  attempt: Attempt,
  turn: ShardTurn,
  checkpoint: Checkpoint,
  mayYield: boolean,
): Advance | Parked {
  const { activation, job, runId } = attempt
  const { environment, address } = activation
  const { guard } = job
  const recorded = guard?.isOwnWork && job.run === undefined ? undefined : guard?.find()
  if (recorded !== undefined) return new Parked(resultOf(recorded))
  if (checkpoint.changes.effects?.runs.length) assertTimely(attempt, turn, checkpoint.changes)
  const batch = batchOf(environment, job)
  let run: StoredRun
  if (job.run !== undefined) run = StoredRun.find(environment, batch, address, runId)!
  else {
    run = createRun(attempt, batch, turn.type, checkpoint.seed)
    if (turn.hasCalled) run.update({ calledAs: guard?.identity })
  }
  // Once every branch is at an entry, an earlier attempt can have made further calls only on another path, as in a `catch`.
  if (checkpoint.activity === 'idle' && run.header.calledAs !== undefined) run.update({ calledAs: undefined })
  if (checkpoint.earlyResults !== undefined) {
    for (const early of checkpoint.earlyResults) run.entries.keepResult(early)
    write(attempt, batch, turn, checkpoint.changes, run)
    return { outcomes: [], starts: [], isAlone: false, dueAt: undefined }
  }
  // Between its steps, a run moves to a new module, and lets its shard stop.
  const mustLeave = activation.owner.isDraining || (turn.checkpoints > 0 && turn.isOutdated)
  const yields = mayYield && activation.mailbox.contenders > 0
  const tenure = job.run === undefined ? 'leaves' : mustLeave ? 'finishes' : yields ? 'yields' : 'stays'
  run.append(checkpoint)
  if (checkpoint.ends.some(({ outcome }) => 'error' in outcome)) run.repeatCalls(job.run!.lastCalls.keys)
  for (const { index, outcome } of checkpoint.ends) job.run?.stepCalls.onEnd(run, index, 'result' in outcome)
  const continuation = run.advance(checkpoint, tenure, turn.type.timeoutMs)
  write(attempt, batch, turn, checkpoint.changes, run)
  turn.stored?.onWritten(run.header)
  for (const { index } of continuation?.starts ?? [])
    job.run?.stepCalls.onStart(index, run.entries.all.get(index)!.header)
  if (job.run && continuation?.hasLastAttempt) job.run.unbegun = continuation.starts.map(({ index }) => index)
  // Otherwise a step or a reply that this checkpoint does not have may still need its nested calls.
  if (checkpoint.activity === 'idle' && !run.entries.hasFailures) turn.acknowledgeCalls()
  return continuation ?? new Parked(runMarker + runId, run.header)
}

/** Ends the attempt's call, message or reminder, and stores a run in its place. */
export function createRun(attempt: Attempt, batch: Batch, { version }: HostedType, seed: string): StoredRun {
  const { activation, job, runId } = attempt
  const { guard, method, args, caller, connection } = job
  const { parent, isCancelled, holders = job.holders ?? [] } = job.origin ?? {}
  if (parent !== undefined && isCancelled) throw actorErrors.run_cancelled({ actor: labelOf(parent), run: parent.run })
  const receipt = guard?.recordRun?.(batch, runId)
  if (receipt === undefined) guard?.recordResult(batch, '')
  const isExclusive = attempt.place !== undefined || undefined
  const header = { method, version, caller, connection, receipt, seed, holders, isExclusive }
  return StoredRun.create(activation.environment, batch, activation.address, runId, header, args)
}

/** A job without code, such as the news of a child's end, neither waits for the lock nor activates the actor. */
export function writeRecordOnly(environment: Environment, guard: Guard | undefined): string {
  const batch = new Batch(environment)
  if (guard?.find() === undefined) guard?.recordResult(batch, '')
  batch.write()
  return ''
}

export function writeDeletion(attempt: Attempt, guard: Guard | undefined): string {
  const { activation } = attempt
  const { environment, address } = activation
  const result = String(environment.records.has('states', address.prefix))
  const batch = new Batch(environment)
  guard?.recordResult(batch, result)
  deleteActor(batch, environment, address, environment.registry.find(address.type))
  batch.write()
  activation.writes++
  activation.onDeleted(attempt)
  activation.close()
  return result
}

function batchOf(environment: Environment, { traceparent, tracestate, traceHops = 0 }: Job): Batch {
  const batch = new Batch(environment)
  if (traceparent !== undefined && traceHops < traceHopsMax) {
    batch.trace = { traceparent, tracestate, traceHops: traceHops + 1 }
  }
  return batch
}

function write(
  attempt: Attempt,
  batch: Batch,
  turn: ShardTurn | undefined,
  changes: TurnResult,
  run?: StoredRun,
): void {
  const { activation } = attempt
  const { environment, address } = activation
  const { state, effects, deletesActor } = changes
  assert(activation.mailbox.holder === attempt || turn?.isShared === true, 'only a shared turn writes without the lock')
  if (turn !== undefined) addChanges(batch, environment, address, turn, changes, run)
  batch.write()
  if (state !== undefined || deletesActor || effects?.keys.length) activation.writes++
  if (effects?.events.length) environment.onEvents(address)
  for (const { name, to } of effects?.events ?? []) {
    if (name === disconnectEvent) environment.onDismissed(address, to!)
  }
  for (const [name, change] of effects?.reminders ?? []) {
    if (change === null) activation.onReminderCancelled(name, attempt)
  }
  if (!deletesActor) return
  activation.isActive = false
  activation.onDeleted(attempt)
}
