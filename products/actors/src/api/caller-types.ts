/** The public types for calling, subscribing to and administering actors, either embedded or through a client. */

/// <reference lib="esnext.disposable" preserve="true" />

import type { RunInfo, Runs } from './run-types.ts'
import type { Arguments, Result } from './storable.ts'
import type { ActorLease, ActorReference, ActorType, ConnectionInfo, DeadLetter, StateOf } from './types.ts'

export type ViewsOf<Type extends ActorType> = NonNullable<Type['views']>

type TypesOf<Type> = Type extends { readonly types?: infer Types } ? NonNullable<Types> : unknown
export type InternalOf<Type> = Type extends { readonly internal?: infer Internal }
  ? [NonNullable<Internal>] extends [true]
    ? string
    : [NonNullable<Internal>] extends [readonly (infer Name extends string)[]]
      ? string extends Name
        ? never
        : Name
      : never
  : never

/** A reference to an actor without its `internal` methods, which only other actors and reminders can call. */
export type PublicReference<Type extends ActorType> = Omit<ActorReference<Type>, InternalOf<Type>>

export type OutputOf<Type> = TypesOf<Type> extends { readonly output: infer Data } ? Data : unknown

/** An event of an actor. If the type declares its events, this is a union discriminated by `name`. */
export type EventOf<Type> =
  TypesOf<Type> extends { readonly events: infer Events }
    ? {
        [Name in keyof Events & string]: ActorEvent & { readonly name: Name; readonly data: Events[Name] }
      }[keyof Events & string]
    : ActorEvent

/**
 * Credentials for the actor type's `authenticate`. If this is a function, it is invoked for each actor call and each
 * time a subscription reconnects, and may be asynchronous.
 */
export type Credentials = string | (() => string | undefined | PromiseLike<string | undefined>)

export interface OutputInfo {
  /** Identifies the call, to distinguish the output of concurrent calls. It is the id of the run. */
  readonly call: string
  /**
   * The chunk's index in the call's output. It restarts at 0 if the call runs again, for example after a failover. The
   * receiver should then discard the call's earlier output.
   */
  readonly index: number
  /** Differs each time `index` starts at 0. */
  readonly attempt?: string | undefined
  /** The step that sent the chunk. Each step counts its output from 0. */
  readonly step?: string | undefined
}

export type OnOutput<Output = unknown> = (data: Output, info: OutputInfo) => void

export interface ActorCallOptions<Output = unknown> {
  /**
   * Makes the call safe to repeat. For `idempotencyTtl`, a call with the same key returns the recorded reply or error
   * instead of running again.
   */
  readonly idempotencyKey?: string
  /** How long the key lasts after the call has ended, in milliseconds, up to 30 days. Default: ten minutes. */
  readonly idempotencyTtl?: number | undefined
  /** How long the caller waits, in milliseconds. The call may still take effect afterwards. */
  readonly timeout?: number
  /** Aborting this signal stops waiting for the result, and cancels the call unless it has already committed. */
  readonly signal?: AbortSignal | undefined
  readonly credentials?: Credentials | undefined
  /** Receives what the method passes to `ctx.stream`, before the call resolves. */
  readonly onOutput?: OnOutput<Output> | undefined
}

export interface ListOptions {
  readonly prefix?: string | undefined
  /** The most actors in a page. Default: 1,000. */
  readonly limit?: number | undefined
  /** The cursor of the previous page. */
  readonly cursor?: string | undefined
}

export interface QueryOptions extends ListOptions {
  /** The actors to read, instead of a prefix. Ids that do not exist are left out. */
  readonly ids?: readonly string[] | undefined
  readonly at?: Date | undefined
}

/**
 * A page of actors, sorted by the UTF-8 bytes of their ids. More may follow whenever `cursor` is present, even if the
 * page is short or empty.
 */
export interface ActorPage<Row> {
  readonly actors: Row[]
  readonly cursor?: string | undefined
}

export type QueryPage<Value> = ActorPage<{ readonly id: string; readonly value: Value }>

export interface ActorSummary {
  readonly id: string
  readonly version: number
  readonly bytes: number
  readonly isActive: boolean
}

export interface ReminderInfo {
  readonly name: string
  readonly method: string
  readonly args: unknown[]
  readonly at: number
  readonly every?: number | undefined
  readonly cron?: string | undefined
  /** The number of failed attempts of the current firing. */
  readonly attempts: number
}

export interface ActorInfo {
  readonly type: string
  readonly id: string
  readonly shard: number
  readonly exists: boolean
  /** The state as stored, without migrations applied. */
  readonly state?: unknown
  readonly version?: number | undefined
  /** `keys`, `outbox` and `mailbox` count the actor's stored keys, undelivered messages and waiting calls. */
  readonly keys: number
  readonly outbox: number
  readonly mailbox: number
  /** Absent while the actor is inactive. */
  readonly lease?: ActorLease | undefined
  /** The first 100 reminders by name, and the newest 100 dead letters. */
  readonly reminders: ReminderInfo[]
  readonly deadLetters: DeadLetter[]
  readonly details?: ActorDetails | undefined
}

