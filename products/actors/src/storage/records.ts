/**
 * Encodes and reads the values of actor records. Spec: docs/formats/actors-v4.md
 *
 *   u8 format | header as JSON | 0a | the user's value as JSON, or nothing
 */

import { decodeText } from '@orbitkv/bytes'
import { type At, engineErrors, type Range, type RecordView } from '@orbitkv/engine'
import type { PlainError } from '@orbitkv/routing'
import type { ShardOwner } from '@orbitkv/store'
import { bytesMarker, typesMarker } from '../api/bytes.ts'
import type { FoundRun, RunName, RunSummary, StepInfo } from '../api/types.ts'
import { type Draws, disconnectEvent } from '../code.ts'
import type { SentCall } from '../journal-types.ts'
import type { Message, Outcome, Parent, Trace } from '../protocol.ts'
import { keyspaces } from './keys.ts'

/**
 * The tables that exist only from format 4 on. Timers and receipts may have format 4 too, and other records at most 3.
 */
const runTables: ReadonlySet<string> = new Set(['runs', 'steps', 'observations', 'signals', 'pages', 'finishedRuns'])

/** A reminder, the next delivery of the messages from one sender to one receiver, an erasure of keys, or a run. */
export interface Timer {
  /** Its time in the due index. */
  readonly dueAt: number
  /** The number of consecutive postponements. Each one lengthens the next delay. */
  readonly delays: number
  readonly reminder?: Reminder
  readonly isErasure?: true
  /** The id of the run that it continues, or deletes if that has failed. */
  readonly run?: string
  /** Set while an attempt to fire the reminder is in progress, so that a new leader counts that attempt as failed. */
  readonly isRunning?: true
  readonly draws?: Draws | undefined
  /** `DeliverReply.tried`, while the first message of a channel waits for a run. A new message makes the timer due. */
  readonly tried?: number | undefined
}

export interface Reminder {
  /** Distinguishes the reminder from an earlier one with the same name and time. */
  readonly sequence: number
  readonly method: string
  /** The scheduled time, which retries do not change. */
  readonly at: number
  readonly every?: number | undefined
  readonly cron?: string | undefined
  readonly timeZone?: string | undefined
  readonly late: 'once' | 'all' | 'skip'
  readonly grace?: number | undefined
  readonly attempts: number
  readonly trace?: Trace | undefined
}

export interface Run {
  /** Distinguishes the run from an earlier one with the same id. */
  readonly sequence: number
  readonly method: string
  readonly version: number
  /** A run without `strict` is of an earlier release, and may compensate in ordinary steps. */
  readonly rules?: 'strict' | 'wait' | 'default' | undefined
  /** `ctx.start` has begun it, so it may overlap other runs of its method. */
  readonly isStarted?: true | undefined
  /** The run has a place in its actor's queue of exclusive methods, even if its method is no longer listed. */
  readonly isExclusive?: true | undefined
  /** Orders it among the runs that wait for their turn, from its start or retry until its next checkpoint or call. */
  readonly queuedAs?: number | undefined
  /** The `sequence` of its parent, until this queued child begins. See runtime/queued-children.ts. */
  readonly parentSequence?: number | undefined
  /** `Origin.holders` of the call that began it. */
  readonly holders?: readonly string[] | undefined
  /** The identity of the job that became this run, if that made nested calls, until no branch is busy. See `Idempotency.formerKey`. */
  readonly calledAs?: string | undefined
  /** The run that starts under its id when this cancelled one has ended. It gets the signals above `sequence`. */
  readonly successor?: (Pick<Run, 'method' | 'version' | 'sequence'> & { readonly args: string }) | undefined
  readonly startedAt: number
  readonly caller?: string | undefined
  readonly connection?: string | undefined
  /** The receipt that gets the outcome, if the run began as a call with an idempotency key. */
  readonly receipt?: RunReceipt | undefined
  readonly trace?: Trace | undefined
  readonly stepCount: number
  readonly journalBytes: number
  /** How often it was interrupted outside a step, since its last checkpoint. */
  readonly interruptions: number
  readonly isRunning?: true | undefined
  /** The run has been cancelled, and its method has not been told yet. */
  readonly isCancelled?: true | undefined
  /** The kinds and names of the entries at which the method was told. While it compensates, it is not told again. */
  readonly cancelled?: readonly string[] | undefined
  /** Another cancellation has come while it compensates. */
  readonly isCancelledAgain?: true | undefined
  /** How many of `sent` came before a cancellation that further calls may have to tell. See runtime/cancelled-calls.ts. */
  readonly callsBeforeCancel?: number | undefined
  /** From its failure until the first turn of its retry. See runtime/stale-retries.ts. */
  readonly readsAtFailure?: string | undefined
  readonly seed?: string | undefined
  /** The number of its pages of observations. Absent in format 4, as is `open`. */
  readonly pages?: number
  /** The entries whose outcomes the method has not seen. */
  readonly open?: readonly number[]
  readonly times?: readonly number[] | undefined
  readonly sent?: readonly SentCall[] | undefined
  /** The digests of the keys of the last nested calls before its latest failure, and the number of such failures. */
  readonly repeats?: { readonly round: number; readonly calls: readonly string[] }
  /** Its status in the index of runs. */
  readonly listedAs?: RunSummary['status'] | undefined
  /** Why the run has failed, and the id of its dead letter. */
  readonly failure?: { readonly message: string; readonly letter: number } | undefined
}

