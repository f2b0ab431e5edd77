/** The public types of actors. Times are Unix milliseconds and durations are milliseconds. */

import type { StandardSchema } from '@orbitkv/store'

export interface KeyListOptions {
  readonly prefix?: string
  /** Continues after this key, in the direction of the listing. */
  readonly after?: string
  readonly reverse?: boolean
  /** Default: 100. */
  readonly limit?: number
}

export interface KeyReader {
  get<Value = unknown>(key: string): Value | undefined
  /** In the order of the keys' UTF-8 bytes. */
  list<Value = unknown>(options?: KeyListOptions): { key: string; value: Value }[]
}

/** Values that belong to one actor and are read only when asked for. */
export interface ActorKeys extends KeyReader {
  set(key: string, value: unknown): void
  delete(key: string): void
}

/** Give exactly one of `after`, `at` and `cron`, or `every` alone or with `after` or `at`. */
export interface ReminderOptions {
  /** Default: the name of the reminder. */
  readonly method?: string
  readonly args?: readonly unknown[]
  readonly after?: number
  readonly at?: Date | number
  readonly every?: number
  /** Five fields, or six with seconds first. */
  readonly cron?: string
  /** Of `cron`. Default: UTC. */
  readonly timeZone?: string
  /** For missed times: fire `once` (the default), fire `all` of them, or `skip` those later than `grace`. */
  readonly late?: 'once' | 'all' | 'skip'
  /** Default: one minute. */
  readonly grace?: number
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

/** What a method works with. All changes take effect together when it returns, and none if it throws. */
export interface ActorContext<State> {
  readonly id: string
  state: State
  readonly keys: ActorKeys
  /** Not stored and not rolled back; lasts as long as the activation. */
  readonly memory: Record<string, unknown>
  readonly lease: ActorLease
  /** Aborted when the call ends, as at its deadline or at a leader change. */
  readonly signal: AbortSignal
  now(): number
  /** Calls another actor now. That call commits on its own, even if this one fails later. */
  call<Type extends ActorType>(type: Type, id: string): ActorReference<Type>
  /** Sends a message if this call succeeds. It runs exactly once, in order with others from this sender. */
  send<Type extends ActorType>(type: Type, id: string): MessageReference<Type>
  /** Sets or replaces the reminder of this name. */
  remind(name: string, options: ReminderOptions): void
  cancelReminder(name: string): void
  emit(name: string, data?: unknown): void
  /** In a reentrant method, lets other calls run until the promise settles. */
  wait<Value>(promise: PromiseLike<Value>): Promise<Value>
  /** Deletes the actor when the call succeeds. Its messages are still delivered. */
  delete(): void
}

export type Methods<State> = Record<string, (ctx: ActorContext<State>, ...args: never[]) => unknown>
export type Views<State> = Record<string, (ctx: ViewContext<State>, ...args: never[]) => unknown>

export interface ActorDefinition<State, M = Methods<State>, V = Views<State>> {
  readonly name: string
  /** The state of an actor that has none stored. */
  readonly state: (id: string) => State
  readonly methods: M
  /** Synchronous reads for queries. A view that returns undefined leaves its actor out. */
  readonly views?: V
  /** Of the state. Default: 1. */
  readonly version?: number
  /** `migrations[n]` turns a state of version n - 1 into one of version n. */
  readonly migrations?: Readonly<Record<number, (state: never) => unknown>>
  /** Checks each changed state. */
  readonly schema?: StandardSchema<unknown>
  /** For a method, one schema per argument. The method receives their outputs. */
  readonly inputs?: Readonly<Record<string, readonly StandardSchema<unknown>[]>>
  /** The methods that let other calls run during `ctx.call` and `ctx.wait`; true for all. */
  readonly reentrant?: boolean | readonly string[]
  /** How long a call may run, and how long it may wait in the mailbox. Default: 30,000. */
  readonly timeout?: number
  /** How often a message or reminder is tried before it becomes a dead letter. Default: 10. */
  readonly attempts?: number
  /** The wait after the first failed attempt; it doubles up to one minute. Default: 100. */
  readonly retryDelay?: number
  /** How many events each actor keeps. Default: 1,000. */
  readonly eventsMax?: number
  readonly onActivate?: (ctx: ActorContext<NoInfer<State>>) => unknown
  /** Not called after a crash or an unplanned leader change. */
  readonly onDeactivate?: (ctx: ActorContext<NoInfer<State>>) => unknown
}

/** Any result of `defineActor`. */
export interface ActorType {
  readonly name: string
  readonly state: (id: string) => unknown
  readonly methods: object
  readonly views?: object
}

type Arguments<F> = F extends (ctx: never, ...args: infer Args) => unknown ? Args : never
type Result<F> = F extends (...args: never) => infer Value ? Awaited<Value> : never
type ViewsOf<Type extends ActorType> = NonNullable<Type['views']>

export type StateOf<Type extends ActorType> = ReturnType<Type['state']>

export type ActorReference<Type extends ActorType> = {
  readonly [Name in keyof Type['methods']]: (
    ...args: Arguments<Type['methods'][Name]>
  ) => Promise<Result<Type['methods'][Name]>>
}

export type MessageReference<Type extends ActorType> = {
  readonly [Name in keyof Type['methods']]: (...args: Arguments<Type['methods'][Name]>) => void
}

export interface ActorCallOptions {
  /** A repeated call with this key gets the recorded reply or error, for at least ten minutes. */
  readonly idempotencyKey?: string
  /** How long the caller waits. The call may still take effect afterwards. */
  readonly timeout?: number
}

export interface ListOptions {
  readonly prefix?: string | undefined
  /** Default: 1,000. */
  readonly limit?: number | undefined
  /** From the previous page. */
  readonly cursor?: string | undefined
}

export interface QueryOptions extends ListOptions {
  /** Instead of a prefix. Those that do not exist are left out. */
  readonly ids?: readonly string[] | undefined
  readonly at?: Date | undefined
}

/** In the order of the ids' UTF-8 bytes. A page with a cursor may have fewer actors than the limit, or none. */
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
  /** Failed attempts for this time. */
  readonly attempts: number
}

