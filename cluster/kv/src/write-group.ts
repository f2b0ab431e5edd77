/**
 * The independent writes of one request, in their order. Puts, deletes and increments are appended together, and an atomic
 * write gets a revision of its own.
 *
 * Invariants: a write and its result in the lane record are in the same batch; and no batch changes a key twice, so each
 * version of a key has a revision of its own.
 *
 * An increment of a very long value ends the group, and the client sends it and the rest in other requests. The record has that
 * result, so a delayed copy of the group runs none of them.
 */

import { assert, hasCode, KiB } from '@orbitkv/base'
import { type Change, ColdRecord, copyValue, gather, Loads } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import type { ShardOwner } from '@orbitkv/store'
import { failedOutcome, kvErrors } from './errors.ts'
import { counterBytesMax, encodedSum } from './increment.ts'
import { checkFieldClaims, fieldClaimsOf, hasUniqueFields, refusalOf } from './indexes/field-claims.ts'
import { checkWritable, hashOf, isUnclaimed } from './indexes/updates.ts'
import { type IndexedResult, LaneRecord } from './lane-record.ts'
import type {
  Condition,
  GroupedWrite,
  GroupMember,
  Increment,
  Keyed,
  KeyWrite,
  Lane,
  Outcome,
  WriteResult,
} from './messages.ts'
import { findRecord } from './reads.ts'
import { appendWithRecord, planWrite, revisionOf, toChange } from './writes.ts'

/** A reply carries the records that its stale writes have found up to about this size. The client reads the others. */
const foundBytesMax = 512 * KiB
const refused = { revision: 0, deleted: 0, failedCondition: 0 }

interface Plan {
  readonly changes: readonly Change[]
  readonly results: readonly IndexedResult[]
}

/** Returns an outcome for each write, and the changes to user keys; a repeated write makes none. */
export function applyWriteGroup(
  shard: Shard,
  writes: readonly GroupMember[],
  lane: Lane | undefined,
): { outcomes: Outcome[]; changes: Change[] } {
  const { owner } = shard.store
  const record = lane && new LaneRecord(owner, lane)
  const results = record?.results ?? new Map<number, WriteResult>()
  const failures = new Map<number, Outcome>()
  const changes: Change[] = []
  let foundBytes = 0
  /** The client sends a write again after this error, so the later ones must not run before it. */
  let cold: unknown
  let hasEnded = [...results.values()].some(({ isTooLong }) => isTooLong)
  const apply = (run: readonly GroupMember[]): void => {
    if (hasEnded) return
    try {
      if (cold !== undefined) throw cold
      const [first] = run
      const planned = first.op === 'write' ? planAtomic(shard, first, results) : plan(shard, run as KeyWrite[])
      appendWithRecord(owner, planned.changes, record?.changeWith(planned.results))
      for (const [index, result] of planned.results) {
        const isCarried = result.isStale && result.found
        if (isCarried) foundBytes += result.found.value.length
        results.set(index, isCarried && foundBytes > foundBytesMax ? { ...result, found: undefined } : result)
        if (result.isTooLong) hasEnded = true
      }
      for (const change of planned.changes) changes.push(change)
    } catch (error) {
      Loads.throwIfMissed()
      const failure = failedOutcome(error)
      // A refused batch changes nothing. Retrying the writes one at a time fails only those at fault.
      if (run.length > 1) for (const write of run) apply([write])
      else failures.set(run[0]!.index, failure)
      if (run.length === 1 && hasCode(error, 'engine.cold')) cold = error
    }
  }
  const open = writes.filter(({ index }) => !results.has(index))
  if (open.length === 1) apply(open)
  else for (const run of distinctRuns(open)) apply(run)
  const refusal = hasEnded ? failedOutcome(kvErrors.long_counter({ max: counterBytesMax })) : undefined
  const outcomes = writes.map(
    (write) => failures.get(write.index) ?? outcomeOf(owner, write, results.get(write.index), refusal),
  )
  return { outcomes, changes }
}

/** The outcomes of a group with keys of other shards. It may have run before a split, and can never run now. */
export function refuseWriteGroup(owner: ShardOwner, writes: readonly GroupMember[], lane: Lane | undefined): Outcome[] {
  const results = lane && new LaneRecord(owner, lane).results
  const refusal = failedOutcome(kvErrors.spans_shards())
  return writes.map((write) => outcomeOf(owner, write, results?.get(write.index), refusal))
}

/** `refusal` is the outcome of a write that was not run. */
export function outcomeOf(
  owner: ShardOwner,
  write: GroupMember,
  result: WriteResult | undefined,
  refusal: Outcome | undefined,
): Outcome {
  if (result === undefined || result.isTooLong) {
    assert(refusal !== undefined, 'a write has a result unless its group was refused')
    return refusal
  }
  if (result.failedCondition < 0 || write.op === 'increment') return { value: result }
  try {
    if (write.op === 'write') checkFieldClaims(owner, write.mutations, write.conditions.length, result)
    else checkFieldClaims(owner, [write], 1, result)
    return { value: result }
  } catch (error) {
    return failedOutcome(error)
  }
}

/** Loads what a group reads apart from the headers of its keys, because a disk read after the first write would block. */
export function loadWriteGroup(shard: Shard, writes: readonly GroupMember[]): void {
  const { owner } = shard.store
  const reads = writes.flatMap<Condition | Increment>((write) =>
    write.op === 'write' ? write.conditions : write.op === 'increment' ? write : [],
  )
  const puts = writes.flatMap((write) => (write.op === 'write' ? write.mutations : write.op === 'put' ? write : []))
  gather(puts.length, (at) => {
    try {
      for (const claim of fieldClaimsOf(owner, [puts[at]])) isUnclaimed(shard, claim, [])
    } catch (error) {
      // The write itself reports a value that cannot be indexed.
      if (!hasCode(error, 'store.index_failed')) throw error
    }
  })
  gather(reads.length, (at) => {
    const read = reads[at]
    if ('claimed' in read) isUnclaimed(shard, read, [])
    else if ('op' in read) foundBy(owner, read)
    else if ('key' in read) findRecord(owner, read)
  })
}

