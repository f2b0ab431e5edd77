/**
 * The interface between a shard (runtime/) and user code (runner/), which may run in another process.
 *
 * Only plain data crosses this boundary, with user values encoded as text. User code reads through a `TurnHost` but
 * never writes. Instead, a turn (one run of a method or hook) returns its changes, and the shard stores them. A turn
 * can therefore be abandoned at any moment, with nothing to undo.
 */

import type { PlainError } from '@orbitkv/routing'
import type { AccessRequest, KeyListOptions, RunSummary, TypeInfo } from './api/types.ts'
import type { HostedType } from './hosted-type.ts'
import type { Checkpoint, Continuation, NestedCall, Progress, RunStart } from './journal-types.ts'
import type { ActorName } from './protocol.ts'
import type { Reader } from './protocol-clients.ts'
import type { NewReminder } from './schedule.ts'

/**
 * The loaded actor definitions. Reloading the module replaces them, so look up a type each time instead of keeping it.
 */
export interface ActorCode {
  /** Whether the code runs in another process, so that the shard survives its crash. */
  readonly isIsolated: boolean
  /** Incremented by each reload. */
  readonly generation: number
  find(type: string): HostedType | undefined
  /** Throws `actors.unknown_type`. */
  get(type: string): HostedType
  describe(): TypeInfo[]
  open(start: InstanceStart): Instance
  /**
   * Runs a view over a page of actors. Returns each actor's value as JSON text, or an empty string if the view omits
   * it.
   */
  view(start: ViewStart, keys: KeySource): string[] | Promise<string[]>
  /** Runs the type's `authenticate` on JSON text, and resolves to its result as JSON text. */
  authenticate(type: string, input: string): Promise<string>
  /** Runs the type's `onError`. */
  reportError(actor: ActorName, method: string, error: Error): Promise<void>
  /** Runs the type's `authorize` for each of an actor's readers. Returns the refusal of each, or null. */
  authorize(start: AuthorizeStart, keys: KeySource): Refusals | Promise<Refusals>
}

export interface InstanceStart extends ActorName {
  readonly node: string
  readonly shard: number
  readonly epoch: number
  readonly grantedAt: number
  readonly idleTimeoutMs: number
}

/** The part of an active actor that lives in the process of the user code. It holds `ctx.memory`. */
export interface Instance {
  /** The definition at the time the instance was opened. */
  readonly type: HostedType
  /**
   * The instance is `outdated` if a newer module has been loaded, `blocked` if its process is stuck while another is
   * free, and `lost` if its process has exited.
   */
  readonly status: 'current' | 'outdated' | 'blocked' | 'lost'
  /**
   * Runs a method or hook. It returns the result, or throws, synchronously if the code is in this process and the
   * method is synchronous.
   */
  run(start: TurnStart, host: TurnHost): TurnResult | RunningTurn
  /** Releases the instance. Turns in progress continue. */
  close(): void
}

export interface StoredState {
  readonly version: number
  readonly text: string
  /** The properties that it has been given, and that calls have removed. A state of an earlier release has no such record. */
  readonly removed?: readonly string[] | undefined
}

/**
 * Marks a turn for an external caller, which `authorize` must allow: a call, or a run of `onConnect`. With `subscribe`,
 * that run only admits a subscription.
 */
export type Access = AccessRequest['kind']

export interface TurnStart {
  readonly isHook: boolean
  readonly method: string
  readonly args: string
  readonly caller?: string | undefined
  readonly connection?: string | undefined
  readonly access?: Access | undefined
  readonly stored: StoredState | undefined
  /** Present if the turn continues a stored run. */
  readonly run?: RunStart | undefined
  readonly isShared?: true | undefined
  /**
   * Present if the turn is shared only on trial. The method passes if it only signals or cancels runs. If it does nothing:
   * - `call`: it passes.
   * - `read`: it passes if it looks like a read, since an earlier call is waiting.
   * - `signal`: it does not pass.
   * - `ordered`: it does not pass, since an earlier call of its own caller is waiting.
   */
  readonly trial?: 'call' | 'read' | 'signal' | 'ordered' | undefined
  /** Some node of the cluster cannot read format 6 yet. */
  readonly isFormat5?: true | undefined
  /** Present for a message or reminder. */
  readonly draws?: Draws | undefined
}

/** What `ctx.random`, `ctx.uuid` and `ctx.now` follow from in every attempt of a job. */
export interface Draws {
  readonly seed: string
  readonly time: number
}

export interface RunningTurn {
  /** Rejects with the method's failure, or with `TurnLost`. */
  readonly finished: Promise<TurnResult>
  /**
   * Whether the turn is delayed by something other than its own code. That time does not count against its deadline.
   */
  readonly isHeldUp: boolean
  /** Aborts `ctx.signal` and ends the context. `finished` need not settle afterwards. */
  abort(reason: unknown): void
  /** Call it just before `abort`. */
  watchStep?(index: number): StepWatch
}

