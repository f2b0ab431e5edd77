/**
 * Consistent cuts: one revision of each shard, such that no transaction and no split is half done.
 *
 * Each shard's log says what its batches need from other shards. A cut is consistent if it meets the needs of every batch
 * that it includes. It is then a state that a crash could have left, and ordinary recovery completes it. No clocks are used.
 */

import { type CommittedBatch, copyKey, copyValue, keyspaceTable } from '@orbitkv/engine'
import { type Ownership, ownershipKeyspace } from '@orbitkv/shard'
import { dependencyOf } from '@orbitkv/transactions'

/** The batch at revision `at` is valid only if `shard` has reached `revision`. */
export interface Need {
  readonly at: number
  readonly shard: number
  readonly revision: number
}

/** The part of a shard's log from which a cut can choose. */
export interface ShardTail {
  /** The cut cannot be lower. */
  readonly revisionMin: number
  readonly revisionMax: number
  readonly needs: readonly Need[]
}

/** Keyspaces below this one hold no transaction records, so their values need not be copied. */
const systemKeyspaceMin = keyspaceTable.transactions.prepared

/** Collects the needs of one shard from its batches, in log order. */
export class NeedScanner {
  needs: Need[] = []
  /** For a shard made by a split: the last revision that it shares with its parent. */
  forkedAt: number | undefined
  readonly #shard: number
  #freeze: { readonly at: number; readonly child: number; readonly first: number } | undefined

  constructor(shard: number) {
    this.#shard = shard
  }

  add({ revision: at, records }: CommittedBatch): void {
    for (const record of records) {
      if (record.keyspace < systemKeyspaceMin || record.kind !== 'put') continue
      const value = copyValue(record)
      if (record.keyspace === ownershipKeyspace) this.#addOwnership(at, JSON.parse(Buffer.from(value).toString()))
      const dependency = dependencyOf(record.keyspace, copyKey(record), value)
      if (dependency !== undefined) this.needs.push({ at, ...dependency })
    }
  }

  forgetUpTo(revision: number): void {
    this.needs = this.needs.filter(({ at }) => at > revision)
  }

  /** A cut that includes a freeze must include its outcome. One that includes a completed split needs the new shard. */
  #addOwnership(at: number, { last, freeze }: Ownership): void {
    const open = this.#freeze
    this.#freeze = undefined
    if (open !== undefined) {
      this.needs.push({ at: open.at, shard: this.#shard, revision: at })
      if (last < open.first) this.needs.push({ at, shard: open.child, revision: open.at })
    }
    if (freeze?.child === this.#shard) this.forkedAt = at
    else if (freeze !== undefined) {
      this.#freeze = { at, ...freeze }
      this.needs.push({ at, shard: this.#shard, revision: at + 1 })
    }
  }
}

/** The tail of a whole log. */
export function tailOf(shard: number, batches: Iterable<CommittedBatch>, revisionMin: number): ShardTail {
  const scanner = new NeedScanner(shard)
  let revisionMax = revisionMin
  for (const batch of batches) {
    scanner.add(batch)
    revisionMax = Math.max(revisionMax, batch.revision)
  }
  return { revisionMin, revisionMax, needs: scanner.needs }
}

/** Returns the highest consistent cut. The caller must check the needs at or below each shard's `revisionMin`. */
export function highestCut(tails: ReadonlyMap<number, ShardTail>): Map<number, number> {
  const cut = new Map(Array.from(tails, ([shard, tail]) => [shard, Math.max(tail.revisionMin, tail.revisionMax)]))
  for (let isLowered = true; isLowered; ) {
    isLowered = false
    for (const [shard, { revisionMin, needs }] of tails) {
      for (const need of needs) {
        const isIncluded = revisionMin < need.at && need.at <= cut.get(shard)!
        if (!isIncluded || need.revision <= (cut.get(need.shard) ?? 0)) continue
        cut.set(shard, need.at - 1)
        isLowered = true
      }
    }
  }
  return cut
}
