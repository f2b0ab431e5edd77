/**
 * The etcd listener's only access to data: typed calls to the shard, which may be in this thread or on another node.
 */

import { hasCode, hour } from '@orbitkv/base'
import { type Call, GrpcError, type Peer, status, toGrpcError } from '@orbitkv/grpc'
import { type CallOptions, etcdShard, type Job, type Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { Caller } from '../auth/authenticator.ts'
import {
  type Operations,
  type ReplicaOperations,
  type ShardReply,
  type ShardRequest,
  serviceName,
} from '../shard/service.ts'
import { isOutOfSpace } from '../shard/state.ts'
import { failures } from '../wire/failures.ts'
import type { ResponseHeader } from '../wire/kv.ts'
import { type Access, tokenOf } from './access.ts'
import type { Members } from './members.ts'

export type Operation = keyof Operations
export type Input<Name extends Operation> =
  Parameters<Operations[Name]> extends [infer First, ...unknown[]] ? First : unknown
type Body<Result> = Result extends object ? Result : unknown
export type Output<Name extends Operation> = Body<Awaited<ReturnType<Operations[Name]>>> & {
  header: ResponseHeader
  user?: string
}

/** Options for calls that must not be retried. The timeout is long enough to outlast a failover. */
const once: CallOptions = { timeoutMs: 10_000 }
const retried: CallOptions = { ...once, idempotent: true }
const slow: CallOptions = { timeoutMs: hour, idempotent: true }
const nearest: CallOptions = { timeoutMs: 2000, consistency: 'eventual' }
const leaderPatienceMs = 1000
const deadlineMarginMs = 5
const inDoubtCodes = ['routing.timeout', 'routing.outcome_unknown', 'replication.not_acknowledged']
const leaderlessTexts = [failures.noLeader().message, failures.timeout().message]

const callOptions: Partial<Record<Operation, CallOptions>> = {
  range: retried,
  rangePage: retried,
  header: retried,
  openWatch: retried,
  events: retried,
  leaseKeepAlive: retried,
  leaseTimeToLive: retried,
  leaseLeases: retried,
  status: retried,
  serializableTxn: retried,
  beginSnapshot: retried,
  checkAdmin: retried,
  checkWatch: retried,
  defragment: slow,
  hash: slow,
  hashKv: slow,
}

export class Backend {
  readonly clock: Clock
  readonly members: Members
  readonly access: Access
  /** The header of the most recent reply from the shard. */
  lastHeader: ResponseHeader | undefined
  readonly #router: Router
  readonly #connections = new WeakMap<Peer, number>()
  #connectionCount = 0

  constructor(router: Router, clock: Clock, members: Members, access: Access) {
    this.#router = router
    this.clock = clock
    this.members = members
    this.access = access
  }

  callerOf(call: Call): Caller {
    return { peer: call.peer, token: tokenOf(call), startedAt: this.clock.now() }
  }

  /** A number that identifies a client's connection in calls to the shard. */
  connectionOf(peer: Peer): number {
    const connection = this.#connections.get(peer) ?? ++this.#connectionCount
    this.#connections.set(peer, connection)
    return connection
  }

  /**
   * Calls the shard's leader, giving up after at most `remainingMs`, or once `job` is abandoned. Every call method here
   * rejects with a GrpcError.
   */
  call<Name extends Operation>(
    operation: Name,
    request: Input<Name>,
    caller: ShardRequest['caller'],
    remainingMs: number = Number.POSITIVE_INFINITY,
    job?: Job,
  ): Promise<Output<Name>> {
    const { timeoutMs: timeoutMsMax, idempotent } = callOptions[operation] ?? once
    // The margin lets the client's own deadline end the call first.
    const timeoutMs = Math.min(Math.ceil(remainingMs) + deadlineMarginMs, timeoutMsMax!)
    return this.#send({ operation, request, caller }, { timeoutMs, idempotent, job })
  }

  /** Calls the nearest replica, which answers from its committed state. */
  callReplica<Name extends keyof ReplicaOperations>(
    operation: Name,
    request: Input<Name>,
    caller: ShardRequest['caller'],
  ): Promise<Output<Name>> {
    return this.#send({ operation, request, caller }, nearest)
  }

  /**
   * Calls the leader, and falls back to the nearest replica if there is no leader or the leader does not answer soon.
   */
  async callAny<Name extends keyof ReplicaOperations>(
    operation: Name,
    request: Input<Name>,
    caller: ShardRequest['caller'],
  ): Promise<Output<Name>> {
    if (this.members.cluster === undefined) return this.call(operation, request, caller)
    try {
      if (this.members.hasLeader) return await this.call(operation, request, caller, leaderPatienceMs)
    } catch (error) {
      if (!isLeaderless(error)) throw error
    }
    return this.callReplica(operation, request, caller)
  }

  #send<Result>(sent: ShardRequest, options: CallOptions): Promise<Result> {
    return this.#router.call<ShardReply>(etcdShard, serviceName, sent, options).then(({ value }) => {
      this.access.note(sent, value)
      if ('failure' in value) throw new GrpcError(...value.failure)
      value.header.member_id = this.members.ownId ?? value.header.member_id
      this.lastHeader = value.header
      return value as Result
    }, translate)
  }
}

/** Whether a call failed because no leader, or no majority, answered in time. */
export function isLeaderless(error: unknown): boolean {
  return error instanceof GrpcError && leaderlessTexts.includes(error.message)
}

function translate(error: unknown): never {
  if (isOutOfSpace(error)) throw failures.noSpace()
  if (hasCode(error, 'engine.compacted')) throw failures.compacted()
  // The revision is appended but not committed, so to clients it is still in the future.
  if (hasCode(error, 'engine.not_yet')) throw failures.futureRevision()
  if (hasCode(error, 'engine.batch_too_large')) throw toGrpcError(error, status.resourceExhausted)
  if (hasCode(error, 'engine.corrupt')) throw toGrpcError(error, status.dataLoss)
  if (hasCode(error, 'routing.overloaded')) throw failures.tooManyRequests()
  if (hasCode(error, 'routing.unavailable')) throw failures.noLeader()
  // The outcome is unknown. Report a timeout, which etcd clients take to mean that a write may have been applied.
  if (inDoubtCodes.some((code) => hasCode(error, code))) throw failures.timeout()
  throw toGrpcError(error, status.unavailable)
}
