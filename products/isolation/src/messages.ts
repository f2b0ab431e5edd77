/**
 * The protocol between a server and a runner (its child process for actor code). Both are always the same release. Each
 * message is one line of JSON. The messages of one event loop turn are sent in a single write.
 */

import type {
  ActorName,
  AuthorizeStart,
  Cause,
  InstanceStart,
  TurnStart,
  TypeManifest,
  ViewStart,
} from '@orbitkv/actors/runner'
import type { PlainError } from '@orbitkv/routing'

/** The file descriptors of the pipes in the runner process. */
export const pipes = {
  /** From the server to the runner, read by the runner's event loop. */
  commands: 3,
  /** From the runner to the server, with blocking writes. Replies to the runner's reads return on the same pipe. */
  reports: 4,
  /** Carries alarms from the runner's watchdog thread to the server. */
  alarms: 5,
} as const

/** Indexes into the `Int32Array` that a runner shares with its watchdog thread. */
export const cells = {
  /** Changes whenever the event loop turns or a task starts. */
  heartbeat: 0,
  /** Incremented before and after each blocking pipe operation, so it is odd while the runner waits for the server. */
  pipeWaits: 1,
  /** The last task that was started, or `closed` while no task may start. */
  lastStarted: 2,
  /** The task whose code is running and has not yet returned or reached its first `await`; 0 if there is none. */
  starting: 3,
  count: 4,
} as const
export const closed = -1

/** The name of the runner's global function that returns a `CodeLocation`. */
export const locatorName = 'orbitkv.locate'
/** A batch of messages longer than this is written at once, instead of at the end of the event loop iteration. */
export const batchCharsMax = 256 * 1024
export const watchMs = 250
/**
 * A runner that is blocked for this long gets no more work, and its unstarted tasks go back to the server for a retry.
 */
export const stallMs = 1000

/**
 * The user's own files as they were loaded. A replacement runner loads these, even if the files on disk have changed.
 */
export interface Sources {
  /** Resolved URLs, keyed by importing URL and specifier. */
  readonly urls: Record<string, string>
  readonly files: Record<string, { readonly format: string; readonly source: string }>
}

export interface RemoteError extends PlainError {
  readonly trace?: string
  readonly causes?: readonly Cause[]
}

export type Answer = { readonly value?: unknown } | { readonly error: RemoteError }

/** The task that running code belongs to. If the task has ended, the code is a timer or promise that it left behind. */
export interface Origin {
  readonly task: number
  readonly type: string
  readonly id: string
  readonly method: string
}

export interface CodeLocation {
  readonly origin?: Origin | undefined
  readonly trace?: string | undefined
}

export type Work =
  | { readonly kind: 'turn'; readonly instance: number; readonly start: TurnStart; readonly now: number }
  /** Ends when a step of this task, which is aborted next, has settled. */
  | { readonly kind: 'watch'; readonly origin: Origin; readonly step: number }
  | { readonly kind: 'view'; readonly start: ViewStart }
  | { readonly kind: 'authorize'; readonly start: AuthorizeStart }
  | { readonly kind: 'error'; readonly actor: ActorName; readonly method: string; readonly error: RemoteError }
  | { readonly kind: 'authenticate'; readonly type: string; readonly input: string }

export type Command =
  | {
      readonly kind: 'load'
      readonly path: string
      readonly serverUrl: string
      readonly sources: Sources | undefined
      readonly traceMs: number
      readonly inspectPort: number | undefined
    }
  | { readonly kind: 'open'; readonly instance: number; readonly start: InstanceStart }
  | { readonly kind: 'close'; readonly instance: number }
  /** Tasks are numbered in the order in which they are sent. */
  | { readonly kind: 'start'; readonly task: number; readonly work: Work }
  | { readonly kind: 'abort'; readonly task: number; readonly error: RemoteError }
  | { readonly kind: 'answer'; readonly question: number; readonly answer: Answer }
  /**
   * Lets a runner start tasks again after its watchdog stopped it from doing so. Tasks up to `lastSent` that had not
   * started have been taken back by the server.
   */
  | { readonly kind: 'reopen'; readonly lastSent: number }

export type Read = 'getKey' | 'listKeys' | 'connections' | 'reminders' | 'runId' | 'runs'
/** Unlike a read, a question does not block the runner. */
export type Question = 'call' | 'resume' | 'checkpoint' | 'loadKeys' | 'untilDue' | 'failStalled'

export type Report =
  | { readonly kind: 'loaded'; readonly types: readonly TypeManifest[]; readonly sources: Sources }
  | { readonly kind: 'not_loaded'; readonly error: RemoteError; readonly sources: Sources }
  | { readonly kind: 'ended'; readonly task: number; readonly answer: Answer }
  | { readonly kind: 'read'; readonly task: number; readonly read: Read; readonly args: readonly unknown[] }
  | {
      readonly kind: 'ask'
      readonly task: number
      readonly question: number
      readonly about: Question
      readonly args: readonly unknown[]
    }
  | { readonly kind: 'suspend'; readonly task: number }
  | { readonly kind: 'stream'; readonly task: number; readonly text: string; readonly step: number | undefined }
  /** Reports an unhandled rejection, an uncaught exception or a call to `process.exit`. */
  | { readonly kind: 'stray'; readonly reason: string; readonly location: CodeLocation }
  /** Reports that another task's code is about to run. Sent only while tracing, which follows an unexplained crash. */
  | { readonly kind: 'entered'; readonly origin: Origin | undefined }

export interface Alarm extends CodeLocation {
  /** How long the event loop has been blocked; 0 once it is running again. */
  readonly blockedMs: number
  /** The task whose code is running and has not yet returned or reached its first `await`; 0 if there is none. */
  readonly starting: number
  /** Set when the watchdog has just stopped the runner from starting tasks. Tasks after this one will not start. */
  readonly lastStarted?: number | undefined
}

/** Returns a handler that splits the chunks of a pipe into messages. */
export function readLines<Message>(receive: (message: Message) => void): (chunk: string) => void {
  let partial = ''
  return (chunk) => {
    const lines = chunk.split('\n')
    lines[0] = partial + lines[0]
    partial = lines.pop() as string
    for (const line of lines) receive(JSON.parse(line))
  }
}

export function lineOf(message: Command | Report | Answer | Alarm): string {
  return `${JSON.stringify(message)}\n`
}
