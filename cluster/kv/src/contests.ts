/**
 * Lets the merges on a shard give way to transactions that have conflicted, whichever clients sent them. contested-keys.ts
 * in @orbitkv/store has the rules. An increment never conflicts, so increments also give way to merges.
 *
 * A write states its intent. That of a released client does not, so the last functions here guess it from the write's shape.
 */

import { crc32 } from 'node:zlib'
import { awaited } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import { ContestedKeys } from '@orbitkv/store'
import type { Condition, GroupedWrite, Increment, Intent, Keyed, Mutation, Write, WriteResult } from './messages.ts'
import { findRecord } from './reads.ts'

/** Only this many of a transaction's reads on a shard are contested, and as many of its writes. */
const keysMax = 16

const lossMsMax = 10_000
const lossesMax = 1024

/** The first failure of a write that may be a put with `ifRevision`. */
interface Loss {
  readonly endMs: number
  /** The revision that the key had then. */
  readonly found: number
  /** The revision of the key's last merge since then. */
  merged?: number
}

const contestsByShard = new WeakMap<Shard, ContestedKeys>()
/** The keys that merges have lost. */
const mergeContestsByShard = new WeakMap<Shard, ContestedKeys>()
const lossesByShard = new WeakMap<Shard, Map<number, Loss>>()

/** A transaction across shards is `undecided` after this shard's vote, and may still conflict on another. */
export type AttemptOutcome = 'won' | 'lost' | 'undecided'

export function noteAttempt(
  shard: Shard,
  outcome: AttemptOutcome,
  conditions: readonly Condition[],
  mutations: readonly Mutation[],
  intent?: Intent,
): void {
  if (conditions.length === 0 || intent === 'batch') return
  if (isMerge({ conditions, mutations, intent })) {
    if (outcome === 'undecided' || mutations.length === 0) return
    if (outcome === 'lost' && !mergeContestsByShard.has(shard))
      mergeContestsByShard.set(shard, new ContestedKeys(shard.clock))
    const ofMerges = mergeContestsByShard.get(shard)
    if (outcome === 'lost') ofMerges?.noteConflict(hashOf(mutations[0]))
    else {
      if (ofMerges?.isEmpty === false) ofMerges.end(hashOf(mutations[0]))
      noteMerge(shard, mutations[0])
    }
    return
  }
  const isGuessed = outcome === 'lost' && intent === undefined
  if (isGuessed && (isInsertion(conditions) || mayBeConditionalPut(shard, conditions, mutations))) return
  if (outcome === 'lost' && !contestsByShard.has(shard)) contestsByShard.set(shard, new ContestedKeys(shard.clock))
  const contests = contestsByShard.get(shard)
  if (contests === undefined || (outcome !== 'lost' && contests.isEmpty)) return
  const used = [...conditions.slice(0, keysMax), ...mutations.slice(0, keysMax)]
  for (const key of used.filter((one) => 'key' in one).map(hashOf)) {
    if (outcome === 'won') contests.end(key)
    else if (outcome === 'lost' || contests.has(key)) contests.noteConflict(key)
  }
}

function noteMerge(shard: Shard, merged: Keyed): void {
  const loss = lossesByShard.get(shard)?.get(hashOf(merged))
  if (loss !== undefined) loss.merged = revisionOf(shard, merged)
}

/**
 * Notes the result of a write in a group, and returns whether its caller should give way. The reply is shared with other
 * writes, so the caller waits in a request of its own: a merge with a condition on the key, and no mutation.
 */
export function noteGrouped(
  shard: Shard,
  write: Increment | GroupedWrite,
  { failedCondition, isStale }: WriteResult,
): boolean {
  if (write.op === 'write') {
    const { conditions, mutations, intent } = write
    // The client repeats a stale write without running its function again, and a taken value ends the call.
    const isConflict = failedCondition >= 0 && !isStale && 'key' in (conditions[failedCondition] ?? {})
    if (failedCondition < 0 || isConflict)
      noteAttempt(shard, isConflict ? 'lost' : 'won', conditions, mutations, intent)
    return failedCondition < 0 && intent === 'merge' && pauseOf(shard, mutations[0]) !== undefined
  }
  if (failedCondition >= 0) return false
  noteMerge(shard, write)
  return (pauseOf(shard, write) ?? pauseOf(shard, write, mergeContestsByShard)) !== undefined
}

function pauseOf(shard: Shard, merged: Keyed, byShard = contestsByShard): Promise<void> | undefined {
  const contests = byShard.get(shard)
  return contests?.isEmpty === false ? contests.giveWay(hashOf(merged)) : undefined
}

/** What the reply to a successful write must wait for, if anything. */
export function giveWay(shard: Shard, write: Write, waitMsMax: number): Promise<void> | undefined {
  const merged = write.mutations.at(0) ?? write.conditions.at(0)
  if (merged === undefined || !('key' in merged) || !isMerge(write)) return undefined
  const isOnlyPause = write.mutations.length === 0
  const pause = pauseOf(shard, merged) ?? (isOnlyPause ? pauseOf(shard, merged, mergeContestsByShard) : undefined)
  if (pause === undefined) return undefined
  return new Promise((resolve) => {
    const timer = shard.clock.after(waitMsMax, resolve, awaited)
    void pause.then(() => {
      timer.cancel()
      resolve()
    })
  })
}

/** A merge has one condition, and one put that keeps its record's expiry. A transaction with such a put repeats its conditions. */
function isMerge({ conditions, mutations, intent }: Pick<Write, 'conditions' | 'mutations' | 'intent'>): boolean {
  if (intent !== undefined) return intent === 'merge'
  const keepsExpiry = mutations.length === 1 && mutations[0].op === 'put' && mutations[0].keepExpiry === true
  return keepsExpiry && conditions.filter((one) => !('claimant' in one)).length === 1
}

/**
 * A put with `ifAbsent` or a unique value is not repeated after its failure. A transaction that has read only a missing key
 * looks the same, but its next attempt reads the key's revision.
 */
function isInsertion(conditions: readonly Condition[]): boolean {
  const reads = conditions.filter((one) => !('claimant' in one))
  return reads.length <= 1 && reads.every((one) => 'key' in one && one.revisionIn?.[0] === 0)
}

/**
 * A put or delete of an indexed record with `ifRevision` looks like a transaction on that record alone. It counts as one
 * only if it has read the key again after a failure, and has then lost to a merge. This notes the first failure.
 */
function mayBeConditionalPut(shard: Shard, conditions: readonly Condition[], mutations: readonly Mutation[]): boolean {
  const reads = conditions.filter((one) => !('claimant' in one))
  if (reads.length !== 1 || mutations.length !== 1 || mutations[0].indexed === undefined) return false
  const [read] = reads
  const key = hashOf(mutations[0])
  if (!('key' in read) || hashOf(read) !== key) return false
  const losses = lossesByShard.get(shard) ?? new Map<number, Loss>()
  lossesByShard.set(shard, losses)
  const nowMs = shard.clock.monotonic()
  const found = revisionOf(shard, read)
  const loss = losses.get(key)
  if (loss !== undefined && loss.endMs > nowMs) return (read.revisionIn?.[0] ?? 0) < loss.found || found !== loss.merged
  if (losses.size >= lossesMax) losses.clear()
  losses.set(key, { endMs: nowMs + lossMsMax, found })
  return true
}

function revisionOf({ store }: Shard, keyed: Keyed): number {
  return findRecord(store.owner, keyed)?.revision ?? 0
}

function hashOf({ keyspace, key }: Keyed): number {
  return crc32(key, crc32(keyspace?.name ?? ''))
}
