/** A read-only view of the store at a past revision. Commands see both the data and the clock as they were then. */

import type { Change, Keyspace, Range, RecordView } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { elementKeyspace } from '../../collections/keyspaces.ts'
import { OwnerWrapper } from '../../collections/owner-wrapper.ts'
import { CommandError } from '../../protocol/command-error.ts'

export class PastOwner extends OwnerWrapper {
  readonly #revision: number
  readonly #timeMs: number

  /** The caller must keep the revision pinned while this object is in use. */
  constructor(base: Owner, { revision, time }: { readonly revision: number; readonly time: number }) {
    super(base)
    this.#revision = revision
    this.#timeMs = time
  }

  override now(): number {
    return this.#timeMs
  }

  override get(keyspace: Keyspace, key: Uint8Array, start: number, end: number): RecordView | undefined {
    const bound = key.slice(start, end)
    for (const record of this.range(keyspace, { gte: bound, lte: bound, limit: 1 })) return record
    return undefined
  }

  /** Does nothing, because prefetching applies only to the latest state. */
  override prefetch(): void {}

  override range(keyspace: Keyspace, range: Range): Iterable<RecordView> {
    return this.base.range(keyspace, { ...range, at: this.#revision })
  }

  override count(keyspace: Keyspace, range: Range = {}): number {
    // Collection elements never expire, so the store can count them directly. Other keys are iterated, to leave out
    // expired ones.
    if (keyspace === elementKeyspace) return this.base.count(keyspace, { ...range, at: this.#revision })
    let count = 0
    for (const _ of this.range(keyspace, range)) count++
    return count
  }

  /** Returns the first key. Random sampling is not supported for a past state. */
  override random(keyspace: Keyspace): RecordView | undefined {
    for (const record of this.range(keyspace, { limit: 1 })) return record
    return undefined
  }

  override write(_changes: readonly Change[]): void {
    throw new CommandError('ERR a past state is read-only')
  }

  override get revision(): number {
    return this.#revision
  }

  /** Does nothing, because a past state has no open batch. */
  override endBatch(): void {}
}
