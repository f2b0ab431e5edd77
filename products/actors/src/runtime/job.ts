/** One thing for an actor to do: a call, a message, a reminder, a hook or its deletion. */

import type { OrbitError } from '@orbitkv/base'
import type { Origin, Outcome } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'

/** Makes a job take effect once. It is asked before the job runs and again, synchronously, before the job's write. */
export interface Guard {
  /** The same in every attempt. The idempotency keys of nested calls derive from it. */
  readonly identity: string
  /** How long the replies of its nested calls are kept, if not the default. */
  readonly retainMs?: number
  /** The outcome of an earlier attempt, if the job must not run again. */
  find(): Outcome | undefined
  recordResult(batch: Batch, result: string): void
  recordFailure(batch: Batch, error: OrbitError): void
}

export interface Job {
  readonly kind: 'method' | 'hook' | 'delete'
  readonly method: string
  readonly args: string
  readonly guard?: Guard | undefined
  readonly origin?: Origin | undefined
}
