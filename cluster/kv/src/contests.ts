/**
 * Lets the merges on a shard give way to transactions that have conflicted, whichever clients sent them. contested-keys.ts
 * in @orbitkv/store has the rules. An increment never conflicts, so increments also give way to merges.
 */

import { crc32 } from 'node:zlib'
import { awaited } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import { ContestedKeys } from '@orbitkv/store'
import type { Condition, GroupedWrite, Increment, Intent, Keyed, Mutation, Write, WriteResult } from './messages.ts'

/** Only this many of a transaction's reads on a shard are contested, and as many of its writes. */
const keysMax = 16

const contestsByShard = new WeakMap<Shard, ContestedKeys>()
/** The keys that merges have lost. */
const mergeContestsByShard = new WeakMap<Shard, ContestedKeys>()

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
  if (intent === 'merge') {
    if (outcome === 'undecided' || mutations.length === 0) return
    if (outcome === 'lost' && !mergeContestsByShard.has(shard))
      mergeContestsByShard.set(shard, new ContestedKeys(shard.clock))
    const ofMerges = mergeContestsByShard.get(shard)
    if (outcome === 'lost') ofMerges?.noteConflict(hashOf(mutations[0]))
    else if (ofMerges?.isEmpty === false) ofMerges.end(hashOf(mutations[0]))
    return
  }
  if (outcome === 'lost' && !contestsByShard.has(shard)) contestsByShard.set(shard, new ContestedKeys(shard.clock))
  const contests = contestsByShard.get(shard)
  if (contests === undefined || (outcome !== 'lost' && contests.isEmpty)) return
  const used = [...conditions.slice(0, keysMax), ...mutations.slice(0, keysMax)]
  for (const key of used.filter((one) => 'key' in one).map(hashOf)) {
    if (outcome === 'won') contests.end(key)
    else if (outcome === 'lost' || contests.has(key)) contests.noteConflict(key)
  }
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
  return (pauseOf(shard, write) ?? pauseOf(shard, write, mergeContestsByShard)) !== undefined
}

function pauseOf(shard: Shard, merged: Keyed, byShard = contestsByShard): Promise<void> | undefined {
  const contests = byShard.get(shard)
  return contests?.isEmpty === false ? contests.giveWay(hashOf(merged)) : undefined
}

/** What the reply to a successful write must wait for, if anything. */
export function giveWay(shard: Shard, write: Write, waitMsMax: number): Promise<void> | undefined {
  const merged = write.mutations.at(0) ?? write.conditions.at(0)
  if (merged === undefined || !('key' in merged) || write.intent !== 'merge') return undefined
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

function hashOf({ keyspace, key }: Keyed): number {
  return crc32(key, crc32(keyspace?.name ?? ''))
}
