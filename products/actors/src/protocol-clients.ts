/**
 * The requests that gateways send to shards for their clients' event subscriptions, streamed output and connections.
 */

import type { ActorName, Sender } from './protocol.ts'

/** A long poll for an actor's events. With `after: 'now'`, the reply has only the current position. */
export interface EventsRequest extends ActorName, Sender {
  readonly kind: 'events'
  readonly after: number | 'now' | 'start'
  readonly waits: boolean
  /** Set if an earlier request has already authenticated the subscribers that this poll serves. */
  readonly isAdmitted?: boolean
  /** Set if an open subscription is authenticated again: the last result of `authenticate`. */
  readonly admittedAs?: string | undefined
  /** Also requests the streamed output after this cursor, which is `now`, `start` or an earlier `mark`. */
  readonly mark?: string | undefined
}

export interface EventsReply {
  /** The position before the first of the events. */
  readonly after: number
  readonly events: StoredEvent[]
  readonly time: number
  /** `eventsBefore` is the number of this reply's events that precede the chunk. */
  readonly output?: (OutputChunk & { readonly eventsBefore: number })[] | undefined
  readonly mark?: string | undefined
  /** The result of `authenticate`, in the reply to a subscriber's first request. */
  readonly caller?: string | undefined
  /** The type has `authorize`, so the gateway must check each subscriber before it passes the page on. */
  readonly isGuarded?: boolean
}

/** An open subscription or connection. `caller` is the result of `authenticate`, as JSON text. */
export interface Reader {
  readonly kind: 'subscribe' | 'connect'
  readonly caller: string | undefined
  readonly isVisitor?: boolean | undefined
}

/** Asks whether readers may still receive the actor's events. The reply has the refusal of each, or null. */
export interface AuthorizeRequest extends ActorName {
  readonly kind: 'authorize'
  readonly readers: readonly Reader[]
}

export interface StoredEvent {
  readonly sequence: number
  readonly name: string
  readonly time: number
  readonly data: string
  /** The id of the only connection that receives the event, if it is private. */
  readonly to?: string | undefined
}

/** The data of one call of `ctx.stream`. */
export interface OutputChunk {
  readonly call: string
  /** Starts at 0 in each attempt of the call. */
  readonly index: number
  readonly text: string
  /** `mark` is the cursor after the chunk. */
  readonly attempt?: string | undefined
  readonly step?: string | undefined
  readonly mark?: string | undefined
}

/**
 * A long poll for the output of one call. `mark` is the cursor from the previous reply, or empty to read from the
 * start.
 */
export interface OutputRequest extends ActorName {
  readonly kind: 'output'
  readonly call: string
  readonly mark: string
  readonly waits: boolean
}

export interface OutputReply {
  readonly output: OutputChunk[]
  readonly mark: string
}

/**
 * `connect` creates a connection, or takes over an existing one for a new `holder`. `release` ends it after a grace
 * period, unless another holder has taken it over.
 */
export interface ConnectionRequest extends ActorName, Sender {
  readonly kind: 'connect' | 'release'
  readonly connection: string
  /** Identifies the subscription that currently uses the connection. It changes when the client reconnects. */
  readonly holder: string
  /** The position of a subscription that asked for new events only. */
  readonly after?: number | undefined
}

/** The position at which the subscription must start instead, if it has fallen far behind while it waited. */
export type ConnectReply = number | undefined

/**
 * Renews the leases of a gateway's connections. If any have ended, the shard replies at once with their ids. Otherwise
 * it delays an empty reply until the next renewal is due.
 */
export interface RenewRequest extends ActorName {
  readonly kind: 'renew'
  readonly connections: readonly string[]
}

export type ClientRequest = EventsRequest | AuthorizeRequest | OutputRequest | ConnectionRequest | RenewRequest