export interface RunReceipt {
  readonly identity: string
  readonly fingerprint: string
  readonly retainMs: number
  readonly owner?: string | undefined
  readonly parent?: Parent | undefined
  /** Another actor has called it without being its parent, as a step does. */
  readonly isNested?: true | undefined
  /** The latest round of the parent's retries that has reached this run. */
  readonly round?: number | undefined
}

export type FinishedRun = Omit<FoundRun, keyof RunName | 'step' | 'result'>

export interface Step extends Omit<StepInfo, 'error' | 'preview'> {
  readonly attemptsMax?: number | undefined
  readonly isOnce?: boolean | undefined
  /** A cancellation waits for the end of this step. */
  readonly isShielded?: true | undefined
  /** For the wait of a cancelled run: how far its child has followed. See runtime/children.ts. */
  readonly child?: 'cancelling' | 'cancelled' | undefined
  readonly timeoutMs?: number | undefined
  readonly retryDelayMs?: number | undefined
  /** A cancellation has interrupted this step, which runs at most once. */
  readonly isInDoubt?: boolean | undefined
  /** Its work has succeeded, but its result could not be stored. */
  readonly isSpent?: boolean | undefined
  /** The nested calls of its unsuccessful attempts. See runtime/step-calls.ts. */
  readonly calls?: readonly (readonly [callee: string, key: string])[] | undefined
  readonly error?: PlainError | undefined
}

export interface Headers {
  /** The state's version, and from format 6 on the properties that it has been given and calls have removed. */
  readonly states: number | readonly [version: number, ...removed: string[]]
  readonly keys: null
  readonly timers: Timer
  readonly outbox: Omit<Message, 'sequence' | 'args'>
  /**
   * For one sender: the sequence number of the last processed message, the number of failed attempts of the next one,
   * and whether an attempt is in progress.
   */
  readonly inbox: {
    readonly sequence: number
    readonly attempts: number
    readonly isRunning?: true | undefined
    readonly draws?: Draws | undefined
    /** The later messages that have overtaken the next one. */
    readonly passed?: readonly number[] | undefined
  }
  readonly receipts: {
    readonly fingerprint: string
    readonly error?: PlainError
    readonly run?: string
    /** For a nested call that changed nothing: the round of its caller's retries in which it ran. */
    readonly readIn?: number | undefined
  }
  readonly runs: Run
  readonly steps: Step
  /** Format 4 only. `version` is that of the state in the payload, if there is one. */
  readonly observations: {
    readonly version?: number | undefined
    readonly calls: readonly { readonly callee: string; readonly outcome: Outcome }[]
  }
  readonly pages: null
  readonly finishedRuns: FinishedRun
  readonly signals: { readonly time: number }
  readonly events: {
    readonly name: string
    readonly time: number
    /**
     * Marks the first event since the actor was created. A gap in the sequence numbers before it does not mean lost
     * events.
     */
    readonly isFirst?: true
    /** The number of the previous event, if a restore or forced recovery lies between them. */
    readonly after?: number
    /** The only connection that receives it. */
    readonly to?: string | undefined
    /** The actor has been deleted. The event expires soon, and is delivered only to existing subscribers. */
    readonly isDeleted?: true
  }
  readonly connections: {
    readonly since: number
    /** The number of runs of `onDisconnect` that were recorded as started and have no outcome. */
    readonly attempts?: number
    /** The actor has ended the connection, and `onDisconnect` has yet to run. */
    readonly isDismissed?: true
  }
  readonly deadLetters: {
    readonly time: number
    readonly source: string
    readonly method: string
    readonly error: { readonly code: string; readonly message: string; readonly stack?: string }
  }
}

