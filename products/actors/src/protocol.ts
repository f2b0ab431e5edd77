/** Requests to the actor service of a shard, and its replies. Users' values travel as JSON text. */

import { fromPlainError, type PlainError } from '@orbitkv/routing'
import type { RunStatus } from './api/types.ts'
import type { ClientRequest } from './protocol-clients.ts'

export const serviceName = 'actors'

export interface ActorName {
  readonly type: string
  readonly id: string
}

export interface Idempotency {
  readonly key: string
  readonly retainMs: number
  /** From this time on, a shard refuses the call unless it has its receipt. */
  readonly deadline?: number | undefined
  /**
   * Whether the client generated the key and this is its first attempt. If so, no reply is stored for a call that
   * changes nothing. A retry must omit this flag: otherwise the retry could report that nothing changed, and the
   * delayed first attempt could still take effect afterwards.
   */
  readonly isAutomatic?: boolean | undefined
  /**
   * Whether the key is random, and known only to the client library that generated it. Presenting it then proves that a
   * retry or cancellation is from the same caller, whatever its credentials have become.
   */
  readonly isSecret?: boolean | undefined
  /**
   * Counts the failures of the calling run, if this call came last before the latest. A reply from an earlier round is not reused if
   * the call changed nothing.
   */
  readonly round?: number | undefined
  /**
   * The key under which an interrupted attempt may have made this call, before its method had become a run. If the callee knows that
   * key, the call is a repetition.
   */
  readonly formerKey?: string | undefined
  /** Nothing repeats the call unless it becomes a run, so only then does it get a receipt. */
  readonly isOnlyForRun?: true | undefined
  /** The starts of the digests of the keys under which earlier attempts of a step called this method. None may have written. */
  readonly replaces?: readonly string[] | undefined
}

/** The sender of an external request. */
export interface Sender {
  readonly credentials?: string | undefined
  readonly user?: string | undefined
  readonly connection?: string | undefined
  /** The headers of its HTTP request or WebSocket handshake, as JSON text. */
  readonly headers?: string | undefined
  /** Whether it has come through a handler or with a token. */
  readonly isVisitor?: boolean | undefined
  /** Tells its WebSocket or HTTP request from those of others who have the same headers. */
  readonly visit?: string | undefined
  /** The caller of the stream that this one resumes. */
  readonly resumedAs?: string | undefined
}

/** Calls a method. The reply is its result as JSON text. */
export interface CallRequest extends ActorName, Sender {
  readonly kind: 'call'
  readonly method: string
  readonly args: string
  readonly idempotency?: Idempotency | undefined
  /** The idempotency key of the caller's previous call, which must run first. */
  readonly after?: string | undefined
  /** Identifies the call's streamed output. */
  readonly streamId?: string | undefined
  /** Asks for a `PositionedReply`, where the shard knows the position. */
  readonly wantsPosition?: boolean | undefined
  /** Present for a nested call. */
  readonly origin?: Origin
  /** The W3C trace context of the caller's span, if the call is traced. */
  readonly traceparent?: string | undefined
  /** The W3C `tracestate` that came with it, of at most 512 characters. */
  readonly tracestate?: string | undefined
  /** How many messages, reminders and runs the trace has passed through. */
  readonly traceHops?: number | undefined
}

/** A result, and the sequence number of the actor's last event as of that result. */
export interface PositionedReply {
  readonly result: string
  readonly position: number
}

export interface Origin {
  /** The calling actors that stay locked until this call returns, outermost first. This is used to detect deadlocks. */
  readonly chain: readonly ActorName[]
  readonly depth: number
  readonly parent?: Parent | undefined
  /** After how long a call that waits for another run is stored as a queued run. */
  readonly queueMs?: number | undefined
  /** Comes with `queueMs`, and tells the parent from a later run with the same id. */
  readonly parentSequence?: number | undefined
  /** The parent is cancelled, so the call fails instead of becoming a run. */
  readonly isCancelled?: boolean | undefined
  /** The tokens of the methods that wait for this call, also through children. */
  readonly holders?: readonly string[] | undefined
}

/** A run that waits without memory if its call becomes a run. The reply is then `runMarker`, and `signal` follows at the end. */
export interface Parent extends ActorName {
  readonly run: string
  readonly signal: string
  /** It holds its actor meanwhile. */
  readonly holds?: true
}

/** Deletes an actor. The reply is the text `true` or `false`, for whether it existed. */
export interface DeleteRequest extends ActorName {
  readonly kind: 'delete'
  readonly idempotency?: Idempotency | undefined
}

/** Cancels the waiting or running call that has this idempotency key. The reply says whether there was one. */
export interface CancelRequest extends ActorName, Sender {
  readonly kind: 'cancel'
  readonly idempotency: Idempotency
}

export interface Message {
  readonly trace?: Trace | undefined
  readonly sequence: number
  readonly method: string
  readonly args: string
  /** The token of the parent that waits for its sender, and so lets it in. */
  readonly holders?: readonly string[] | undefined
  /** When the message was sent. */
  readonly time: number
}

/** Delivers one sender's oldest undelivered messages to this actor, in order. */
export interface DeliverRequest extends ActorName {
  readonly kind: 'deliver'
  readonly sender: ActorName
  readonly messages: readonly Message[]
  /** `DeliverReply.tried` of the last delivery. */
  readonly tried?: number | undefined
  /** The next messages after `tried`, if that lies beyond `messages`. They can only overtake the first message. */
  readonly later?: readonly Message[] | undefined
}

