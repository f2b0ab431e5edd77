/** What a run's code (runner/journal.ts) and its shard (runtime/stored-run.ts) exchange. Spec: docs/formats/actors-v5.md */

import type { StepInfo } from './api/types.ts'
import type { OutgoingMessage, StoredState, TurnResult } from './code.ts'
import type { Outcome } from './protocol.ts'

/** Starts the result of a job that has become a stored run, and is followed by the run's id. No value starts with it. */
export const runMarker = '\0'
/** Starts the result of a run that has let its cancellation pass, and is followed by that error as JSON. */
export const cancelledMarker = '\x01'
/** Starts the name of the signal that tells a run of its child's end. */
export const childSignal = 'end of '

export interface RunStart extends Progress {
  readonly id: string
  readonly version: number
  readonly seed: string
  readonly entries: readonly JournalEntry[]
  readonly observations: readonly Observation[]
  /** The entries that have an outcome which the method has not seen, in the order in which they ended. */
  readonly unseen: readonly number[]
  /** How many of the entries were recorded in format 4. */
  readonly format4Count?: number
  /** Whether its calls need `NestedCall.ordinal`. */
  readonly hasFormerKeys?: boolean
}

/** What a run has done since its last checkpoint. It is stored before each nested call outside a step. */
export interface Progress {
  /** What `ctx.now()` has returned. */
  readonly times: readonly number[]
  readonly sent: readonly SentCall[]
}

/** The digests of a nested call. See runner/sent-calls.ts. */
export interface SentCall {
  readonly callee: string
  readonly args: string
  readonly isOrdered: boolean
}

/** A step, sleep or wait. It is pending while it has no outcome. */
export interface JournalEntry extends Pick<StepInfo, 'kind' | 'name'> {
  readonly outcome?: Outcome | undefined
}

/** Something that a run's method saw or did outside its steps. A replay goes through these in order. */
export type Observation =
  | StateObservation
  | EditsObservation
  | CallObservation
  | GivenObservation
  | { readonly kind: 'args'; readonly text: string }
  | { readonly kind: 'read'; readonly name: string; readonly value: unknown; count: number }
  | { readonly kind: 'entry' | 'await' | 'resume' | 'commit' }
  | { readonly kind: 'outcome'; readonly index: number }
  | { readonly kind: 'reply'; readonly call: number; readonly outcome: Outcome }
  | { readonly kind: 'links'; readonly index: number; readonly links: readonly Link[] }

/** A part of a step's result that is a part of the state, by the numbers of both. */
export type Link = readonly [inResult: number, inState: number]

/** A step has put an object that the method was given at `path`. */
export interface GivenObservation {
  readonly kind: 'given'
  readonly source: string
  readonly path: readonly (string | number)[]
  /** For each part of the object, its number in the source, or -1. */
  readonly numbers: readonly number[]
}

export interface StateObservation extends StoredState {
  readonly kind: 'state'
  /** How many characters of the previous state's text come before and after `text`. */
  readonly kept?: readonly [head: number, tail: number]
  /** Absent if other calls made the change. */
  readonly lineage?: Lineage | undefined
}

export type Edit = readonly [path: readonly (string | number)[], text: string]

export interface EditsObservation {
  readonly kind: 'edits'
  readonly edits: readonly Edit[]
  readonly by: 'method' | 'steps'
}

/** Which objects of a state were already in the state before. Parts are numbered as by `partsOf`. */
export interface Lineage {
  /** The number of parts before the change. */
  readonly count: number
  readonly spans: readonly (readonly [from: number, to: number, length: number])[]
  /** The parts that were both changed and removed, with their last contents. */
  readonly removed?: readonly (readonly [part: number, text: string])[]
}

export interface CallObservation {
  readonly kind: 'call'
  readonly callee: string
  /** The digest of the arguments. Format 4 has none. */
  readonly digest?: string
  /** Present if a later turn may have to send the call again. */
  readonly message?: NestedCall | undefined
}

