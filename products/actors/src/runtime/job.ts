/** A unit of work for an actor: a call, a message, a reminder, a hook or its deletion. */

import type { OrbitError } from '@orbitkv/base'
import type { Access, Draws } from '../code.ts'
import type { Origin, Outcome, QueuedParent, Trace } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import type { RunReceipt } from '../storage/records.ts'
import type { LastCalls } from './last-calls.ts'
import type { StepCalls } from './step-calls.ts'

/**
 * Deduplicates a job, so that it takes effect once. `find` is checked before the job runs, and again just before its
 * write if other jobs may have run meanwhile. The outcome is recorded in the same batch as the job's changes.
 */
export interface Guard {
  /** Identifies the job across all its attempts. The idempotency keys of its nested calls are derived from this. */
  readonly identity: string
  /** The digest of its `Idempotency.formerKey`. An interrupted attempt may have run, or made nested calls, under that identity. */
  readonly formerIdentity?: string | undefined
  /**
   * A second job with the same identity and fingerprint is a duplicate, and shares the result of the attempt in
   * progress.
   */
  readonly fingerprint?: string
  /** How long the replies of its nested calls are kept, if not the default. */
  readonly retainMs?: number
  /** True if the job has no known duplicate, so that an outcome that changed nothing need not be recorded. */
  readonly isOptional?: boolean
  /**
   * True for the actor's own work, such as a reminder. Once its method has started, it commits even if it was replaced
   * meanwhile. Only its cancellation or the deletion of the actor ends it.
   */
  readonly isOwnWork?: boolean
  /** The name of the reminder that the job fires. */
  readonly reminderName?: string
  /** The outcome of an earlier attempt, if the job must not run again. */
  find(): Outcome | undefined
  /** `isRead` says that the job changed nothing and called nobody. */
  recordResult(batch: Batch, result: string, isRead?: boolean): void
  recordFailure(batch: Batch, error: OrbitError): void
  /** Records that a call has become a run, whose end completes the returned receipt. Other jobs just end there. */
  recordRun?(batch: Batch, run: string): RunReceipt
}

/** A stored flag that an attempt is in progress. A new leader that finds it counts that attempt as failed. */
export interface AttemptMark {
  /** Where the job comes from, as in a dead letter. */
  readonly source?: string
  /** The earliest time at which the job can have started. */
  readonly dueAt: number
  isMarked(): boolean
  /** Recording an outcome also clears the flag. */
  setMark(batch: Batch, isMarked: boolean): void
  /** Call it before the method starts. Returns the draws of an earlier attempt, or else `fresh`. The mark and a failure store them. */
  draw?(fresh: Draws): Draws
}

/** What one attempt knows of its stored run, and needs in order to record a failure. */
export interface RunJob {
  /** Present if the run has to ask its parent before it begins. */
  readonly parent?: QueuedParent | undefined
  readonly id: string
  readonly sequence: number
  readonly isExclusive: boolean
  readonly lastCalls: LastCalls
  readonly stepCalls: StepCalls
  /** The steps that are stored as running for a last attempt, and whose functions have certainly not begun. */
  unbegun?: readonly number[] | undefined
}

export interface Job extends Trace {
  readonly kind: 'method' | 'hook' | 'delete'
  readonly method: string
  readonly args: string
  readonly guard?: Guard | undefined
  /** Present for a message, a reminder or `onDisconnect`: no caller waits for it, and its attempts are counted. */
  readonly mark?: AttemptMark | undefined
  /** Present for a turn of a stored run. */
  readonly run?: RunJob | undefined
  readonly origin?: Origin | undefined
  /** For a job without an `origin`: the tokens of the methods that wait for it. */
  readonly holders?: readonly string[] | undefined
  /** The result of `authenticate`, as JSON text. */
  readonly caller?: string | undefined
  /** Who may repeat or cancel the call: the lasting part of `caller`, or nothing if the idempotency key is a secret. */
  readonly owner?: string | undefined
  readonly connection?: string | undefined
  readonly access?: Access | undefined
  /** The identity of the call that must have run before this one. */
  readonly predecessor?: string | undefined
  readonly streamId?: string | undefined
  /** Marks a message that runs only if it signals or cancels a run. See overtaking.ts. */
  readonly overtakes?: true
  /** Gets the position of the actor's events as of the method's result. */
  readonly onPosition?: ((position: number) => void) | undefined
}