export interface DeliverReply {
  /** The number of messages that have run or become dead letters. */
  readonly done: number
  /** The retry delay, if the next message failed. */
  readonly retryMs?: number
  /** Present if the next message waits for a run. The messages up to this sequence number have had their chance to overtake it. */
  readonly tried?: number
}

/**
 * Tells an actor what its senders and callers will not send again, so that it can forget it.
 */
export interface AcknowledgeRequest extends ActorName {
  readonly kind: 'acknowledge'
  /** The last message of each sender that has no more for this actor. */
  readonly messages: readonly { readonly sender: ActorName; readonly sequence: number; readonly time: number }[]
  /** The digests of the idempotency keys of nested calls. */
  readonly calls: readonly string[]
}

/** Asks a sender whether a message is still in its outbox. */
export interface PendingRequest extends ActorName {
  readonly kind: 'pending'
  readonly receiver: ActorName
  readonly sequence: number
}

export interface QueryRequest {
  readonly kind: 'query' | 'list'
  readonly type: string
  /** Sorted ids. If absent, the query selects actors by prefix. */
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
  /** The last id that was scanned, if more follow. */
  readonly last: string | undefined
}

export interface InspectRequest extends ActorName {
  readonly kind: 'inspect'
  readonly time: number | undefined
}

/** Asks for the actor's edges in the wait-for graph, for deadlock detection. */
export interface WaitsRequest extends ActorName {
  readonly kind: 'waits'
  /** Asks only for `queuedCallers`, of the place with this token. */
  readonly holder?: string
  /** Asks only whether this run `wantsChild`. */
  readonly parent?: QueuedParent
}

export interface WaitsReply {
  /** The actors that the running call is waiting for. */
  readonly callees: readonly ActorName[]
  /** The actors whose nested calls wait in its mailbox. */
  readonly callers: readonly ActorName[]
  /** The `Origin.holders` of the calls and runs that are queued behind `holder`. */
  readonly queuedCallers?: readonly string[]
  readonly wantsChild?: boolean
}

/** The parent of a child that has waited for its turn, and has yet to begin. */
export interface QueuedParent extends Parent {
  readonly sequence: number
}

/** Asks for a page of the shard's dead letters, in key order. */
export interface LettersRequest {
  readonly kind: 'letters'
  readonly type: string | undefined
  readonly id: string | undefined
  /** The key to continue after, in hexadecimal. */
  readonly after: string | undefined
  readonly limit: number
}

export interface LettersReply {
  /** Each letter is JSON text. */
  readonly rows: (readonly [key: string, letter: string])[]
  /** The last key that was looked at, if more may follow. */
  readonly last: string | undefined
}

/** Sends a dead letter again as a new message, or drops it. Replies with whether the letter existed. */
export interface SettleRequest extends ActorName {
  readonly kind: 'resend' | 'drop'
  readonly letter: string
}

/** Reads or changes a run by its id. The reply to a change says whether it found the run. */
export interface RunRequest extends ActorName {
  readonly kind: 'run'
  readonly run: string
  /** The reply to `find` has the result as text. */
  readonly action: 'get' | 'find' | 'cancel' | 'retry' | { readonly name: string; readonly value: string }
  readonly force?: boolean | undefined
  readonly idempotency?: Idempotency | undefined
}

/** Asks for a page of the shard's runs, or with a limit of 0 for their counts. */
export interface RunsRequest extends Pick<LettersRequest, 'type' | 'after' | 'limit'> {
  readonly kind: 'runs'
  readonly status: RunStatus | undefined
  readonly olderThan: number | undefined
}

export interface RunsReply extends LettersReply {
  readonly counts: Partial<Record<RunStatus, number>>
  /** The shard has indexed some runs of format 4 instead. Ask again. */
  readonly isIndexing?: true
}

export interface CensusRequest {
  readonly kind: 'census'
}

export type CensusReply = (readonly [type: string, actors: number])[]

/** Runs one step of deleting the actors of a type that is no longer defined, and the undelivered messages to them. */
export interface PurgeRequest {
  readonly kind: 'purge'
  readonly type: string
  /** The cursor from the previous reply, or undefined for the first step. */
  readonly cursor: string | undefined
}

export interface PurgeReply {
  readonly actors: number
  readonly messages: number
  /** Absent after the last step. */
  readonly cursor: string | undefined
}

export type ActorRequest =
  | CallRequest
  | DeleteRequest
  | CancelRequest
  | DeliverRequest
  | AcknowledgeRequest
  | PendingRequest
  | QueryRequest
  | InspectRequest
  | ClientRequest
  | WaitsRequest
  | LettersRequest
  | SettleRequest
  | RunRequest
  | RunsRequest
  | CensusRequest
  | PurgeRequest

/** How a call ended. */
export type Outcome = { readonly result: string } | { readonly error: PlainError }

/** Returns the result, or throws the error. */
export function resultOf(outcome: Outcome): string {
  if ('error' in outcome) throw fromPlainError(outcome.error)
  return outcome.result
}

export function labelOf({ type, id }: ActorName): string {
  return `${type}/${id}`
}

/** The context that a message, reminder or run keeps of the traced job that made it. */
export type Trace = Pick<CallRequest, 'traceparent' | 'tracestate' | 'traceHops'>
