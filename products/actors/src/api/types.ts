/**
 * The public types for defining actors. It also re-exports those for calling them. Times are Unix milliseconds, and
 * durations are milliseconds.
 */

import type { StandardSchema } from '@orbitkv/store/typed-codec'
import type { ReminderInfo } from './caller-types.ts'
import type { Arguments, MaybeUnstorable, Refusal, Result, SurelyUnstorable, Unusable } from './storable.ts'

export type * from './caller-types.ts'
export type { PublicErrorOptions } from './public-error.ts'
export type * from './run-types.ts'
export type { Arguments as StorableArguments, Result as StorableResult } from './storable.ts'

export interface KeyListOptions {
  readonly prefix?: string
  /** Continues after this key, in the direction of the listing. */
  readonly after?: string
  readonly reverse?: boolean
  /**
   * The most entries to return. Without it, the listing is complete, or fails if it has more than 10,000. With `after`,
   * the default is a page of 10,000.
   */
  readonly limit?: number
}

export interface KeyReader {
  /** Returns the value, or undefined if the key does not exist. `Value` is not checked. */
  get<Value = unknown>(key: string): Value | undefined
  /** Lists entries sorted by the UTF-8 bytes of their keys. */
  list<Value = unknown>(options?: KeyListOptions): { key: string; value: Value }[]
}

/** An actor's own key-value storage. Unlike the state, values are loaded only on demand. */
export interface ActorKeys extends KeyReader {
  /** Stores a value. It commits with the call, and is discarded if the call fails. */
  set(key: string, value: unknown): void
  /** Removes a key when the call commits. */
  delete(key: string): void
}

/**
 * The schedule of a reminder. Give exactly one of `after`, `at` and `cron`, or give `every`, optionally with `after` or
 * `at` for the first firing.
 */
export interface ReminderOptions {
  /** The method to call. Default: the name of the reminder. */
  readonly method?: string
  readonly args?: readonly unknown[]
  readonly after?: number
  readonly at?: Date | number
  readonly every?: number
  /** A cron expression with five fields, or six with seconds first. */
  readonly cron?: string
  /** The time zone of `cron`. Default: UTC. */
  readonly timeZone?: string
  /**
   * What to do about missed times: fire `once` (the default), fire `all` of them, or `skip` those more than `grace`
   * late.
   */
  readonly late?: 'once' | 'all' | 'skip'
  /** How late a reminder with `late: 'skip'` may still fire. Default: one minute. */
  readonly grace?: number
  /**
   * Whether a recurring reminder keeps its next time if it is already set with the same method, arguments and
   * recurrence. Default: true in `onActivate` and for `cron`.
   */
  readonly keep?: boolean
}

/** The right of one node to run an actor. Each call renews it; a leader change ends it and raises `epoch`. */
export interface ActorLease {
  readonly node: string
  readonly shard: number
  readonly epoch: number
  readonly grantedAt: number
  readonly expiresAt: number
}

export interface ViewContext<State> {
  readonly id: string
  readonly state: State
  readonly keys: KeyReader
}

/** Type declarations that only the compiler reads, written as `types: {} as { events: { posted: Message } }`. */
export interface DeclaredTypes {
  /** The data of each event, by its name. */
  readonly events?: object
  /** The arguments of each method that a reminder may call. */
  readonly reminders?: object
  /** What `ctx.stream` sends. */
  readonly output?: unknown
}

export interface EmitOptions {
  /** The id of the one connection that receives the event. */
  readonly to: string
}

export type EmitArguments<Types> = Types extends { readonly events: infer Events }
  ? {
      [Name in keyof Events]: undefined extends Events[Name]
        ? [name: Name, data?: Events[Name], options?: EmitOptions]
        : [name: Name, data: Events[Name], options?: EmitOptions]
    }[keyof Events]
  : [name: string, data?: unknown, options?: EmitOptions]

type Timing<Args> = Omit<ReminderOptions, 'method' | 'args'> &
  ([] extends Args ? { readonly args?: Readonly<Args> } : { readonly args: Readonly<Args> })

export type RemindArguments<Types> = Types extends { readonly reminders: infer Reminders }
  ? {
      [Method in keyof Reminders]:
        | [name: Method, options: Timing<Reminders[Method]> & { readonly method?: undefined }]
        | [name: string, options: Timing<Reminders[Method]> & { readonly method: Method }]
    }[keyof Reminders]
  : [name: string, options: ReminderOptions]

export type Output<Types> = Types extends { readonly output: infer Data } ? Data : unknown

export interface ConnectionInfo<Caller = unknown> {
  readonly id: string
  /** The result of `authenticate` when the connection was opened. */
  readonly caller: Caller
  readonly since: number
}

