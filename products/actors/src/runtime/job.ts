/** A unit of work for an actor: a call, a message, a reminder, a hook or its deletion. */

import type { OrbitError } from '@orbitkv/base'
import type { Origin, Outcome } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'

/** Makes a job take effect once. It is checked before the job runs and again, synchronously, before the job's write. */
export interface Guard {
  /** The same in every attempt. The idempotency keys of nested calls derive from it. */
  readonly identity: string
  /** A job with the same identity and fingerprint is a duplicate, which joins the attempt in progress. */
  readonly fingerprint?: string
  /** How long the replies of its nested calls are kept, if not the default. */
  readonly retainMs?: number
  /** No duplicate of the job is known to exist, so an outcome that changed nothing need not be recorded. */
  readonly isOptional?: boolean
  /** The outcome of an earlier attempt, if the job must not run again. */
  find(): Outcome | undefined
  recordResult(batch: Batch, result: string): void
  recordFailure(batch: Batch, error: OrbitError): void
}

/** A stored flag that an attempt is in progress. A new leader that finds it counts that attempt as failed. */
export interface AttemptMark {
  /** When the job was first due. */
  readonly dueAt: number
  isMarked(): boolean
  /** Recording an outcome also clears the flag. */
  setMark(batch: Batch, isMarked: boolean): void
}

export interface Job {
  readonly kind: 'method' | 'hook' | 'delete'
  readonly method: string
  readonly args: string
  readonly guard?: Guard | undefined
  /** Present for a message or reminder: no caller waits for it, and its attempts are counted. */
  readonly mark?: AttemptMark | undefined
  readonly origin?: Origin | undefined
  /** The result of `authenticate`, as JSON text. */
  readonly caller?: string | undefined
  readonly connection?: string | undefined
  readonly streamId?: string | undefined
}