/** What an actor holds and does. Each list has at most 100 entries, and a `preview` is the start of a JSON text. */
export interface ActorDetails {
  /** The methods and hooks in progress. Several run only if they are reentrant or shared. */
  readonly running: { readonly method: string; readonly durationMs: number; readonly run?: string }[]
  /** The calls, messages, reminders and runs that wait for their turn, oldest first. Of each sender's messages, only the first is here. */
  readonly waiting?: { readonly method: string; readonly source: string; readonly reason: string }[]
  readonly runs?: RunInfo[]
  /** The exclusive method that holds the actor, and its run if it has become one. */
  readonly heldBy?: RunInfo['heldBy']
  readonly connectionCount: number
  readonly connections: ConnectionInfo[]
  readonly keys: { readonly key: string; readonly bytes: number; readonly preview: string }[]
  readonly outbox: { readonly to: string; readonly method: string; readonly time: number; readonly preview: string }[]
  /** Up to 20 of the shard's last 2,000 calls, newest first. */
  readonly recentCalls: RecentCall[]
}

export interface RecentCall {
  readonly method: string
  readonly endedAt: number
  /** The time in the mailbox and in the method. */
  readonly durationMs: number
  /** The error's code, if it failed. */
  readonly error?: string | undefined
}

export interface TypeInfo {
  readonly name: string
  readonly version: number
  readonly methods: string[]
  readonly views: string[]
  /** The methods that only actors and reminders may call. It is absent if there are none. */
  readonly internalMethods?: string[]
}

export interface ActorEvent {
  /** The event's id. Pass it as `from` to subscribe to the events after this one. */
  readonly id: string
  readonly name: string
  readonly data?: unknown
  readonly time: number
}

export type ConnectionStatus = 'connecting' | 'connected' | 'reconnecting' | 'closed'

export interface SubscribeOptions<Output = unknown> {
  /** Called when the status changes, and after each failed attempt to connect. `error` is the cause, if there is one. */
  readonly onStatus?: ((status: ConnectionStatus, error?: unknown) => void) | undefined
  /**
   * Where to start: after the event with this id, or with `start` at the oldest stored event. Default: only new events.
   */
  readonly from?: string | undefined
  readonly credentials?: Credentials | undefined
  /**
   * Receives the streamed output of all calls, in order with the events. It is called only while the events are
   * iterated.
   */
  readonly onOutput?: OnOutput<Output> | undefined
  /** With `start`, `onOutput` first gets what the methods in progress have streamed so far. Default: `now`. */
  readonly outputFrom?: 'now' | 'start' | undefined
}

export interface ActorSubscription<Event = ActorEvent> extends AsyncIterableIterator<Event>, AsyncDisposable {
  /** Resolves once the subscription is active. Every event emitted after that is delivered. */
  readonly ready: Promise<void>
  /** The current position. Pass it as `from` in a new subscription to continue after the events consumed so far. */
  readonly resumeFrom: string | undefined
  readonly status: ConnectionStatus
  /** Ends the stream, and with it any `for await` loop over it. */
  close(): void
}

/** A subscription that the actor can see in `ctx.connections()`. It reconnects only while it is being iterated. */
export interface ActorConnection<Type extends ActorType = ActorType> extends ActorSubscription<EventOf<Type>> {
  /** A reference whose calls use the connection's credentials and set `ctx.connection`. */
  readonly actor: PublicReference<Type>
  /** Like `actor`, and each call also reports the id of the actor's last event as of its result, unless that is a recorded one. */
  positioned?(onPosition: (position: string) => void): PublicReference<Type>
}

export interface DeadLetterOptions {
  readonly type?: ActorType | string | undefined
  /** Lists only this actor's letters. Requires `type`. */
  readonly id?: string | undefined
  /** The most letters in a page. Default: 100. */
  readonly limit?: number | undefined
  readonly cursor?: string | undefined
}

export interface StoredDeadLetter extends DeadLetter {
  readonly type: string
  /** The id of the actor that holds the letter. */
  readonly actor: string
}

export interface DeadLetterPage {
  readonly letters: StoredDeadLetter[]
  readonly cursor?: string | undefined
}

export type DeadLetterName = Pick<StoredDeadLetter, 'type' | 'actor' | 'id'>

/**
 * Manages dead letters: messages and reminders that have failed permanently. `resend` and `drop` resolve to whether the
 * letter still existed.
 */
