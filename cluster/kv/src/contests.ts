/**
 * Lets the merges on a shard give way to transactions that have conflicted, whichever clients sent them. contested-keys.ts
 * in @orbitkv/store has the rules.
 */

import { crc32 } from 'node:zlib'
import { awaited } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import { ContestedKeys } from '@orbitkv/store'
import type { Condition, Keyed, Mutation, Write } from './messages.ts'

/** Only this many of a transaction's reads on a shard are contested, and as many of its writes. */
const keysMax = 16

const contestsByShard = new WeakMap<Shard, ContestedKeys>()

/** A transaction across shards is `undecided` after this shard's vote, and may still conflict on another. */
export type AttemptOutcome = 'won' | 'lost' | 'undecided'

export function noteAttempt(
  shard: Shard,
  outcome: AttemptOutcome,
  conditions: readonly Condition[],
  mutations: readonly Mutation[],
): void {
  if (conditions.length === 0 || isMerge({ conditions, mutations })) return
  if (outcome === 'lost' && isInsertion(conditions)) return
  if (outcome === 'lost' && !contestsByShard.has(shard)) contestsByShard.set(shard, new ContestedKeys(shard.clock))
  const contests = contestsByShard.get(shard)
  if (contests === undefined || (outcome !== 'lost' && contests.isEmpty)) return
  const used = [...conditions.slice(0, keysMax), ...mutations.slice(0, keysMax)]
  for (const key of used.filter((one) => 'key' in one).map(hashOf)) {
    if (outcome === 'won') contests.end(key)
    else if (outcome === 'lost' || contests.has(key)) contests.noteConflict(key)
  }
}

/** What the reply to a successful write must wait for, if anything. */
export function giveWay(shard: Shard, write: Write, waitMsMax: number): Promise<void> | undefined {
  const contests = contestsByShard.get(shard)
  const pause = contests?.isEmpty === false && isMerge(write) ? contests.giveWay(hashOf(write.mutations[0])) : undefined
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
function isMerge({ conditions, mutations }: Pick<Write, 'conditions' | 'mutations'>): boolean {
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

function hashOf({ keyspace, key }: Keyed): number {
  return crc32(key, crc32(keyspace?.name ?? ''))
}
