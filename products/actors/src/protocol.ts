/** Requests to the actor service of a shard, and its replies. Users' values travel as JSON text. */

import type { PlainError } from '@orbitkv/routing'

export const serviceName = 'actors'

export interface ActorName {
  readonly type: string
  readonly id: string
}

export interface Idempotency {
  readonly key: string
  readonly retainMs: number
}

/** Replies with the result's text. */
export interface CallRequest extends ActorName {
  readonly kind: 'call'
  readonly method: string
  readonly args: string
  readonly idempotency?: Idempotency | undefined
  /** Present for a nested call. */
  readonly origin?: Origin
}

export interface Origin {
  /** The actors that stay busy until this call returns, outermost first. */
  readonly chain: readonly ActorName[]
  readonly depth: number
}

/** Replies with `true` or `false` as text. */
export interface DeleteRequest extends ActorName {
  readonly kind: 'delete'
  readonly idempotency?: Idempotency | undefined
}

export interface Message {
  readonly sequence: number
  readonly method: string
  readonly args: string
}

/** The oldest undelivered messages of one sender, in order. */
export interface DeliverRequest extends ActorName {
  readonly kind: 'deliver'
  readonly sender: ActorName
  readonly messages: readonly Message[]
}

export interface DeliverReply {
  /** So many have run or become dead letters. */
  readonly done: number
  /** Present if the next one failed. */
  readonly retryMs?: number
}

export interface QueryRequest {
  readonly kind: 'query' | 'list'
  readonly type: string
  /** Sorted. If absent, the actors with the prefix. */
  readonly ids?: readonly string[] | undefined
  readonly prefix: string
  readonly after: string | undefined
  readonly limit: number
  readonly view?: string | undefined
  readonly args?: string
  readonly time?: number | undefined
}

export interface QueryReply {
  readonly rows: (readonly [id: string, value: string])[]
  /** The last id that was looked at, if more follow. */
  readonly last: string | undefined
}

export interface InspectRequest extends ActorName {
  readonly kind: 'inspect'
  readonly time: number | undefined
}

/** A long poll. `now` replies at once with the current position. */
export interface EventsRequest extends ActorName {
  readonly kind: 'events'
  readonly after: number | 'now' | 'start'
  readonly waits: boolean
}

export interface EventsReply {
  /** The position before the first of the events. */
  readonly after: number
  readonly events: { readonly sequence: number; readonly name: string; readonly time: number; readonly data: string }[]
}

/** Replies with the actor's edges in the wait-for graph. */
export interface WaitsRequest extends ActorName {
  readonly kind: 'waits'
}

export interface WaitsReply {
  /** What the call that occupies the actor is waiting for. */
  readonly callees: readonly ActorName[]
  /** The actors whose nested calls wait in its mailbox. */
  readonly callers: readonly ActorName[]
}

export type ActorRequest =
  | CallRequest
  | DeleteRequest
  | DeliverRequest
  | QueryRequest
  | InspectRequest
  | EventsRequest
  | WaitsRequest

/** How a call ended. */
export type Outcome = { readonly result: string } | { readonly error: PlainError }

export function labelOf({ type, id }: ActorName): string {
  return `${type}/${id}`
}