export interface DeadLetter {
  readonly time: number
  /** `message from TYPE/ID`, `message to TYPE/ID` or `reminder NAME`. */
  readonly source: string
  readonly method: string
  readonly args: unknown[]
  readonly error: { readonly code: string; readonly message: string }
}

export interface ActorInfo {
  readonly type: string
  readonly id: string
  readonly shard: number
  readonly exists: boolean
  /** As stored, without migrations. */
  readonly state?: unknown
  readonly version?: number | undefined
  /** Counts of keys, undelivered messages and waiting calls. */
  readonly keys: number
  readonly outbox: number
  readonly mailbox: number
  /** Absent while the actor is inactive. */
  readonly lease?: ActorLease | undefined
  /** The first 100 by name, and the newest 100. */
  readonly reminders: ReminderInfo[]
  readonly deadLetters: DeadLetter[]
}

export interface TypeInfo {
  readonly name: string
  readonly version: number
  readonly methods: string[]
  readonly views: string[]
}

export interface ActorEvent {
  /** Pass it as `from` to continue after this event. */
  readonly id: string
  readonly name: string
  readonly data?: unknown
  readonly time: number
}

export interface SubscribeOptions {
  /** The id of an event, or `start` for the oldest that is kept. Default: now. */
  readonly from?: string | undefined
}

export interface ActorSubscription extends AsyncIterableIterator<ActorEvent>, AsyncDisposable {
  /** Resolves once every later event will be delivered. */
  readonly ready: Promise<void>
  /** Continues after the events taken so far. */
  readonly resumeFrom: string | undefined
  close(): void
}

/** The same for embedded and remote actors. */
export interface Actors {
  get<Type extends ActorType>(type: Type, id: string, options?: ActorCallOptions): ActorReference<Type>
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
  query<Type extends ActorType>(type: Type, options?: QueryOptions): Promise<QueryPage<StateOf<Type>>>
  query(type: string, options?: ViewQueryOptions): Promise<QueryPage<unknown>>
  list(type: ActorType | string, options?: ListOptions): Promise<ActorPage<ActorSummary>>
  inspect(type: ActorType | string, id: string, options?: { readonly at?: Date | undefined }): Promise<ActorInfo>
  /** Removes state, keys, reminders, events and dead letters. Resolves to whether the actor existed. */
  delete(type: ActorType | string, id: string, options?: ActorCallOptions): Promise<boolean>
  subscribe(type: ActorType | string, id: string, options?: SubscribeOptions): ActorSubscription
  types(): Promise<TypeInfo[]>
}

export interface ViewQueryOptions extends QueryOptions {
  readonly view?: PropertyKey | undefined
  readonly args?: readonly unknown[] | undefined
}
