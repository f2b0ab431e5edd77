/** The contract between the shard host and the services that run on a shard. */

import type { Acknowledgement, Call, Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import type { LoadMeter } from './load.ts'
import type { SlotLocks } from './locks.ts'
import type { Ownership } from './ownership.ts'

export interface ShardRole {
  readonly role: 'leader' | 'follower'
  /** 0 outside a cluster. */
  readonly epoch: number
  /** Only a leader in a cluster has this. Every voting replica has synced the log up to the position `durableOnAll`. */
  readonly replication?: { readonly durableOnAll: number } | undefined
  /** Set while a recovered shard has too few replicas to acknowledge a write at any level but `one`. */
  readonly lacksCopies?: true | undefined
}

/** A shard in one role and epoch, and on a leader with one set of slots: a split restarts its services. */
export interface Shard extends ShardRole {
  readonly id: number
  readonly store: Store
  readonly clock: Clock
  readonly router: Router
  /** Aborted when this role ends. Asynchronous work must check it before it touches the store again. */
  readonly signal: AbortSignal
  /** Undefined for a shard that has never been part of a split. */
  readonly ownership: Ownership | undefined
  /** Guards the user keys against transactions that span shards. */
  readonly locks: SlotLocks
  /** The host counts the `slots` of each call; a service that has keys samples them. */
  readonly load: LoadMeter
  /** Set this to sync every commit, even where the store acknowledges writes before it syncs them. */
  durability?: 'always' | undefined
  owns(slot: number): boolean
  /** Another service of this shard, if it runs. */
  service(name: string): Service | undefined
  /** Resolves once everything written so far has committed. For writes outside a call, such as from a timer. */
  commit(acknowledgement?: Acknowledgement): Promise<void>
  /** As `commit`, and on disk even where the store acknowledges writes before it syncs them. */
  sync(): Promise<void>
  /** Logs a failure that has no caller to report it to. */
  reportError(error: unknown): void
}

/** Yields nothing after each step, and a promise while a step waits for a load. */
export type Sweep = Iterable<void> | Iterable<Promise<void> | undefined>

export interface Service<Request = unknown> {
  /**
   * Returns a value or a promise. A strong call reads and writes through `store.owner`; the host has started the turn and
   * holds the reply until it commits. Any other call must not write, and reads only published state.
   */
  call?(request: Request, call: Call<Request>): unknown
  /**
   * Whether a request is answered from `store.owner` alone and writes nothing. Its reply then waits for no commit, unless it
   * has read an uncommitted change or the leader has no lease.
   */
  isRead?(request: Request): boolean
  /** Whether a shard that lacks copies must refuse the request. Without this method, it refuses all that are not `isRead`. */
  isWrite?(request: Request): boolean
  /** Whether the reply leaves at once, because it says nothing that its caller relies on before a later call confirms it. */
  isProvisional?(request: Request): boolean
  /**
   * Whether `call` may be abandoned at a miss and repeated after the load. It must then change nothing in memory before
   * its first write or `Loads.forbidRestart`. If a request is not restartable, its disk reads block the thread unless
   * they go through `loadAndRun`.
   */
  isRestartable?(request: Request): boolean
  /** Reads the keys that a restartable request names, with `gather`, so that they load together. */
  load?(request: Request): void
  /** Requests that return the same value here run in arrival order, even if one of them waits for a load. */
  orderOf?(request: Request): string | number | undefined
  /** Called about every 100 ms. The host commits what it writes. Reads belong in `runInBackground`. */
  tick?(): void
  /** After a split: deletes, in short steps, records of other slots that are not in `slotKeyspaces`. */
  sweep?(): Sweep
  /** Before a planned role change: ends long polls, and resolves when replies that bypass `call` have been sent. */
  drain?(): void | Promise<void>
  /** Cancels timers and ends pending calls. Must not write: the store may already be a follower. */
  stop?(): void
}

export interface ServiceDefinition<Instance extends Service = Service> {
  readonly name: string
  /** The service's own shard. Default: every shard that owns slots. */
  readonly shard?: number
  /** Whether it also runs on followers, for session and eventual reads. */
  readonly onFollowers?: boolean
  /** Keyspaces whose keys start with their slot (u16, big-endian). A split divides them, and copies all others whole. */
  readonly slotKeyspaces?: readonly number[]
  /** Builds the service's memory from the store. */
  start(shard: Shard): Instance
  /**
   * Pins the log that the service will need. It is called before each change of a replica's role, and on each tick of a
   * replica that runs no services, such as a learner.
   */
  retainLog?(replica: Pick<Shard, 'store' | 'epoch' | 'clock' | 'router'>): void
}
