/**
 * The index of a shard's runs by status, type and age, and the records of finished runs. Spec: docs/formats/actors-v5.md
 *
 *   status 00 | type 00 | startedAt in 15 digits 00 | actor 00 | run
 *
 * Invariant: a run whose header has `listedAs` has one entry, and so has a finished one. That entry expires with its record.
 */

import { actorLimits } from '../api/limits.ts'
import type { RunStatus } from '../api/types.ts'
import { isPublic } from '../failure.ts'
import type { Outcome } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import { type ActorAddress, runIndexKey, runIndexKeyspace } from '../storage/keys.ts'
import { encodeRecord, type FinishedRun, type Records, type Run } from '../storage/records.ts'
import { describeRun } from './run-reads.ts'
import type { StoredRun } from './stored-run.ts'

/** Moves an unfinished run's entry to a status, or removes it. */
export function relist(run: StoredRun, status: Run['listedAs']): void {
  const { batch, address, id } = run
  const { listedAs, startedAt } = run.header
  if (listedAs === status) return
  if (listedAs !== undefined) batch.unindex(runIndexKeyspace, runIndexKey(listedAs, address, startedAt, id))
  if (status !== undefined) batch.index(runIndexKeyspace, runIndexKey(status, address, startedAt, id))
  run.update({ listedAs: status })
}

/** Keeps the outcome of a run and as many of its last steps as fit, in place of those of an earlier run with its id. */
export function addFinishedRun({ environment, batch, address, id, header }: StoredRun, outcome: Outcome): void {
  const { records, config, shard } = environment
  const key = address.key(id)
  const old = records.get('finishedRuns', key)?.header
  if (old !== undefined) {
    batch.delete('finishedRuns', key)
    batch.unindex(runIndexKeyspace, runIndexKey(old.status, address, old.startedAt, id))
  }
  if (config.runRetention === 0) return
  const { method, version, startedAt, stepCount, steps } = describeRun(records, address, id, header, Infinity)
  const status: RunStatus = 'error' in outcome && !isPublic(outcome.error) ? 'cancelled' : 'done'
  const error = 'error' in outcome ? (header.failure ?? outcome.error).message : undefined
  let finished: FinishedRun = { method, version, status, startedAt, endedAt: batch.now, stepCount, error, steps }
  let result = 'result' in outcome ? outcome.result : ''
  while (encodeRecord(1, finished, result).length > shard.store.valueBytesMax) {
    if (steps.length > 0) steps.splice(0, Math.ceil(steps.length / 2))
    else if (result === '') return
    else {
      finished = { ...finished, error: 'the result was too large to keep' }
      result = ''
    }
  }
  batch.put('finishedRuns', key, finished, result, config.runRetention)
  batch.index(runIndexKeyspace, runIndexKey(status, address, startedAt, id), config.runRetention)
}

/** The entries beyond the first `runsMax` are left to expire, so that the batch stays small. */
export function deleteFinishedRuns(records: Records, batch: Batch, address: ActorAddress): void {
  for (const { key, header } of records.range('finishedRuns', { ...address.range(), limit: actorLimits.runsMax })) {
    const id = key.toString('utf8', address.prefix.length)
    batch.unindex(runIndexKeyspace, runIndexKey(header.status, address, header.startedAt, id))
  }
  batch.deleteAll('finishedRuns', address)
}
