/** The contract between the shard host and the services that run on a shard. */

import type { Acknowledgement, Call, Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'

export interface ShardRole {
  readonly role: 'leader' | 'follower'
  /** 0 outside a cluster. */
  readonly epoch: number
}

/** A shard in one role and epoch. */
export interface Shard extends ShardRole {
  readonly id: number
  readonly store: Store
  readonly clock: Clock
  readonly router: Router
  /** Aborted when this role ends. Asynchronous work must check it before it touches the store again. */
  readonly signal: AbortSignal
  /** Resolves once everything written so far has committed. For writes outside a call, such as from a timer. */
  commit(acknowledgement?: Acknowledgement): Promise<void>
  /** Logs a failure that has no caller to report it to. */
  reportError(error: unknown): void
}

export interface Service<Request = unknown> {
  /**
   * Returns a value or a promise. A strong call reads and writes through `store.owner`; the host has started the turn and
   * holds the reply until it commits. Any other call must not write, and reads only published state.
   */
  call?(request: Request, call: Call<Request>): unknown
  /** Called about every 100 ms. The host commits what it writes. */
  tick?(): void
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
  /** Builds the service's memory from the store. */
  start(shard: Shard): Instance
}
