/** The requests by which gateways follow an actor for their clients: events, streamed output and connections. */

import type { ActorName, Sender } from './protocol.ts'

/** A long poll. `now` replies at once with the current position. */
export interface EventsRequest extends ActorName, Sender {
  readonly kind: 'events'
  readonly after: number | 'now' | 'start'
  readonly waits: boolean
  /** Set if an earlier request has already authenticated the subscribers that this poll serves. */
  readonly isAdmitted?: boolean
  /** Also requests the streamed output after this cursor, which is `now` or the `mark` of an earlier reply. */
  readonly mark?: string | undefined
}

/** A node of release 0.1.0 sends only `after` and `events`. */
export interface EventsReply {
  /** The position before the first of the events. */
  readonly after: number
  readonly events: StoredEvent[]
  readonly time?: number
  /** `eventsBefore` is the number of this reply's events that precede the chunk. */
  readonly output?: (OutputChunk & { readonly eventsBefore: number })[] | undefined
  readonly mark?: string | undefined
}

export interface StoredEvent {
  readonly sequence: number
  readonly name: string
  readonly time: number
  readonly data: string
  /** The one connection that may see it. */
  readonly to?: string | undefined
}

/** The data of one call of `ctx.stream`. */
export interface OutputChunk {
  readonly call: string
  /** Starts at 0 in each attempt of the call. */
  readonly index: number
  readonly text: string
}

/** A long poll for the output of one call. An empty `mark` reads from the start. */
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

/** `connect` creates the connection, or takes it over if it exists. `release` ends it soon, unless it was taken over. */
export interface ConnectionRequest extends ActorName, Sender {
  readonly kind: 'connect' | 'release'
  readonly connection: string
  /** Identifies the stream that carries the connection. */
  readonly holder: string
}

/**
 * Renews the connections that a gateway holds. The reply lists those that have ended, and is empty when the next renewal is
 * due.
 */
export interface RenewRequest extends ActorName {
  readonly kind: 'renew'
  readonly connections: readonly string[]
}

export type ClientRequest = EventsRequest | OutputRequest | ConnectionRequest | RenewRequest