function plan(shard: Shard, run: readonly (KeyWrite | Increment)[]): Plan {
  const { owner } = shard.store
  const changes: Change[] = []
  /** The unique values of the run. Two writes with the same one make it fail, and are then run one at a time. */
  const claimed = run.length > 1 ? new Set<string>() : undefined
  const planned = run.map((write) => {
    const { result, change } =
      write.op === 'increment' ? planIncrement(owner, write) : planKeyWrite(shard, write, claimed)
    // An earlier write of the run may give up the value, which shows once they are run one at a time.
    if (result.failedCondition > 0 && run.length > 1) checkFieldClaims(owner, [write as KeyWrite], 1, result)
    if (change !== undefined) changes.push(change)
    return { result, change }
  })
  // The first write of a keyspace creates it in a batch of its own, so the revision is known only now.
  const results = planned.map(({ result, change }, at): IndexedResult => {
    if (result.failedCondition < 0) result.revision = change === undefined ? owner.revision : owner.revision + 1
    return [run[at].index, result]
  })
  return { changes, results }
}

interface Planned {
  readonly result: Omit<WriteResult, 'revision'> & { revision: number }
  readonly change: Change | undefined
}

function planKeyWrite(shard: Shard, write: KeyWrite, claimed: Set<string> | undefined): Planned {
  const { owner } = shard.store
  checkWritable(owner, write)
  const found = write.ifRevision === undefined ? undefined : revisionOf(owner, write)
  if (found !== write.ifRevision)
    return { result: { revision: found as number, deleted: 0, failedCondition: 0 }, change: undefined }
  if (hasUniqueFields(owner, write)) {
    // The first condition of such a write is its `ifRevision`.
    const refusal = refusalOf(shard, fieldClaimsOf(owner, [write], claimed), [write], 1)
    if (refusal !== undefined) return { result: refusal, change: undefined }
  }
  const change = toChange(owner, write)
  return { result: { revision: 0, deleted: change?.kind === 'delete' ? 1 : 0, failedCondition: -1 }, change }
}

function planIncrement(owner: ShardOwner, increment: Increment): Planned {
  const { key, keyspace, ttl, lease } = increment
  const found = foundBy(owner, increment)
  if (found && found.value.length > counterBytesMax)
    return { result: { ...refused, isTooLong: true }, change: undefined }
  const value = encodedSum(increment, found?.value)
  if (value === undefined) return { result: { ...refused, found }, change: undefined }
  const put = { op: 'put', key, keyspace, value, ttl, lease, keepExpiry: true } as const
  checkWritable(owner, put)
  return { result: { revision: 0, deleted: 0, failedCondition: -1, found }, change: toChange(owner, put) }
}

function planAtomic(shard: Shard, write: GroupedWrite, results: ReadonlyMap<number, WriteResult>): Plan {
  const { owner } = shard.store
  const before = write.follows ? results.get(write.index - 1) : undefined
  if (write.follows && before?.failedCondition !== -1) return { changes: [], results: [[write.index, refused]] }
  try {
    const { changes, result } = planWrite(shard, before === undefined ? write : following(write, before.revision))
    return { changes, results: [[write.index, result]] }
  } catch (error) {
    if (!hasCode(error, 'kv.stale_entries')) throw error
    // This refusal is recorded too: a delayed copy must not succeed after the client has sent the write in another form.
    const [only, other] = write.mutations
    const isCarried = other === undefined && !(findRecord(owner, only) instanceof ColdRecord)
    const found = isCarried ? foundBy(owner, only) : undefined
    return { changes: [], results: [[write.index, { ...refused, isStale: true, found }]] }
  }
}

/** The client could not know the revision of the write before this one, so it has sent any number but 0 for it. */
export function following(
  { conditions, mutations }: GroupedWrite,
  revision: number,
): Pick<GroupedWrite, 'conditions' | 'mutations'> {
  return {
    conditions: conditions.map((one) =>
      'key' in one && one.revisionIn?.[0] ? { ...one, revisionIn: [revision] } : one,
    ),
    mutations: mutations.map((one) =>
      one.indexed?.replaces ? { ...one, indexed: { ...one.indexed, replaces: revision } } : one,
    ),
  }
}

function foundBy(owner: ShardOwner, keyed: Keyed): NonNullable<WriteResult['found']> | null {
  assert(keyed.keyspace !== undefined, 'only typed keyspaces have counters and indexes')
  const record = findRecord(owner, keyed)
  return record === undefined ? null : { revision: record.revision, value: copyValue(record) }
}

/** Splits the writes into runs in which no key repeats, and an atomic write is alone. A hash collision only makes a run shorter. */
function* distinctRuns(writes: readonly GroupMember[]): Iterable<readonly GroupMember[]> {
  const seen = new Set<number>()
  let start = 0
  for (let at = 0; at < writes.length; at++) {
    const write = writes[at]!
    const hash = write.op === 'write' ? undefined : hashOf(write.key)
    if (at > start && (hash === undefined || writes[start].op === 'write' || seen.has(hash))) {
      yield writes.slice(start, at)
      seen.clear()
      start = at
    }
    if (hash !== undefined) seen.add(hash)
  }
  if (start < writes.length) yield writes.slice(start)
}
