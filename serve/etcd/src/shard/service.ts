/**
 * The etcd service, which runs on the shard that holds the etcd data. It is rebuilt from the store whenever the replica
 * becomes the leader or a follower.
 *
 * Strongly consistent calls run on the leader. The shard host delays each reply, including an error, until everything
 * that the operation saw has committed. Other calls run on any replica, read its committed state, and need no majority.
 */

import { type AccessRegistry, type AuditLog, accessErrors } from '@orbitkv/access'
import { GrpcError, status, toGrpcError } from '@orbitkv/grpc'
import type { Family } from '@orbitkv/metrics'
import { etcdShard } from '@orbitkv/routing'
import { type RandomUint32, realRandomUint32 } from '@orbitkv/runtime'
import { runInBackground, type Service, type ServiceDefinition, type Shard } from '@orbitkv/shard'
import { Accounts } from '../auth/accounts.ts'
import { changesUsers, describe, isGrant } from '../auth/audited.ts'
import { Authenticator, type Caller } from '../auth/authenticator.ts'
import { authOperations } from '../auth/operations.ts'
import { Refusal, Rights } from '../auth/rights.ts'
import { failures } from '../wire/failures.ts'
import type { ResponseHeader, TxnRequest } from '../wire/kv.ts'
import { Compaction } from './compaction.ts'
import { EventLog } from './event-log.ts'
import { Leases } from './leases.ts'
import { Maintenance } from './maintenance.ts'
import { StoreMetrics } from './metrics.ts'
import { dataOperations, readOperations } from './operations.ts'
import { PagedReads } from './paged-reads.ts'
import { State } from './state.ts'
import { flattenTxn } from './txn.ts'

export const serviceName = 'etcd'

export type ReplicaOperations = ReturnType<typeof readOperations> & { metrics(): { families: Family[] } }
type LeaderOperations = ReturnType<typeof dataOperations> & ReturnType<typeof authOperations>
export type Operations = ReplicaOperations & LeaderOperations

export interface ShardRequest {
  readonly operation: keyof Operations
  readonly request: unknown
  /** `server` for the listener's own requests, which need no rights. */
  readonly caller: Caller | 'server'
}

/**
 * The shard's reply. A GrpcError is returned as data in `failure`, because the router would keep only the message of a
 * thrown one. `user` is the caller's name, and `reason` says why the caller was refused.
 */
export type ShardReply = { readonly user?: string | undefined } & (
  | { readonly header: ResponseHeader }
  | { readonly failure: readonly [code: number, text: string]; readonly reason?: string }
)

export interface EtcdServiceOptions {
  readonly registry: AccessRegistry
  readonly retentionMs?: number
  readonly random?: RandomUint32
  /** Returns the size to which the store can grow, given its current size. Used only for metrics. */
  readonly quotaBytes?: (usedBytes: number) => number
}

/** The state and operations that one call uses. */
interface Scope {
  readonly state: State
  readonly authenticator: Authenticator
  readonly operations: Partial<Operations>
  /** Undefined where nothing is written. */
  readonly audit?: AuditLog
}

export function etcdService(options: EtcdServiceOptions): ServiceDefinition {
  const start = (shard: Shard): Service<ShardRequest> => (shard.role === 'leader' ? lead : follow)(shard, options)
  return { name: serviceName, shard: etcdShard, onFollowers: true, start }
}

/** Every operation reads before it changes anything, in the store or in memory. */
const isRestartable = (): boolean => true

/** A lease may still be renewed on a shard that lacks copies, so that its keys stay. */
function isWrite({ operation, request }: ShardRequest): boolean {
  if (operation === 'txn') {
    const operations = flattenTxn(request as TxnRequest).flatMap(({ success, failure }) => [...success, ...failure])
    return operations.some(({ request_put, request_delete_range }) => request_put ?? request_delete_range)
  }
  return /^(put|deleteRange|compact|lease(Grant|Revoke)|auth(En|Dis)able|(user|role)(Add|Delete|Change|Grant|Revoke).*)$/.test(
    operation,
  )
}

