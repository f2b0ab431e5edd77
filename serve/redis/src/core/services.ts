/** The interfaces of the services that commands call. Higher layers implement them, and server/ wires them together. */

import type {
  AccessLimits,
  AccessRegistry,
  Denial,
  DenialLog,
  User,
  UserChange,
  Users,
  UsersFile,
} from '@orbitkv/access'
import type { WatchOptions } from '@orbitkv/store'
import type { Arguments } from '../protocol/arguments.ts'
import type { EventClass } from '../protocol/event-classes.ts'
import type { Call, Command } from './command.ts'
import type { Session, TrackingMode } from './session.ts'

/**
 * Authentication and permission checks, implemented in access/access.ts. A method that returns a string returns the
 * error reply, or undefined to allow the request.
 */
export interface AccessControl {
  readonly registry: AccessRegistry
  readonly users: Users
  readonly denials: DenialLog
  readonly denied: DenialCounts
  readonly limits: AccessLimits
  readonly file: UsersFile | undefined
  readonly isOpenToAll: boolean
  firstUserOf(session: Session): User
  limitsChanged(): void
  logIn(session: Session, name: string, password: Uint8Array, command: 'AUTH' | 'HELLO'): string | undefined
  /** Writes a command to the audit log. Call it for commands whose `isAudited` is set. */
  audit(command: Command, call: Call, outcome: 'allowed' | 'denied'): void
  auditUsers(session: Session, changes: readonly UserChange[]): void
  refusal(command: Command, call: Call): string | undefined
  refusalInTransaction(command: Command, call: Call): string | undefined
  refusalInScript(command: Command, call: Call): string | undefined
  refusalAfterWait(command: Command, call: Call): string | undefined
  allowsAlways(user: User, fullName: string): boolean
  denialOf(user: User, command: Command, args: Arguments, offset?: number): Denial | undefined
  /** Whether the user may read every key. */
  mayReadAll(user: User): boolean
}

/** The Lua script cache and runner, implemented in scripts/scripts.ts. */
export interface ScriptRunner {
  mayRunAll: boolean
  readonly isRunning: boolean
  readonly bytes: number
  readonly count: number
  find(digest: string): Script | undefined
  load(source: Uint8Array, isPinned: boolean): Script
  keep(source: Uint8Array): Script | undefined
  flush(): void
  run(call: Call, script: Script, first: number, keyCount: number, mayWrite: boolean): void
  limitAfterGuess(): void
  extend(ms: number): void
}

/** Keyspace notifications; implemented in notifications/notifications.ts. */
export interface KeyEvents {
  readonly isOn: boolean
  readonly classes: string
  change(text: string): (() => void) | string
  began(call: Call): void
  addEvent(call: Call, kind: EventClass, name: string, key: Uint8Array): void
  ended(command: Command, call: Call): void
  failed(call: Call): void
}

/** CLIENT TRACKING; implemented in notifications/tracking.ts. */
export interface KeyTracking {
  readonly counts: { clients: number; keys: number; items: number; prefixes: number }
  begin(session: Session, mode: TrackingMode): void
  forget(session: Session): void
  began(call: Call): void
  ended(command: Command, call: Call): void
  writing(command: Command, call: Call): void
  replaced(): void
}

/** ORBIT.WATCH; implemented in notifications/change-streams.ts. */
export interface ChangeFeeds {
  open(session: Session, keyspace: number, interest: WatchOptions): number
  close(session: Session, id: number): boolean
  forget(session: Session): void
}

/** Counts of access denials by reason. */
export interface DenialCounts {
  auth: number
  command: number
  key: number
  channel: number
  rate: number
}

export interface Script {
  /** The SHA-1 digest as 40 lowercase hexadecimal digits. */
  readonly digest: string
  readonly source: Uint8Array
  /** The source without its shebang line, if any. The newline is kept so that line numbers do not change. */
  readonly text: Uint8Array
  /** Approximate memory usage, counted against the limit on all scripts. */
  readonly bytes: number
  /** Undefined if the script has no shebang line. */
  readonly flags: ReadonlySet<string> | undefined
}

/** The store controls that DEBUG exposes to tests. */
export interface DebugStore {
  /** Whether expired keys are deleted in the background. They are invisible either way. */
  removesExpired: boolean
  /** Closes the store and reopens it from its files. No client command runs meanwhile. */
  reload?(): Promise<void>
}
