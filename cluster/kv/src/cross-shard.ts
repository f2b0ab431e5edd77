/** Conditional writes whose keys or ranges span shards: this service's side of two-phase commit. */

import { partitionBytesOf } from '@orbitkv/codecs'
import { type Change, gather } from '@orbitkv/engine'
import { type Acknowledgement, routingErrors, type SlotMap } from '@orbitkv/routing'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import { type ShardOwner, storeErrors } from '@orbitkv/store'
import { checkSize, coordinate, type Decision, type Part, type Vote } from '@orbitkv/transactions'
import { kvErrors } from './errors.ts'
import { fieldClaimsOf, fieldEntrySizes, uniqueFieldsOf } from './indexes/field-claims.ts'
import { heldValueOf } from './indexes/holders.ts'
import { checkWritable, isHeldInLog } from './indexes/updates.ts'
import { lockedKeysOf } from './locked-keys.ts'
import {
  type Condition,
  type KvRequest,
  type Mutation,
  type Put,
  serviceName,
  type Write,
  type WriteResult,
} from './messages.ts'
import { revisionOfShard } from './position.ts'
import { slotOfKey, slotOfRead } from './ranges.ts'
import { findRecord } from './reads.ts'
import { receiptOf } from './receipt.ts'
import { append, countUnchanged, holds, recall, revisionOf, toChanges } from './writes.ts'

/** One shard's part of a write. Each condition carries its index in the whole write. */
export interface Work {
  readonly conditions: (readonly [index: number, condition: Condition])[]
  readonly mutations: Mutation[]
  /** If the part locks keys of unique indexes: the shard's last slot in the slot map that chose their locks. */
  lastSlot?: number
  readonly intent?: Write['intent']
  /** Set by the vote: the lifetimes that the puts with `keepExpiry` keep, each with the index of its mutation. */
  readonly kept?: readonly (readonly [index: number, lifetime: Lifetime])[]
}

type Lifetime = Pick<Change, 'expiresAt' | 'lease'>

export interface Findings extends WriteResult {
  /** The number of this shard's keys in each range condition, by the condition's index. */
  readonly counts: readonly (readonly [index: number, count: number])[]
}

/** Where the result of a write is recorded, so that it takes effect once. */
export interface Memory {
  /** The result of an earlier copy of the write. */
  recall(): WriteResult | undefined
  toChange(result: WriteResult): Change | undefined
}

/** The approximate number of bytes that the log adds to each key and value. */
const recordOverheadBytes = 64

export function receiptMemoryOf(owner: ShardOwner, write: Write): Memory | undefined {
  const receipt = receiptOf(write)
  return (
    receipt && { recall: () => recall(owner, receipt), toChange: (result) => receipt.toChange(result, owner.now()) }
  )
}

export async function writeAcrossShards(
  shard: Shard,
  given: Write,
  memory: Memory | undefined,
  acknowledgement: Acknowledgement,
  apply: (work: Work, records: readonly Change[]) => void,
): Promise<WriteResult> {
  const { owner } = shard.store
  const claims = fieldClaimsOf(owner, given.mutations).map((claim) => ({ ...claim, isOwn: false }))
  const write = claims.length === 0 ? given : { ...given, conditions: [...given.conditions, ...claims] }
  const { parts, checks, itemCount } = partsOf(shard, write)
  const plannedFor = uniqueFieldsOf(owner, given.mutations)
  let isOutdated = false
  const decide = (
    votes: readonly Vote<Findings>[],
    records: readonly Change[] | undefined,
    own: Work,
  ): Decision<WriteResult> => {
    // Another copy of the request may have been decided while this one waited.
    const recorded = memory?.recall()
    if (recorded !== undefined) return { isCommitted: false, value: recorded }
    // An index may have been declared or dropped before this shard's part had its locks.
    isOutdated = uniqueFieldsOf(owner, given.mutations) !== plannedFor
    if (isOutdated) return { isCommitted: false, value: votes[0].value }
    const value = records === undefined ? votes.at(-1)!.value : tally(write, votes, owner.revision + 1)
    const receipts = [memory?.toChange(value) ?? []].flat()
    const isCommitted = records !== undefined && value.failedCondition < 0
    if (isCommitted) apply(own, [...records, ...receipts])
    else append(owner, receipts)
    return { isCommitted, value }
  }
  const recorded = memory?.recall()
  const outcome = recorded
    ? undefined
    : await coordinate(shard, {
        service: serviceName,
        parts,
        checks,
        itemCount,
        acknowledgement,
        timeoutMs: write.timeoutMs,
        ticket: write.ticket,
        decide,
      })
  if (isOutdated) return loadAndRun(shard, () => writeAcrossShards(shard, given, memory, acknowledgement, apply))
  const { revision, deleted, failedCondition, isStale } = recorded ?? outcome!.value
  if (failedCondition >= 0) return { revision, deleted, failedCondition, ...(isStale && { isStale }) }
  const revisions = outcome?.isCommitted
    ? Array.from(outcome.results, ([id, reply]) => [id, reply.revision] as const)
    : await Promise.all([...parts.keys()].map((id) => revisionAfterTransactions(shard, id)))
  return { revision, deleted, failedCondition, revisions }
}

