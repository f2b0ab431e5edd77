/** The writes in a former primary's replica that never reached the promoted region. */

import { hasCode, MiB, type OrbitError } from '@orbitkv/base'
import { type CommittedBatch, copyKey, copyValue, epochKeyspace } from '@orbitkv/engine'
import { decodeShipped } from '@orbitkv/engine-log'
import type { ReplicaLog } from '@orbitkv/store'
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

/**
 * Yields the records after `revision`, the shard's cut. A shard that a later split made has no cut, and starts at its fork.
 * Returns false if compaction has removed some of them from the log.
 */
export function* lostWrites(
  shard: number,
  log: ReplicaLog,
  revision: number | undefined,
): Generator<LostWrite, boolean> {
  const start = oldestPosition(log)
  const after = revision ?? forkRevision(shard, log, start)
  let isComplete = start === 0
  for (const batch of batchesAfter(log, start)) {
    isComplete ||= batch.revision <= after + 1
    if (batch.revision <= after) continue
    const common = { revision: batch.revision, time: batch.time, isCommitted: batch.position <= log.committed }
    for (const record of batch.records) {
      const { kind, keyspace } = record
      if (keyspace !== epochKeyspace)
        yield { ...common, kind, keyspace, key: copyKey(record), value: copyValue(record) }
    }
  }
  return isComplete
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
