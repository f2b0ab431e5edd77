/** Messages between a tree and its compactor. They are plain data, since the compactor usually runs in a worker. */

import { type ErrorDetails, messageOf, OrbitError, type Retry } from '@orbitkv/base'
import { lsmErrors } from '../errors.ts'
import type { Manifest } from '../manifest.ts'
import type { MemtableImage } from '../memtable.ts'
import type { Tuning } from '../tuning.ts'

export interface CompactorSetup {
  readonly directory: string
  readonly tuning: Tuning
  readonly manifest: Manifest
  /** Shared memory. The tree stores the backlog of its flush there, in percent: 100 means that someone waits for it. */
  readonly flushBacklog: Int32Array
}

/** The tree has at most one request of each kind outstanding. */
export type Request =
  | { readonly kind: 'flush'; readonly image: MemtableImage; readonly bytes: number }
  | { readonly kind: 'compact-all' }
  | { readonly kind: 'stop' }

/** Sent when a request or a routine compaction has ended. */
export interface Report {
  readonly kind: Request['kind'] | 'compact'
  /** The durable state. The tree deletes the files that it no longer lists. */
  readonly manifest: Manifest
  readonly writtenBytes: number
  /** Whether compaction has nothing more to do. */
  readonly isIdle: boolean
  readonly failure: Failure | undefined
}

export interface Failure {
  readonly code: string
  readonly retry: Retry
  readonly text: string
  readonly details: ErrorDetails
}

export function toFailure(error: unknown, path: string): Failure {
  const coded = error instanceof OrbitError ? error : lsmErrors.worker_failed({ path, reason: messageOf(error) })
  return { code: coded.code, retry: coded.retry, text: coded.message, details: coded.details }
}

export function toError(failure: Failure): Error {
  return new OrbitError(failure.code, failure, failure.details)
}