export function vote(shard: Shard, work: Work): Vote<Findings> {
  const { conditions, mutations, lastSlot } = work
  if (lastSlot !== undefined && !shard.owns(lastSlot))
    throw routingErrors.wrong_shard({ shard: shard.id, slot: lastSlot })
  const { owner, leases } = shard.store
  const counts: [number, number][] = []
  if (owner.mayMiss) gather(mutations.length, (index) => findRecord(owner, mutations[index]))
  for (const [index, condition] of conditions) {
    const count = 'range' in condition ? countUnchanged(shard, condition) : undefined
    if (count === undefined ? !holds(shard, condition, mutations) : count < 0) {
      const value = { revision: revisionOf(owner, condition), deleted: 0, failedCondition: index, counts }
      return { canCommit: false, value }
    }
    if (count !== undefined) counts.push([index, count])
  }
  for (const mutation of mutations) checkWritable(owner, mutation)
  const changes = toChanges(owner, mutations)
  let partBytes = 0
  for (const { key, indexed } of mutations) {
    for (const indexKey of indexed?.updates.flatMap(({ before, after }) => [...before, ...after]) ?? []) {
      partBytes += indexKey.length + key.length + recordOverheadBytes
    }
  }
  for (const mutation of mutations)
    for (const bytes of fieldEntrySizes(owner, mutation)) partBytes += bytes + recordOverheadBytes
  for (const { kind, key, value, lease } of changes) {
    // The store may add two records that repeat the key: its old and its new entry in the expiry or lease index.
    partBytes += 3 * (key.length + recordOverheadBytes) + value.length
    checkSize(shard, { keyBytes: key.length, valueBytes: value.length, partBytes })
    if (kind === 'put' && lease !== 0 && leases.ttl(lease) === undefined) throw storeErrors.no_such_lease({ id: lease })
  }
  const deleted = changes.filter(({ kind }) => kind === 'delete').length
  const value = { revision: 0, deleted, failedCondition: -1, counts }
  const mustLog = mutations.length === 0 && conditions.some(([, one]) => 'claimed' in one && isHeldInLog(shard, one))
  const kept = keptLifetimes(owner, mutations)
  return { canCommit: true, value, ...(mustLog && { mustLog }), ...(kept.length > 0 && { work: { ...work, kept } }) }
}

function keptLifetimes(owner: ShardOwner, mutations: readonly Mutation[]): [number, Lifetime][] {
  return mutations.flatMap((mutation, index): [number, Lifetime][] => {
    const record = mutation.op === 'put' && mutation.keepExpiry === true ? findRecord(owner, mutation) : undefined
    const { expiresAt = 0, lease = 0 } = record ?? {}
    return expiresAt === 0 && lease === 0 ? [] : [[index, { expiresAt, lease }]]
  })
}

/** A put takes effect as of the vote. If its record would have expired or lost its lease since then, it becomes a delete. */
export function changesOf({ store }: Shard, work: Work): Change[] {
  const mutations = [...work.mutations]
  for (const [index, lifetime] of work.kept ?? [])
    mutations[index] = withLifetime(store.owner, mutations[index] as Put, lifetime)
  const hasLostLease = (one: Mutation): boolean => one.op === 'put' && !!one.lease && !store.leases.ttl(one.lease)
  return toChanges(
    store.owner,
    mutations.map((one) => (hasLostLease(one) ? { ...one, op: 'delete' } : one)),
  )
}

/** Spells out what a put keeps, because the record that it was read from may be gone. */
function withLifetime(owner: ShardOwner, put: Put, kept: Lifetime): Mutation {
  const leftMs = kept.expiresAt === 0 ? undefined : kept.expiresAt - owner.now()
  const hasExpired = leftMs !== undefined && leftMs <= 0
  const { ttl = leftMs, lease = kept.lease } = put
  // Only the record shows that its lease has ended if another lease has taken the same id.
  const hasLostLease = lease !== 0 && lease === kept.lease && !hasExpired && findRecord(owner, put) === undefined
  if (hasLostLease || (hasExpired && put.ttl === undefined)) return { ...put, op: 'delete' }
  return { ...put, keepExpiry: false, ttl, lease }
}

/**
 * A shard on which the write has only claims gets a check. Two writes that claim one value each lock it on their record's
 * shard before they check the others, so one of them meets the other's lock or entry.
 */