export interface NestedCall extends OutgoingMessage {
  /** In a stored run: where the call is made, and its number among the identical calls there. */
  readonly place?: string
  readonly count?: number
  /** Its number among the identical calls since the start of the method, which is how a plain call counts. */
  readonly ordinal?: number | undefined
  /** The index of the step that makes it. */
  readonly step?: number
  /** If the callee becomes a run, the reply is `runMarker`, and the caller gets this signal when that run ends. */
  readonly signal?: string | undefined
  /** The idempotency key under which the method made it before it had become a run. */
  readonly key?: string | undefined
  /** Whether its message or reminder has used its `Draws`, which must then be stored first. */
  readonly hasDrawn?: boolean | undefined
  /**
   * Whether a reentrant method has uncommitted changes. It then lets no call in until it commits, since whoever hears of it through
   * this call would find the state without them.
   */
  readonly keepsLock?: boolean | undefined
}

export interface EntryRequest extends Pick<StepInfo, 'kind' | 'name'> {
  /** The length of a sleep, or the timeout of a wait. */
  readonly durationMs?: number | undefined
  readonly isOnce?: boolean | undefined
  readonly isShielded?: true | undefined
  readonly attempts?: number | undefined
  readonly timeoutMs?: number | undefined
  readonly retryDelayMs?: number | undefined
}

export interface StepEnd {
  readonly index: number
  readonly outcome: Outcome
  readonly time: number
  /** The step's work succeeded, but its result cannot be stored. */
  readonly isSpent?: boolean
}

/** A step that has succeeded while the state cannot commit. Its `StepEnd` follows later, which keeps the order of the outcomes. */
export interface EarlyResult {
  readonly index: number
  readonly result: string
  /** Whether the step may have a part in the uncommitted changes. */
  readonly isTied: boolean
}

/** The changes that a run commits without ending. */
export interface Checkpoint {
  readonly changes: TurnResult
  readonly observations: readonly Observation[]
  readonly seed: string
  /** The entries that the method has reached since the last checkpoint. */
  readonly requests: readonly EntryRequest[]
  readonly ends: readonly StepEnd[]
  /** A checkpoint that has these stores only them and their effects. */
  readonly earlyResults?: readonly EarlyResult[]
  /** The entries that the method awaits, in the order in which they may take a signal. */
  readonly awaited: readonly number[]
  /** After a cancellation: the entries that are not cancellable, which a deploy may have changed since they were stored. */
  readonly shielded?: readonly number[] | undefined
  /**
   * An `idle` method can go on only when an entry ends. A `busy` one also waits for something in this turn, and a `ready` one has
   * outcomes to see. A `failing` one has thrown, and only records the ends of its steps.
   */
  readonly activity: 'idle' | 'busy' | 'ready' | 'failing'
  /**
   * Only earlier branches await entries. If they have lost a race, the method itself may await an outside promise, which nothing
   * shows until it settles. The turn then calls `failStalled`.
   */
  readonly mayStall: boolean
}

/** The members of a checkpoint that adds nothing to the journal. */
export const noProgress = {
  changes: { result: '', deletesActor: false },
  observations: [],
  requests: [],
  ends: [],
} as const

/** Reads have a limit of their own, and do not count against that of the journal. */
export function isBulkRead(one: Observation): one is Extract<Observation, { kind: 'read' }> {
  return one.kind === 'read' && one.name !== 'now'
}

export interface StepStart {
  readonly index: number
  /** The step's idempotency key. */
  readonly key: string
  readonly timeoutMs: number
  /** What `ctx.now()` returns in each of its attempts. */
  readonly time: number
}

export interface Continuation {
  readonly stored: StoredState | undefined
  /** The entries that have ended, in order. */
  readonly outcomes: readonly (readonly [index: number, outcome: Outcome])[]
  readonly starts: readonly StepStart[]
  /** Whether nothing else of the run can happen until the one step in `starts` has ended. */
  readonly isAlone: boolean
  /** When the next sleep, timeout or retry is due. */
  readonly dueAt: number | undefined
}