export interface StepWatch {
  /** Settles once the function of the aborted step has settled, or its process has ended. */
  readonly finished: Promise<unknown>
  abort?(reason: unknown): void
}

/** The turn's process exited, or was blocked by another actor's code. The turn can run again in a new instance. */
export class TurnLost extends Error {
  /** False if the turn's code is known not to have started. */
  readonly mayHaveRun: boolean

  constructor({ mayHaveRun = true } = {}) {
    super()
    this.mayHaveRun = mayHaveRun
  }
}

export interface TurnResult {
  readonly result: string
  /** Present if the state must be stored. */
  readonly state?: string | undefined
  /** The properties of the initial state that `state` lacks. */
  readonly removed?: readonly string[] | undefined
  /** The method is not declared async, and has returned a promise. */
  readonly isPromised?: true | undefined
  readonly effects?: Effects | undefined
  readonly deletesActor: boolean
  /** Describes the work that the method has left unfinished, or whose failure it has not seen. */
  readonly dropped?: string | undefined
}

export interface Effects {
  /** Changed keys. An empty value is a deletion. */
  readonly keys: readonly KeyEntry[]
  /** Changed reminders. Null is a cancellation, which interrupts the reminder's method. */
  readonly reminders: readonly (readonly [name: string, change: ReminderChange | null])[]
  readonly messages: readonly SentMessage[]
  readonly events: readonly EmittedEvent[]
  readonly runs: readonly RunChange[]
}

export type RunChange =
  | {
      readonly kind: 'start'
      readonly run: string
      readonly method: string
      readonly args: string
      readonly replace: boolean
    }
  | { readonly kind: 'signal'; readonly run: string; readonly name: string; readonly value: string }
  | { readonly kind: 'cancel'; readonly run: string }

export type KeyEntry = readonly [key: string, text: string]

export interface ReminderChange {
  readonly reminder: NewReminder
  readonly args: string
}

export interface OutgoingMessage {
  readonly target: ActorName
  readonly method: string
  readonly args: string
}

export interface SentMessage extends OutgoingMessage {
  /** Present if a later message to its receiver commits first. The number is unique in the turn. */
  readonly reservation?: number
  /** The message does not commit yet, and only keeps its reservation. Each checkpoint lists all such messages. */
  readonly isPending?: boolean
}

/** The name of the event that ends the connection to which it is sent. No user's event has NUL in its name. */
export const disconnectEvent = '\0disconnect'

export interface EmittedEvent {
  readonly name: string
  readonly data: string
  /** The only connection that receives it. */
  readonly to?: string | undefined
}

/** Read access to the stored keys (`ctx.keys`) of the actors of one type. */
export interface KeySource {
  /** A replay repeats what was accepted when it was recorded, so its options are not checked. */
  readonly isReplaying?: boolean
  /** Returns an empty string if the key does not exist. */
  getKey(id: string, key: string): string
  listKeys(id: string, range: KeyRange): KeyEntry[]
}

export interface KeyRange extends KeyListOptions {
  readonly prefix: string
  readonly reverse: boolean
  readonly limit: number
}

/** The operations that the shard provides to a running method or hook. */
export interface TurnHost extends KeySource {
  now(): number
  /** The actor's connections, as JSON text. */
  connections(): string
  /** The actor's stored reminders, or only the one with this name. */
  reminders(name?: string): [name: string, stored: ReminderChange][]
  /** The id that the turn has, or would have, as a stored run. */
  runId(): string
  runs(): RunSummary[]
  loadKeys(reads: readonly (string | KeyRange)[]): Promise<void>
  /** Resolves to undefined if the turn ends here: its run continues later, or the checkpoint has failed. */
  checkpoint(checkpoint: Checkpoint): Promise<Continuation | undefined>
  /**
   * Resolves to true at this time, or when the run gets a signal or is cancelled. A later call resolves it to false. Time 0 means the
   * next turn of the event loop.
   */
  untilDue(time: number | null): Promise<boolean>
  /** Fails the run that this turn has left waiting, because its method has gone on after the end of the turn. */
  failStalled(): Promise<void>
  /** `step` is the index of the step that sends it. */
  stream(text: string, step?: number): void
  /** `progress` becomes that of `RunStart` before the call is sent. */
  call(message: NestedCall, progress?: Progress): Promise<string>
  /** Releases the actor's lock, so that its other calls can run while a reentrant method waits. */
  suspend(): void
  /**
   * Reacquires the actor's lock. Resolves to the current state if other calls changed the state or keys meanwhile, and
   * otherwise to undefined.
   */
  resume(): Promise<{ readonly stored: StoredState | undefined } | undefined>
}

export interface ViewStart {
  readonly type: string
  /** The view to run. Without one, the value of a row is its migrated state. */
  readonly view: string | undefined
  readonly args: string
  readonly rows: readonly (StoredState & { readonly id: string })[]
}

export interface AuthorizeStart extends ActorName {
  readonly stored: StoredState | undefined
  readonly readers: readonly Reader[]
}

export type Refusals = (PlainError | null)[]