/** The context of a method. All changes commit together when the method returns, and none if it throws. */
export interface ActorContext<State, Caller = unknown, Types = DeclaredTypes> {
  readonly id: string
  /** What `authenticate` returned. Undefined in messages, reminders and calls from other actors. */
  readonly caller: Caller | undefined
  /** The id of the connection through which the call came, if any. */
  readonly connection: string | undefined
  state: State
  readonly keys: ActorKeys
  /** Scratch data that lasts as long as the activation. It is neither stored nor rolled back. */
  readonly memory: Record<string, unknown>
  readonly lease: ActorLease
  /** Aborted when the call ends, for example at its deadline or at a leader change. */
  readonly signal: AbortSignal
  /** Returns the store's time in Unix milliseconds. It stands still in a step, message or reminder, so that each attempt gets the same. */
  now(): number
  /**
   * Returns a reference for calling another actor immediately. Such a call commits independently, even if this one
   * fails later.
   */
  call<Type extends ActorType>(type: Type, id: string): ActorReference<Type>
  /**
   * Returns a reference for sending one-way messages, which are sent only if this call succeeds. Each takes effect
   * exactly once, in order with this actor's other messages to the same receiver.
   */
  send<Type extends ActorType>(type: Type, id: string): MessageReference<Type>
  /**
   * Sets or replaces the reminder of this name.
   *
   * @example
   * import type { ActorContext } from 'orbitkv/actors'
   *
   * const expireLater = (ctx: ActorContext<unknown>) => ctx.remind('expire', { after: 30_000 })
   */
  remind(...reminder: RemindArguments<Types>): void
  /** Removes the reminder of this name, if there is one. If its reentrant method is in progress, that commits nothing. */
  cancelReminder(name: string): void
  /** The actor's reminders, sorted by name, including this call's changes. */
  reminders(): ReminderInfo[]
  /**
   * Publishes an event to subscribers when the call commits. The event is stored, so that they can resume from it.
   *
   * @example
   * import type { ActorContext } from 'orbitkv/actors'
   *
   * const post = (ctx: ActorContext<unknown>, text: string) => ctx.emit('posted', { text })
   */
  emit(...event: EmitArguments<Types>): void
  /** Sends data to the caller and the subscribers at once. It is not stored, and not retracted if the call fails. */
  stream(data: Output<Types>): void
  /** The actor's open connections, oldest first. */
  connections(): ConnectionInfo<Caller>[]
  /**
   * Ends a connection when the call succeeds. Its client receives the events emitted so far, and then fails with
   * `actors.disconnected` and does not reconnect.
   */
  disconnect(connection: string, reason?: string): void
  /** In a reentrant method, lets other calls run until the promise settles. */
  wait<Value>(promise: PromiseLike<Value>): Promise<Value>
  /** Deletes the actor when the call succeeds. Messages that it has sent are still delivered. */
  delete(): void
}

export interface ConnectionContext<State, Caller = unknown, Types = DeclaredTypes>
  extends ActorContext<State, Caller, Types> {
  readonly caller: Caller
  readonly connection: string
  /** True if `onConnect` runs only to admit a subscription. Its changes are discarded, and no `onDisconnect` follows. */
  readonly isSubscription?: boolean
}

export interface AuthorizationContext<State, Caller = unknown> extends ViewContext<Readonly<State>> {
  readonly caller: Caller
}

export type AccessRequest =
  | { readonly kind: 'call'; readonly method: string; readonly args: readonly unknown[] }
  | { readonly kind: 'subscribe' | 'connect'; readonly method?: undefined; readonly args?: undefined }

export interface AuthenticationRequest {
  /** The id of the actor. */
  readonly id: string
  /** The `credentials` that the caller passed. */
  readonly credentials: string | undefined
  /** The database user, if the caller used no token. */
  readonly user: string | undefined
  /**
   * The origin and headers of the caller's HTTP request or WebSocket handshake. It is absent for a call from the same
   * process, and for a page of another origin.
   */
  readonly request?: Request | undefined
  /** The decoded cookies of `request`, by name. */
  readonly cookies?: Readonly<Record<string, string | undefined>> | undefined
  /**
   * Present if the request has been admitted before, as when an open stream is checked again. `caller` is the hook's last answer. The
   * hook may return it to keep a guest or the holder of a ticket, and need not count the call as activity of a session.
   */
  readonly repetition?: { readonly caller: unknown } | undefined
}

export interface RetryPolicy {
  readonly attempts?: number
  readonly retryDelay?: number
}

export type ActorCodec = 'json' | 'superjson'

export type Methods<State, Caller = unknown, Types = DeclaredTypes, More = unknown> = Record<
  string,
  (ctx: ActorContext<State, Caller, Types> & More, ...args: never[]) => unknown