function partsOf(
  shard: Shard,
  { conditions, mutations, intent }: Write,
): Record<'parts' | 'checks', Map<number, Part<Work>>> & { itemCount: number } {
  const map = shard.router.slots
  const parts = new Map<number, { slots: number[] | 'all'; lastSlot: number; work: Work }>()
  const workOn = (id: number, slot: number | undefined): Work => {
    const lastSlot = map.lastSlotOf(id)
    const part = parts.get(id) ?? {
      slots: [],
      lastSlot,
      work: { conditions: [], mutations: [], ...(intent && { intent }) },
    }
    if (id === shard.id && !shard.owns(slot ?? lastSlot))
      throw routingErrors.wrong_shard({ shard: id, slot: slot ?? lastSlot })
    if (slot === undefined) part.slots = 'all'
    else if (part.slots !== 'all') part.slots.push(slot)
    parts.set(id, part)
    return part.work
  }
  // On each shard, one slot stands for a key of a unique index. A new leader
  // locks that whole slot, which excludes the writes that lock only the key in it.
  const lockUnique = (id: number, indexKey: Uint8Array): Work => {
    if (partitionBytesOf(indexKey) > 0) return workOn(id, slotOfKey(indexKey))
    const { first, last } = map.rangesOf(id).at(-1)!
    return Object.assign(workOn(id, first + (slotOfKey(indexKey) % (last - first + 1))), { lastSlot: last })
  }
  for (const mutation of mutations) {
    const slot = slotOfKey(mutation.key)
    workOn(map.shardOfSlot(slot), slot).mutations.push(mutation)
    // A key that the record keeps is locked too, because the record may expire between the vote and the commit.
    for (const { unique, after } of mutation.indexed?.updates ?? []) {
      if (unique) for (const indexKey of after) lockUnique(map.shardOfSlot(slot), indexKey)
    }
  }
  for (const [index, condition] of conditions.entries()) {
    if ('claimed' in condition) {
      // A client's mutation names the values that it locks. For an index of fields, the claim does so.
      const home = condition.isOwn === undefined ? undefined : map.shardOfKey(condition.claimant)
      for (const id of slotOfRead(condition) === undefined ? map.shards : [map.shardOfKey(condition.claimant)])
        lockUnique(id, condition.claimed).conditions.push([
          index,
          id === home ? { ...condition, isOwn: true } : condition,
        ])
      continue
    }
    const slot = slotOfRead(condition)
    if (slot === undefined) checkComparable(map, condition)
    else if ('holder' in condition) lockUnique(map.shardOfSlot(slot), heldValueOf(condition))
    for (const id of slot === undefined ? map.shards : [map.shardOfSlot(slot)]) {
      workOn(id, slot).conditions.push([index, slot === undefined ? narrowed(condition, map, id) : condition])
    }
  }
  const plan = { parts: new Map<number, Part<Work>>(), checks: new Map<number, Part<Work>>(), itemCount: 0 }
  for (const [id, part] of parts) {
    const own = { mutations: part.work.mutations, conditions: part.work.conditions.map(([, condition]) => condition) }
    plan.itemCount += own.mutations.length + own.conditions.length
    const isCheck = own.mutations.length === 0 && own.conditions.every((one) => 'claimed' in one) && id !== shard.id
    plan[isCheck ? 'checks' : 'parts'].set(id, { ...part, keys: lockedKeysOf(own.mutations, own.conditions) })
  }
  return plan
}

/** Without this, each of the parts would carry the revisions of all shards. */
function narrowed(condition: Condition, map: SlotMap, id: number): Condition {
  if (!('snapshot' in condition)) return condition
  const revision = revisionOfShard(condition.snapshot, map, id)!
  return { ...condition, snapshot: map.rangesOf(id).map(({ first, last }) => ({ first, last, revision })) }
}

/** Each shard counts its own revisions, so a range over several shards needs a snapshot that covers them all. */
function checkComparable(map: SlotMap, condition: Condition): void {
  const isCovered = (id: number): boolean =>
    'snapshot' in condition && revisionOfShard(condition.snapshot, map, id) !== undefined
  if (!map.shards.every(isCovered)) throw kvErrors.cross_shard()
}

/** Combines the votes once every shard has agreed. A range's key counts must add up to the count that was read. */
function tally({ conditions }: Write, votes: readonly Vote<Findings>[], revision: number): WriteResult {
  const counts = new Map<number, number>()
  for (const [index, count] of votes.flatMap(({ value }) => value.counts)) {
    counts.set(index, count + (counts.get(index) ?? 0))
  }
  const failedCondition = conditions.findIndex((one, index) => 'range' in one && counts.get(index) !== one.count)
  if (failedCondition >= 0) return { revision: 0, deleted: 0, failedCondition }
  return { revision, deleted: votes.reduce((sum, { value }) => sum + value.deleted, 0), failedCondition }
}

/** Returns a revision of shard `id` that includes an earlier commit of a repeated request, for the session token. */
async function revisionAfterTransactions({ router }: Shard, id: number): Promise<readonly [number, number]> {
  const request: KvRequest = { kind: 'revision', time: undefined }
  try {
    return [id, (await router.call<number>(id, serviceName, request, { idempotent: true })).value]
  } catch {
    throw routingErrors.outcome_unknown({ reason: `shard ${id} has not confirmed the transaction yet` })
  }
}