export interface DeadLetters {
  /** Lists one page of dead letters, of all actors or of one type or actor. */
  list(options?: DeadLetterOptions): Promise<DeadLetterPage>
  /** Delivers the letter again as a new message, with its attempt count reset. */
  resend(letter: DeadLetterName): Promise<boolean>
  /** Deletes the letter without delivering it. */
  drop(letter: DeadLetterName): Promise<boolean>
}

export interface StoredType {
  readonly name: string
  readonly actors: number
  /** False for a type that the module no longer defines. */
  readonly isHosted: boolean
}

/**
 * The interface of both embedded and remote actors. When you give an actor type by name, pass `typeof Definition` as
 * the type argument to get typed methods and events.
 */
export interface ActorOperations {
  /**
   * Returns a reference whose methods call the actor. The first call activates it, so it need not exist yet.
   *
   * @example
   * const total = await actors.get(Counter, 'visits').add(1)
   */
  get<Type extends ActorType>(
    type: Type['name'],
    id: string,
    options?: ActorCallOptions<OutputOf<Type>>,
  ): PublicReference<Type>
  get<Type extends ActorType>(type: Type, id: string, options?: ActorCallOptions<OutputOf<Type>>): ActorReference<Type>
  /** Calls a method by its name, without type checks. */
  call(
    type: ActorType | string,
    id: string,
    method: string,
    args?: readonly unknown[],
    options?: ActorCallOptions,
  ): Promise<unknown>
  /** Reads states or a view of them, without activating any actor. */
  query<Type extends ActorType, View extends keyof ViewsOf<Type>>(
    type: Type,
    options: QueryOptions & { readonly view: View; readonly args?: Arguments<ViewsOf<Type>[View]> },
  ): Promise<QueryPage<Exclude<Result<ViewsOf<Type>[View]>, undefined>>>
  /** Without a view, a `superjson` state is returned as plain JSON. */
  query(type: ActorType & { readonly codec: 'superjson' }, options?: QueryOptions): Promise<QueryPage<unknown>>
  query<Type extends ActorType>(type: Type, options?: QueryOptions): Promise<QueryPage<StateOf<Type>>>
  query(type: string, options?: ViewQueryOptions): Promise<QueryPage<unknown>>
  /** Lists one page of the stored actors of a type, without activating them. */
  list(type: ActorType | string, options?: ListOptions): Promise<ActorPage<ActorSummary>>
  /** Reads an actor's state, reminders and lease without activating it. With `at`, it reads a retained past state. */
  inspect(type: ActorType | string, id: string, options?: { readonly at?: Date | undefined }): Promise<ActorInfo>
  /** Removes state, keys, reminders, events and dead letters. Resolves to whether the actor existed. */
  delete(type: ActorType | string, id: string, options?: ActorCallOptions): Promise<boolean>
  /**
   * Streams the events that an actor emits, from now or from the position `from`.
   *
   * @example
   * for await (const { name, data } of actors.subscribe(Counter, 'visits')) console.log(name, data)
   */
  subscribe<Type extends ActorType>(
    type: Type | Type['name'],
    id: string,
    options?: SubscribeOptions<OutputOf<Type>>,
  ): ActorSubscription<EventOf<Type>>
  subscribe(type: ActorType | string, id: string, options?: SubscribeOptions): ActorSubscription
  /** Opens a subscription that the actor sees, in `onConnect`, `onDisconnect` and `ctx.connections()`. */
  connect<Type extends ActorType>(
    type: Type | Type['name'],
    id: string,
    options?: SubscribeOptions<OutputOf<Type>>,
  ): ActorConnection<Type>
  /** Describes the actor types that are hosted. */
  types(): Promise<TypeInfo[]>
  readonly deadLetters: DeadLetters
  /** The types that have stored actors. */
  storedTypes(): Promise<StoredType[]>
  /** Deletes the actors of a type that is no longer hosted, and the messages that wait for them. */
  purge(type: string): Promise<{ readonly actors: number; readonly messages: number }>
}

export interface ViewQueryOptions extends QueryOptions {
  readonly view?: PropertyKey | undefined
  readonly args?: readonly unknown[] | undefined
}

type AllMembers = ActorOperations & { readonly runs: Runs }

/**
 * The operations, and the further members that `More` names. The compiler compares two uses of this type by `More` alone. So
 * `Actors` is accepted wherever a type was inferred from `actorsOf`, although a mock of it needs no `runs`.
 */
type OperationsWith<in out More> = {
  [Name in keyof AllMembers as Name & (keyof ActorOperations | keyof More)]: AllMembers[Name]
}

/** The `ActorOperations` of embedded or remote actors, or of a test's mock. */
export interface Actors extends OperationsWith<object> {}

/** What `openActors`, `testActors` and `actorsOf` return: the `ActorOperations`, and `runs`, which has the type `Runs`. */
export interface ActorsWithRuns extends OperationsWith<{ runs?: true }> {}
