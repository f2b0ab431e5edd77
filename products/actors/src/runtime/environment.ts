/** The state and callbacks shared by the parts of one shard's actor service. */

import { OrbitError } from '@orbitkv/base'
import { type CallOptions, clusterVersions, type Router } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { typesMarker } from '../api/bytes.ts'
import { actorErrors } from '../api/errors.ts'
import type { ActorCode } from '../code.ts'
import type { ActorsConfig } from '../config.ts'
import { type ActorName, type ActorRequest, type CallRequest, type DeleteRequest, serviceName } from '../protocol.ts'
import type { OutputChunk } from '../protocol-clients.ts'
import type { BatchTarget } from '../storage/batch.ts'
import { type ActorAddress, slotOfActor } from '../storage/keys.ts'
import type { Acknowledgements } from './acknowledgements.ts'
import type { CallOrder } from './call-order.ts'
import type { Job } from './job.ts'
import type { KeyReads } from './key-reads.ts'
import type { RecentCalls } from './recent-calls.ts'
import type { Runs } from './runs.ts'
import type { TraceCall } from './service.ts'

export interface ActorObserver {
  onActivation(type: string): void
  /** Reports a call, message or reminder. The duration is from its arrival until its outcome is appended. */
  onCall(type: string, isOk: boolean, durationMs: number): void
  onReminder(type: string, lagMs: number): void
  onDeadLetter(type: string): void
}

export interface Environment extends BatchTarget {
  readonly shard: Shard
  readonly node: string
  readonly config: ActorsConfig
  readonly registry: ActorCode
  readonly observer: ActorObserver | undefined
  /** Lower event numbers may have been issued in a history that a restore or forced recovery has discarded. */
  readonly eventSequenceMin: number
  readonly trace: TraceCall | undefined
  readonly order: CallOrder
  readonly acknowledgements: Acknowledgements
  readonly keyReads: KeyReads
  readonly runs: Runs
  readonly recentCalls: RecentCalls
  /** Called after the write of an actor's events. */
  onEvents(actor: ActorName): void
  /** Called after the write in which an actor ends one of its connections. */
  onDismissed(actor: ActorName, connection: string): void
  onDeadLetter(actor: ActorName, source: string, cause: Error): void
  /** Reports a chunk of a call's streamed output. `index` counts from 0 in each run of the method. */
  onOutput(actor: ActorName, output: OutputChunk): void
  /** Reports that an attempt or step which has sent output is over. */
  onOutputEnd(actor: ActorName, attempt: string): void
  /** Reports that a retry, which reads the output under `streamId`, has joined the call with this id. */
  onJoined(actor: ActorName, streamId: string, call: string): void
  /** The actor's connections as the job sees them, as JSON text. */
  listConnections(address: ActorAddress, job: Job): string
  onFailure(actor: ActorName, method: string, error: OrbitError): void
  onParked(what: string): void
  /** Returns a key that is unique in the cluster. */
  uniqueKey(): string
}

/** Sends a request to the leader of an actor's shard. */
export async function callActor<Value>(
  router: Router,
  request: ActorRequest & ActorName,
  options: CallOptions,
): Promise<Value> {
  // A leader of an earlier release would store a value that it cannot read.
  const text = request.kind === 'call' ? request.args : request.kind === 'run' && Object(request.action).value
  if (text?.[0] === typesMarker) assertFormat6(router)
  return (await router.callSlot<Value>(slotOfActor(request.id), serviceName, request, options)).value
}

/**
 * Sends a call or a deletion, which the router retries if it has an idempotency key. A retry clears `isAutomatic`, so
 * that its reply is always recorded.
 */
export function sendCall(
  router: Router,
  request: CallRequest | DeleteRequest,
  options: Pick<CallOptions, 'timeoutMs' | 'acknowledgement' | 'mayRepeat' | 'job'>,
): Promise<string> {
  const { idempotency } = request
  const repeatedRequest = idempotency?.isAutomatic
    ? { ...request, idempotency: { ...idempotency, isAutomatic: false } }
    : request
  return callActor(router, request, {
    ...options,
    idempotent: idempotency !== undefined && !idempotency.isOnlyForRun,
    repeatedRequest,
  })
}

/** Whether every node reads format 6. Spec: docs/formats/actors-v6.md */
export function hasFormat6({ clusterVersion }: Router): boolean {
  return clusterVersion >= clusterVersions.actorRecords
}

export function assertFormat6(router: Router): void {
  const expected =
    'plain JSON or bytes, and a state must keep its properties, until every node of the cluster is upgraded'
  if (!hasFormat6(router)) throw actorErrors.bad_argument({ name: 'a value', expected })
}

/** Call this before using the store after an `await`. Throws if this node is no longer the shard's leader. */
export function resume({ shard, owner }: Environment): void {
  shard.signal.throwIfAborted()
  owner.beginTurn()
}

/** These errors persist until another definition is deployed, so messages and reminders wait instead of failing. */
const awaitingDeployment = ['actors.unknown_type', 'actors.newer_state', 'actors.no_migration', 'actors.bad_migration']

/**
 * Whether an error is a failure of the call itself, rather than of the store, the network or a missing deployment. Only
 * such failures are recorded and count as attempts.
 */
export function isFailure(error: unknown): error is OrbitError {
  if (!(error instanceof OrbitError) || error.retry !== 'no' || error.details.inMigration === true) return false
  if (error.code === 'engine.value_too_large') return true
  return error.code.startsWith('actors.') && !awaitingDeployment.includes(error.code)
}
