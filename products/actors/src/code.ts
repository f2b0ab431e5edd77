/**
 * The boundary between a shard (runtime/) and the users' code (runner/), which may be in another process.
 *
 * Only plain data crosses it, and users' values are text. The code reads through its host but never writes: a turn (one
 * run of a method or hook) returns its changes, and the shard stores them. So a turn can be dropped at any moment, with
 * nothing to undo.
 */

import type { KeyListOptions, TypeInfo } from './api/types.ts'
import type { HostedType } from './hosted-type.ts'
import type { ActorName } from './protocol.ts'
import type { NewReminder } from './schedule.ts'

/** The hosted definitions. A reload replaces them, so look a type up for each use. */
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
  /** The text of each row's value; empty for a row that the view leaves out. */
  view(start: ViewStart, keys: KeySource): string[] | Promise<string[]>
  /** Runs the type's `authenticate` on JSON text, and resolves to its result as JSON text. */
  authenticate(type: string, input: string): Promise<string>
}

export interface InstanceStart extends ActorName {
  readonly node: string
  readonly shard: number
  readonly epoch: number
  readonly grantedAt: number
  readonly idleTimeoutMs: number
}

/** The part of an activation that lives with the user's code. It holds `ctx.memory`. */
export interface Instance {
  /** The definition at the time the instance was opened. */
  readonly type: HostedType
  /**
   * `outdated`: a newer module has been loaded. `blocked`: its process is blocked, and another is free. `lost`: its process
   * has ended.
   */
  readonly status: 'current' | 'outdated' | 'blocked' | 'lost'
  /** Returns or throws at once if the code is in this process and the method is synchronous. */
  run(start: TurnStart, host: TurnHost): TurnResult | RunningTurn
  /** Releases the instance. Turns in progress continue. */
  close(): void
}

export interface StoredState {
  readonly version: number
  readonly text: string
}

export interface TurnStart {
  readonly isHook: boolean
  readonly method: string
  readonly args: string
  readonly caller?: string | undefined
  readonly connection?: string | undefined
  readonly stored: StoredState | undefined
}

export interface RunningTurn {
  /** Rejects with the method's failure, or with `TurnLost`. */
  readonly finished: Promise<TurnResult>
  /** Whether the turn is delayed by something other than its own code. That time does not count against its deadline. */
  readonly isHeldUp: boolean
  /** Aborts `ctx.signal` and ends the context. `finished` need not settle afterwards. */
  abort(reason: unknown): void
}

/** The turn's process exited, or was blocked by another actor's code. The turn can run again in a new instance. */
export class TurnLost extends Error {}

export interface TurnResult {
  readonly result: string
  /** Present if the state must be stored. */
  readonly state?: string | undefined
  readonly effects?: Effects | undefined
  readonly deletesActor: boolean
}

export interface Effects {
  /** Changed keys. An empty value is a deletion. */
  readonly keys: readonly KeyEntry[]
  /** Changed reminders. Null is a cancellation. */
  readonly reminders: readonly (readonly [name: string, change: ReminderChange | null])[]
  readonly messages: readonly OutgoingMessage[]
  readonly events: readonly EmittedEvent[]
}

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

export interface EmittedEvent {
  readonly name: string
  readonly data: string
  /** The only connection that receives it. */
  readonly to?: string | undefined
}

/** The stored keys of the actors of one type. */
export interface KeySource {
  /** Returns an empty string if the key does not exist. */
  getKey(id: string, key: string): string
  listKeys(id: string, range: KeyRange): KeyEntry[]
}

export interface KeyRange extends KeyListOptions {
  readonly prefix: string
  readonly reverse: boolean
  readonly limit: number
}

/** What a turn can ask of its shard. */
export interface TurnHost extends KeySource {
  now(): number
  /** The actor's connections, as JSON text. */
  connections(): string
  stream(text: string): void
  call(message: OutgoingMessage): Promise<string>
  /** Lets other calls of the actor run. */
  suspend(): void
  /**
   * Resolves once the turn holds the actor's lock again, with the current state if other calls have changed the state or the
   * keys.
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