export type Table = keyof Headers

export interface Stored<Name extends Table> {
  readonly header: Headers[Name]
  readonly text: string
}

/**
 * Returns the lowest format version whose readers understand the record. A superjson value or an event for one
 * connection needs 2, and bytes, an erasure or the event that ends a connection need 3. Runs need 4, or 5 once they have pages. The
 * rest needs 6.
 */
export function formatOf(table: Table, header: Headers[Table], text: string): number {
  const { name, to, isErasure, run, pages, successor, holders } = (header ?? {}) as Partial<
    Headers['events'] & Timer & Run
  >
  if (text[0] === typesMarker || successor || Array.isArray(header) || (table === 'outbox' && holders)) return 6
  if (table === 'steps' && text[0] === '~' && text.includes('["custom","StandIn"]')) return 6
  if (pages !== undefined || table === 'pages' || table === 'finishedRuns') return 5
  if (table === 'steps' && text[0] === '~') return 5
  if (run !== undefined || runTables.has(table)) return 4
  if (text[0] === bytesMarker || isErasure || name === disconnectEvent) return 3
  return text[0] === '~' || to !== undefined ? 2 : 1
}

export function encodeRecord(format: number, header: Headers[Table], text: string): Buffer {
  return Buffer.from(`${String.fromCharCode(format)}${JSON.stringify(header)}\n${text}`)
}

/** Reads the newest state of a shard, or the one at a revision. */
export class Records {
  readonly #owner: ShardOwner
  readonly #state: { readonly at?: At }

  constructor(owner: ShardOwner, at?: At) {
    this.#owner = owner
    this.#state = at === undefined ? {} : { at }
  }

  now(): number {
    return this.#owner.now()
  }

  get<Name extends Table>(table: Name, key: Buffer): Stored<Name> | undefined {
    const record = this.#find(table, key)
    return record && decodeRecord(table, record)
  }

  has(table: Table, key: Buffer): boolean {
    return this.#find(table, key) !== undefined
  }

  *range<Name extends Table>(table: Name, range: Range): Iterable<Stored<Name> & { readonly key: Buffer }> {
    for (const record of this.#owner.range(keyspaces[table], { ...range, ...this.#state })) {
      yield { ...decodeRecord(table, record), key: keyOf(record) }
    }
  }

  /** The keys of a range, in any keyspace. */
  keys(keyspace: number, range: Range): Buffer[] {
    return Array.from(this.#owner.range(keyspace, { ...range, ...this.#state }), keyOf)
  }

  count(table: Table, range: Range = {}): number {
    return this.#owner.count(keyspaces[table], { ...range, ...this.#state })
  }

  #find(table: Table, key: Buffer): RecordView | undefined {
    return this.#owner.get(keyspaces[table], key, 0, key.length, this.#state.at)
  }
}

export function keyOf({ bytes, keyStart, keyBytes }: RecordView): Buffer {
  return Buffer.from(bytes.subarray(keyStart, keyStart + keyBytes))
}

function decodeRecord<Name extends Table>(table: Name, { bytes, valueStart, valueBytes }: RecordView): Stored<Name> {
  const formatMax = runTables.has(table) ? 5 : table === 'timers' || table === 'receipts' ? 4 : 3
  if (bytes[valueStart] < 1 || (bytes[valueStart] > formatMax && bytes[valueStart] !== 6)) {
    throw engineErrors.newer_format({ path: 'an actor record', found: bytes[valueStart], known: 6 })
  }
  const value = decodeText(bytes.subarray(valueStart + 1, valueStart + valueBytes))
  const newline = value.indexOf('\n')
  return { header: JSON.parse(value.slice(0, newline)), text: value.slice(newline + 1) }
}
