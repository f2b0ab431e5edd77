/**
 * What all copies of one write share, also when the write is sent several times with a timeout each.
 *
 * Invariants, once an attempt may have run: the deadline never changes, since a shard may forget the write after it. And the
 * write never fails with an error that says that it has not run, since that attempt may still arrive.
 */

import { hasCode } from '@orbitkv/base'

export class Delivery {
  declare readonly idempotencyKey: string | undefined
  /** The time of the shard from which it refuses the write unless it knows it. The next attempt sets it if it is undefined. */
  deadline: number | undefined
  /** The error of the first attempt that may have run. */
  doubt: unknown

  constructor(idempotencyKey?: string) {
    this.idempotencyKey = idempotencyKey
  }

  /** Notes the error of an attempt that is repeated. */
  noteFailure(error: unknown, mayHaveRun: boolean): void {
    if (mayHaveRun) this.doubt ??= error
    else if (this.doubt === undefined && hasCode(error, 'routing.bad_deadline')) this.deadline = undefined
  }

  /** The error to report for a refusal. Those that a shard has recorded hold for every copy, and the others do not. */
  reported(error: unknown): unknown {
    if (this.doubt === undefined) return error
    const { code, status } = Object(error)
    const isOfThisCopy = status === 507 || /^(http|access|wire)\.|^client\.(closed|overloaded)|bad_deadline/.test(code)
    return isOfThisCopy ? this.doubt : error
  }
}