function lead(shard: Shard, options: EtcdServiceOptions): Service<ShardRequest> {
  const { registry, retentionMs = 0, random = realRandomUint32 } = options
  const state = State.open(shard.store, random)
  const leases = new Leases(shard, state, random)
  const events = new EventLog(shard, state)
  const compaction = new Compaction(shard, state, retentionMs)
  const maintenance = new Maintenance(shard, state)
  const metrics = new StoreMetrics(shard, options.quotaBytes)
  const accounts = new Accounts(state, registry.users)
  const authenticator = new Authenticator(state, accounts, registry, shard)
  let userChanges = 0
  const unsubscribe = registry.users.subscribe(() => userChanges++)
  const accessVersion = (): string => `${shard.epoch}.${accounts.revision}.${userChanges}`
  const partsOf = (state: State) => ({
    state,
    pages: new PagedReads(shard, state, compaction),
    maintenance,
    accessVersion,
  })
  const operations = {
    ...dataOperations({ ...partsOf(state), accounts, leases, events, compaction }),
    ...authOperations(accounts, authenticator, random, shard.signal),
  }
  const latest: Scope = { state, authenticator, operations, audit: registry.audit }
  const committedState = state.committed()
  const committed: Scope = { state: committedState, authenticator, operations: readOperations(partsOf(committedState)) }
  const documents = new CommitTracker(shard)
  state.onWrite = (what) => {
    if (what === 'keys') events.wake()
    if (what === 'document' || !documents.isCommitted) documents.noteWrite()
    metrics.timeCommit()
  }

  // A Range can read the committed state without waiting for pending writes, since none of those is acknowledged. The
  // exception is a pending change to the metadata or accounts: those are read from memory, which already reflects it.
  const isRead = ({ operation }: ShardRequest): boolean =>
    operation === 'range' && documents.isCommitted && state.owner.isCurrent
  return {
    isRead,
    isWrite,
    isRestartable,
    call(request, { consistency }) {
      if (consistency !== 'strong') return run(shard, request, () => replicaScope(shard, options, metrics, maintenance))
      return run(shard, request, () => (isRead(request) ? committed : latest))
    },
    tick() {
      leases.expire()
      compaction.tick()
      runInBackground(shard, authenticator, () => authenticator.tokens.sweep())
    },
    drain: () => events.wake(),
    stop() {
      unsubscribe()
      events.wake()
    },
  }
}

/** Tracks whether the writes passed to `noteWrite`, and the log that the leader inherited, have all committed. */
class CommitTracker {
  readonly #shard: Shard
  #pending: Promise<void> | undefined

  constructor(shard: Shard) {
    this.#shard = shard
    this.noteWrite()
  }

  get isCommitted(): boolean {
    return this.#pending === undefined
  }

  noteWrite(): void {
    const commit = this.#shard.commit()
    this.#pending = commit
    const clear = (): void => {
      if (this.#pending === commit) this.#pending = undefined
    }
    // After a failure, the next write tries again.
    commit.then(clear, () => {})
  }
}

function follow(shard: Shard, options: EtcdServiceOptions): Service<ShardRequest> {
  const metrics = new StoreMetrics(shard, options.quotaBytes)
  return { isRestartable, call: (request) => run(shard, request, () => replicaScope(shard, options, metrics)) }
}

/**
 * Builds the scope for a read of a replica's committed state. It is rebuilt for each call, because a follower is not
 * notified when the users or the metadata change.
 */
function replicaScope(shard: Shard, options: EtcdServiceOptions, metrics: StoreMetrics, own?: Maintenance): Scope {
  const state = State.ofReplica(shard.store)
  if (state === undefined) throw failures.noLeader()
  const pages = new PagedReads(shard, state)
  const maintenance = own ?? new Maintenance(shard, state)
  return {
    state,
    authenticator: new Authenticator(state, new Accounts(state, options.registry.users), options.registry, shard),
    operations: {
      ...readOperations({ state, pages, maintenance, accessVersion: () => 'unknown' }),
      metrics: () => ({ families: metrics.families(state) }),
    },
  }
}

function run(
  shard: Shard,
  { operation, request, caller }: ShardRequest,
  scopeOf: () => Scope,
): ShardReply | Promise<ShardReply> {
  let user: string | undefined
  const fail = (error: unknown): ShardReply => {
    if (!(error instanceof GrpcError)) throw error
    const failure = [error.status, error.message] as const
    return error instanceof Refusal ? { failure, user: error.user, reason: error.reason } : { failure, user }
  }
  try {
    const { state, authenticator, operations, audit } = scopeOf()
    const rights = caller === 'server' ? Rights.unrestricted : authenticator.rightsOf(caller)
    user = rights.name
    const succeed = (body: unknown = {}): ShardReply => {
      const { clusterId, revision } = state
      const reply = body as { header: ResponseHeader; user: string }
      reply.header = { cluster_id: clusterId, member_id: clusterId, revision, raft_term: shard.epoch + 1 }
      reply.user = rights.name
      return reply
    }
    const operate = (): unknown => operations[operation]!(request as never, rights)
    // The listener records the result, but it learns none if the call times out or its node stops.
    const isAudited = audit?.write !== undefined && caller !== 'server' && rights.isAdmin && changesUsers(operation)
    if (isAudited) {
      const by = { user, address: caller.peer.address }
      audit.record({ ...describe(operation, request), ...by, outcome: 'allowed' }, shard.clock.now())
    }
    const onceOnRecord = (isOnRecord: boolean): unknown => {
      if (!isOnRecord) throw toGrpcError(accessErrors.not_audited(), status.unavailable)
      shard.signal.throwIfAborted()
      return operate()
    }
    const body = isAudited && isGrant(operation) ? audit.sync().then(onceOnRecord) : operate()
    // No await here: the header must carry the revision that the operation saw.
    return body instanceof Promise ? body.then(succeed, fail) : succeed(body)
  } catch (error) {
    return fail(error)
  }
}