>
/** A test may call a definition's methods itself, with a context that has only the members of `ActorContext`. */
export type DirectMethods<M, Context> = {
  [Name in keyof M]: M[Name] extends (ctx: never, ...args: infer Args) => infer Value
    ? (ctx: Context, ...args: Args) => Value
    : never
}
export type Views<State> = Record<string, (ctx: ViewContext<State>, ...args: never[]) => unknown>

export interface ActorDefinition<
  State,
  M = Methods<State>,
  V = Views<State>,
  Caller = unknown,
  Types = DeclaredTypes,
  More = unknown,
> {
  readonly name: string
  /** Returns the initial state. A stored state gets each of its top-level properties that it lacks. */
  readonly state: (id: string) => State
  readonly methods: M
  /**
   * Synchronous read-only functions for `query`. If a view returns undefined, that actor is omitted from the results.
   */
  readonly views?: V
  /**
   * The methods that never overlap each other on one actor, from their first line to their end, through steps, waits and restarts.
   * They wait in order of arrival. Methods outside the list run between their steps. The list may also name the hook `onRequest`.
   */
  readonly exclusive?: readonly string[]
  /**
   * The methods that run at once, even during a step. They are synchronous and read the committed state. They may call `ctx.notify`
   * and `ctx.cancelRun`, and any other change fails with `actors.read_only`.
   */
  readonly shared?: readonly string[]
  /** Has no effect. */
  readonly strict?: true
  /** Has no effect. */
  readonly children?: 'wait'
  /** Has no effect. */
  readonly queueCalls?: true
  /** Has no effect. */
  readonly alwaysCompensate?: true
  /** Has no effect. */
  readonly reauthenticate?: true
  /** The version of the state's schema. Default: 1. */
  readonly version?: number
  /** `migrations[n]` turns a state of version n - 1 into one of version n. */
  readonly migrations?: Readonly<Record<number, (state: never) => unknown>>
  /**
   * `superjson` lets the state and keys hold Date, Map, Set, bigint and bytes. Any explicit codec enables stricter type
   * checks.
   */
  readonly codec?: ActorCodec
  readonly types?: Types
  /** Validates the state after each change. Its defaults and transformations apply, if their output passes it unchanged. */
  readonly schema?: StandardSchema<unknown>
  /** One schema per argument, by method name. The method receives the schemas' outputs. */
  readonly inputs?: Readonly<Record<string, readonly StandardSchema<unknown>[]>>
  /** The methods that let other calls run during `ctx.call` and `ctx.wait`, and between their steps; true for all. */
  readonly reentrant?: boolean | readonly string[]
  /** The methods that only actors and reminders can call; true for all. */
  readonly internal?: boolean | readonly string[]
  /**
   * By default, visitors see the text of a `PublicError` only, while your own code and database users see every error. With `all`,
   * everybody sees every error, and with `public` no external caller does.
   */
  readonly errors?: 'all' | 'public'
  /** How many calls of the type may run at once on a shard. Default: 10,000. */
  readonly concurrency?: number
  /** How long a call may run, and how long it may wait in the mailbox. Default: 30,000. */
  readonly timeout?: number
  /** How many times a message or reminder is tried before it becomes a dead letter. Default: 10. */
  readonly attempts?: number
  /** The delay after the first failed attempt. It doubles with each attempt, up to one minute. Default: 100. */
  readonly retryDelay?: number
  /** Overrides `attempts` and `retryDelay` for individual methods. */
  readonly retry?: Readonly<Record<string, RetryPolicy>>
  /** How many events each actor keeps. Default: 1,000. */
  readonly eventsMax?: number
  /**
   * Authenticates an external call or subscription, and refuses it by throwing, or by returning undefined, null, false
   * or an empty string. Any other result becomes `ctx.caller`. Declare
   * it before `methods`, so that its type is inferred. A network error, or an error with `retry: 'later'`, reports an
   * outage instead, and the client tries again.
   */
  readonly authenticate?: (
    request: AuthenticationRequest,
  ) => Caller | undefined | null | false | PromiseLike<Caller | undefined | null | false>
  /**
   * The property of the result of `authenticate` that identifies a caller, such as `user`. A call with an
   * `idempotencyKey` can then be repeated or cancelled after other properties have changed. Default: the whole result.
   */
  readonly callerId?: string
  /**
   * Allows an external call, subscription or connection by returning true. It runs before each call, and again before
   * an open stream receives more events. It must be synchronous and change nothing.
   */
  readonly authorize?: (ctx: NoInfer<AuthorizationContext<State, Caller>>, request: AccessRequest) => boolean
  /** Runs when the actor is loaded into memory, before its first call. */
  readonly onActivate?: (ctx: NoInfer<ActorContext<State, Caller, Types> & More>) => unknown
  /** Runs before the actor leaves memory, except after a crash or an unplanned leader change. */
  readonly onDeactivate?: (ctx: NoInfer<ActorContext<State, Caller, Types> & More>) => unknown
  /** Runs when a client connects or subscribes. Throw to refuse it. */
  readonly onConnect?: (ctx: NoInfer<ConnectionContext<State, Caller, Types> & More>) => unknown
  /** Called once for each connection that `onConnect` accepted. */
  readonly onDisconnect?: (ctx: NoInfer<ConnectionContext<State, Caller, Types> & More>) => unknown
  /**
   * Whether a request for `onRequest` passes `authenticate` and `authorize`, to which it is a call of the method `onRequest`. If it is
   * `public`, the hook must check the sender itself. A definition with `onRequest` and one of those hooks must set it.
   */
  readonly webhooks?: 'authenticated' | 'public'
  /** Answers a plain HTTP request, such as a webhook, and commits like a method. */
  readonly onRequest?: (
    ctx: NoInfer<ActorContext<State, Caller, Types> & More>,
    request: Request,
  ) => Response | PromiseLike<Response>
  /** Runs when a message, reminder or run has failed permanently. */
  readonly onDeadLetter?: (ctx: NoInfer<ActorContext<State, Caller, Types> & More>, letter: DeadLetter) => unknown
  /**
   * Receives each failure of a method or hook, for an error tracker. `error.cause` is what the code threw. Nothing
   * waits for it, and it cannot change the outcome.
   */
  readonly onError?: (
    error: Error & { readonly code: string },
    call: { readonly id: string; readonly method: string },
  ) => unknown
}

