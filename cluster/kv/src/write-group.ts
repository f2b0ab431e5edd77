/**
 * Independent writes of one key each, appended together.
 *
 * Invariants: a write and its result in the lane record are in the same batch; and no batch changes a key twice, so each
 * version of a key has a revision of its own.
 */

import { type Change, Loads } from '@orbitkv/engine'
import type { ShardOwner } from '@orbitkv/store'
import { failedOutcome } from './errors.ts'
import { checkWritable } from './indexes/updates.ts'
import { type IndexedResult, LaneRecord } from './lane-record.ts'
import type { KeyWrite, Lane, Outcome, WriteResult } from './messages.ts'
import { appendWithRecord, revisionOf, toChange } from './writes.ts'

/** Returns an outcome for each write, and the changes to user keys; a repeated write makes none. */
export function applyWriteGroup(
  owner: ShardOwner,
  writes: readonly KeyWrite[],
  lane: Lane | undefined,
): { outcomes: Outcome[]; changes: Change[] } {
  const record = lane && new LaneRecord(owner, lane)
  const results = record?.results ?? new Map<number, WriteResult>()
  const failures = new Map<number, Outcome>()
  const changes: Change[] = []
  const apply = (run: readonly KeyWrite[]): void => {
    try {
      const planned = plan(owner, run)
      appendWithRecord(owner, planned.changes, record?.changeWith(planned.results))
      for (const [index, result] of planned.results) results.set(index, result)
      changes.push(...planned.changes)
    } catch (error) {
      Loads.throwIfMissed()
      const failure = failedOutcome(error)
      // A refused batch changes nothing. Retrying the writes one at a time fails only those at fault.
      if (run.length > 1) for (const write of run) apply([write])
      else failures.set(run[0]!.index, failure)
    }
  }
  const open = writes.filter(({ index }) => !results.has(index))
  if (open.length === 1) apply(open)
  else for (const run of distinctRuns(open)) apply(run)
  return { outcomes: writes.map(({ index }) => failures.get(index) ?? { value: results.get(index) }), changes }
}

function plan(owner: ShardOwner, run: readonly KeyWrite[]): { changes: Change[]; results: IndexedResult[] } {
  const changes: Change[] = []
  const results = run.map((write): IndexedResult => {
    checkWritable(owner, write)
    const found = write.ifRevision === undefined ? undefined : revisionOf(owner, write)
    if (found !== write.ifRevision) return [write.index, { revision: found as number, deleted: 0, failedCondition: 0 }]
    const change = toChange(owner, write)
    if (change !== undefined) changes.push(change)
    const revision = change === undefined ? owner.revision : owner.revision + 1
    return [write.index, { revision, deleted: change?.kind === 'delete' ? 1 : 0, failedCondition: -1 }]
  })
  return { changes, results }
}

/** Splits the writes into runs in which no key repeats. A hash collision only makes a run shorter. */
function* distinctRuns(writes: readonly KeyWrite[]): Iterable<readonly KeyWrite[]> {
  const seen = new Set<number>()
  let start = 0
  for (let at = 0; at < writes.length; at++) {
    const hash = hashOf(writes[at]!.key)
    if (seen.has(hash)) {
      yield writes.slice(start, at)
      seen.clear()
      start = at
    }
    seen.add(hash)
  }
  if (start < writes.length) yield writes.slice(start)
}

/** FNV-1a, cut to a small integer. */
function hashOf(key: Uint8Array): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key[at]!, 0x01000193)
  return hash >> 1
}
