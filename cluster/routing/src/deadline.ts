/**
 * Keeps a late copy of a write from running a second time. Spec: docs/formats/client-wire-v4.md
 *
 * A shard recognizes a copy by a record, which it must forget some day. So all copies of a write carry the same deadline.
 *
 * 1. The record of a write expires no earlier than the write's deadline.
 * 2. A shard that has no record of a write refuses it from its deadline on.
 *
 * Both rules use the time of the shard's store, which the log carries to the next leader. A wrong clock can therefore cause a
 * refusal, but not a second run.
 */

import { minute } from '@orbitkv/base'
import { routingErrors } from './errors.ts'

/** Twice the longest timeout. A client with a wrong clock must not fill the shard with records that last for years. */
const aheadMsMax = 10 * minute

export interface Retention {
  /** How long the shard remembers the write after it has run. */
  readonly retainMs: number
  /** In Unix milliseconds, by the time of the shard. */
  readonly deadline?: number | undefined
}

/** The error with which a shard must refuse a write of which it has no record, if any. */
export function deadlineRefusal({ deadline }: Retention, now: number): Error | undefined {
  const isTimely = deadline === undefined || (now < deadline && deadline <= now + aheadMsMax)
  return isTimely ? undefined : routingErrors.bad_deadline({ deadline, now })
}

export function recordExpiry({ retainMs, deadline = 0 }: Retention, now: number): number {
  return Math.max(now + retainMs, deadline)
}
