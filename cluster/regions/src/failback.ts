/** The writes in a former primary's replica that never reached the promoted region. */

import { hasCode, MiB, type OrbitError } from '@orbitkv/base'
import { type CommittedBatch, copyKey, copyValue, epochKeyspace, type RecordView, startsHistory } from '@orbitkv/engine'
import { decodeShipped } from '@orbitkv/log'
import { type SlotRange, slotOf } from '@orbitkv/routing'
import { ownershipKeyspace } from '@orbitkv/shard'
import type { ReplicaLog } from '@orbitkv/store'
import { dependencyOf, preparedKeyspace } from '@orbitkv/transactions'
import { NeedScanner } from './cut.ts'

export interface LostWrite {
  readonly revision: number
  readonly time: number
  /** False if this replica cannot tell whether the write was acknowledged. */
  readonly isCommitted: boolean
  readonly kind: 'put' | 'delete' | 'delete-range'
  readonly keyspace: number
  readonly key: Uint8Array
  readonly value: Uint8Array
}

const readBytesMax = 4 * MiB
/** The records of transactions and splits. */
const isBookkeeping = (keyspace: number): boolean => preparedKeyspace <= keyspace && keyspace <= ownershipKeyspace
/** Whether a keyspace holds a Redis database (docs/formats/redis-collections-v2.md). All protocols use database 0. */
const hasUserKeys = (keyspace: number): boolean => keyspace === 0 || (64 < keyspace && keyspace < 80)

/** Whether a batch has more than the records of transactions, splits, elections and the store's own upkeep. */
export function holdsUserData({ records }: CommittedBatch): boolean {
  let [deletesRange, changesOwnership] = [false, false]
  for (const { keyspace, kind } of records) {
    if (keyspace === ownershipKeyspace) changesOwnership = true
    if ((keyspace !== 0 && keyspace <= 31) || isBookkeeping(keyspace)) continue
    if (kind !== 'delete-range') return true
    deletesRange = true
  }
  // A shard deletes the slots that it gives up in the batch that changes its ownership.
  return deletesRange && !changesOwnership
}

/**
 * Yields the records after the shard's cut. A shard created by a later split has no cut, so its records start at its
 * fork. Returns false if compaction has removed some of them from the log.
 */
export function* lostWrites(
  shard: number,
  log: ReplicaLog,
  cut: ReadonlyMap<number, number>,
): Generator<LostWrite, boolean> {
  const start = oldestPosition(log)
  const after = cut.get(shard) ?? forkRevision(shard, log, start)
  const filter = new LossFilter(cut)
  let isComplete = start === 0
  for (const batch of batchesAfter(log, start)) {
    isComplete ||= batch.revision <= after + 1
    const lost = filter.lostOf([...batch.records])
    if (batch.revision <= after) continue
    const common = { revision: batch.revision, time: batch.time, isCommitted: batch.position <= log.committed }
    for (const record of lost) {
      const { kind, keyspace } = record
      yield { ...common, kind, keyspace, key: copyKey(record), value: copyValue(record) }
    }
  }
  return isComplete
}

/** Filters out the records that must not be replayed. It must see every batch, in log order. */
class LossFilter {
  readonly #cut: ReadonlyMap<number, number>
  readonly #dependencies = new Map<number, number>()
  #owned: SlotRange | undefined

  constructor(cut: ReadonlyMap<number, number>) {
    this.#cut = cut
  }

  lostOf(records: readonly RecordView[]): RecordView[] {
    const raised: [number, number][] = []
    let isOwnershipChanged = false
    for (const record of records.filter(({ keyspace, kind }) => isBookkeeping(keyspace) && kind === 'put')) {
      const value = copyValue(record)
      const dependency = dependencyOf(record.keyspace, copyKey(record), value)
      if (dependency !== undefined) raised.push([dependency.shard, dependency.revision])
      if (record.keyspace !== ownershipKeyspace) continue
      this.#owned = JSON.parse(Buffer.from(value).toString())
      isOwnershipChanged = true
    }
    for (const [shard, revision] of raised) this.#dependencies.set(shard, revision)
    const endsPart = records.some(({ keyspace, kind }) => keyspace === preparedKeyspace && kind === 'delete')
    // The promoted region applies a prepared part itself if the cut includes the decision. If this batch names no
    // dependency, the decision is no later than the latest ones recorded.
    if (endsPart && this.#isInCut(raised.length > 0 ? raised : [...this.#dependencies])) return []
    return records.filter((record) => {
      if (record.keyspace === epochKeyspace || startsHistory(record) || isBookkeeping(record.keyspace)) return false
      return record.kind === 'delete-range' ? !isOwnershipChanged : !this.#isSwept(record)
    })
  }

  #isInCut(revisions: readonly (readonly [number, number])[]): boolean {
    return revisions.length > 0 && revisions.every(([shard, revision]) => revision <= (this.#cut.get(shard) ?? 0))
  }

  /** Whether a delete comes from the sweep after a split, in which case the key still exists on the other shard. */
  #isSwept({ kind, keyspace, bytes, keyStart, keyBytes }: RecordView): boolean {
    if (this.#owned === undefined || kind !== 'delete' || !hasUserKeys(keyspace)) return false
    const slot = slotOf(bytes, keyStart, keyStart + keyBytes)
    return slot < this.#owned.first || slot > this.#owned.last
  }
}

function forkRevision(shard: number, log: ReplicaLog, start: number): number {
  const scanner = new NeedScanner(shard)
  for (const batch of batchesAfter(log, start)) scanner.add(batch)
  return scanner.forkedAt ?? 0
}

function oldestPosition(log: ReplicaLog): number {
  try {
    log.read(0, 1)
    return 0
  } catch (error) {
    if (!hasCode(error, 'engine.compacted')) throw error
    return Number((error as OrbitError).details.oldest)
  }
}

function* batchesAfter(log: ReplicaLog, position: number): Generator<CommittedBatch> {
  for (let read = log.read(position, readBytesMax); read !== undefined; read = log.read(read.last, readBytesMax)) {
    yield* decodeShipped(read.bytes)
  }
}
