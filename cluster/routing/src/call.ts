/** A call to a service on a shard. Requests and values are plain data that survives structured cloning. */

import type { Eventually } from '@orbitkv/base'
import type { SlotMap } from './slot-map.ts'

/**
 * `strong` runs on the leader and is linearizable. The other two are for reads of committed state on any replica:
 * `session` on one that has reached `minRevision`, `eventual` on any.
 */
export type Consistency = 'strong' | 'session' | 'eventual'

/** How many replicas must have a write before it is acknowledged. */
export type Acknowledgement = 'one' | 'quorum' | 'all'

export interface Call<Request = unknown> {
  readonly shard: number
  readonly service: string
  readonly request: Request
  readonly consistency: Consistency
  readonly minRevision: number
  readonly acknowledgement: Acknowledgement
  /** The shard refuses the call unless it owns all of these. */
  readonly slots?: readonly number[] | undefined
  /** Asks for the reply's `times`. */
  readonly isTimed?: true
}

/** Where a request's time on a shard went, in milliseconds. */
export class StepTimes {
  /** Time spent waiting for an earlier request that must run first. */
  queuedMs = 0
  loadingMs = 0
  /** Includes the waits inside a service, such as for a lock or an actor's mailbox. */
  runningMs = 0
  committingMs = 0
}

export interface Reply<Value = unknown> {
  readonly value: Value
  /** A revision of the shard that includes all that the call read and wrote: the next `minRevision` of a session. */
  readonly revision: number
  /** Present only for a timed call. */
  readonly times?: StepTimes
}

/** Takes calls: a shard host, or a channel to one. */
export interface Endpoint {
  /** With `isRepeatable`, the caller sends the same call again if its outcome is unknown. */
  call(call: Call, isRepeatable?: boolean): Promise<Reply>
  /** Of a host in this thread: like `call`, but it returns a promise only if the call waits or fails. */
  callAtOnce?(call: Call): Eventually<Reply>
}

/** Knows where shards are now. */
export interface Locator {
  readonly slots: SlotMap
  /** The shard's leader, or its nearest replica. Undefined while none is known. */
  locate(shard: number, replica: 'leader' | 'any'): Endpoint | undefined
}