/** The definition fields whose literal types are preserved, because callers' types depend on their exact values. */
export interface Literals<Name, Internal, Codec> {
  readonly name: Name
  readonly internal?: Internal
  readonly codec?: Codec
}

/** Type checks that apply only to definitions with a `codec` or `types`, so that older definitions still compile. */
export type DefinitionCheck<State, M, Types, Codec> = Refusal<
  | (ActorCodec extends Codec ? never : MaybeUnstorable<State, Codec, 'state'> | UnstorableInMethods<M>)
  | (DeclaredTypes extends Types ? never : MaybeUnstorable<Types, 'superjson', 'types'>),
  'cannot be stored as JSON'
> &
  (Types extends { readonly reminders: infer Reminders }
    ? Refusal<UnmatchedReminders<Reminders, M>, 'needs a method that takes its arguments'>
    : unknown)

/**
 * For a definition without a codec, makes every use of the definition a compile error if its state can never be stored
 * as JSON. Reporting the error in `defineActor` itself would also reject generic states, which the compiler cannot
 * evaluate. The check is inside a property, because at the top level it would leave the methods of a generic
 * definition unresolved too.
 */
export type StateCheck<State, Codec> = ActorCodec extends Codec
  ? { readonly problem?: NoProblem & Unusable<SurelyUnstorable<State, 'state'>> }
  : { readonly codec: Codec }

export type NoProblem = { readonly checked?: true }

type UnstorableInMethods<M> = {
  [Name in keyof M & string]:
    | MaybeUnstorable<Arguments<M[Name]>[number], 'superjson', `an argument of ${Name}`>
    | MaybeUnstorable<Result<M[Name]>, 'superjson', `the result of ${Name}`>
}[keyof M & string]

/**
 * The declared reminders that have no method with matching arguments. The check passes while `M` still accepts any
 * name, as it does in the compiler's first pass, before the methods are inferred.
 */
type UnmatchedReminders<Reminders, M> = string extends keyof M
  ? never
  : {
      [Name in keyof Reminders & string]: Reminders[Name] extends Readonly<Arguments<M[Name & keyof M]>>
        ? never
        : `the reminder ${Name}`
    }[keyof Reminders & string]

/** Any result of `defineActor`. */
export interface ActorType {
  readonly name: string
  readonly state: (id: string) => unknown
  readonly methods: object
  readonly views?: object
  /** Exists only at compile time; see `StateCheck`. */
  readonly problem?: (NoProblem & { readonly reason?: undefined }) | undefined
}

export type StateOf<Type extends ActorType> = ReturnType<Type['state']>

export type ActorReference<Type extends ActorType> = {
  readonly [Name in keyof Type['methods']]: (
    ...args: Arguments<Type['methods'][Name]>
  ) => Promise<Result<Type['methods'][Name]>>
}

export type MessageReference<Type extends ActorType> = {
  readonly [Name in keyof Type['methods']]: (...args: Arguments<Type['methods'][Name]>) => void
}

export interface DeadLetter {
  readonly id: string
  readonly time: number
  /** What failed: `message from TYPE/ID`, `message to TYPE/ID`, `reminder NAME` or `run ID`. */
  readonly source: string
  readonly method: string
  readonly args: unknown[]
  readonly error: { readonly code: string; readonly message: string; readonly stack?: string }
}
