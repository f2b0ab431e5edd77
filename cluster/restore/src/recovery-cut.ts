/**
 * Cuts the shards that a recovery restores together, so that each transaction among them is whole or absent.
 *
 * Unlike a restore of the whole set (cut.ts), a recovery keeps the cluster's slot map and its other shards. Only the needs
 * of transactions among the restored shards count, and no shard is ever left out.
 */

import type { CutPoint } from '@orbitkv/cluster'
import { highestCut, type Need, type ShardTail } from '@orbitkv/regions'
import type { ShardProposal } from './cluster/records.ts'
import { jumpsBefore, orphansOf } from './orphans.ts'
import type { PlannedShard } from './planned-shard.ts'
import type { BackupTail } from './tail.ts'
import { suspectEndOf } from './unrecorded.ts'

/**
 * `shards` are planned for their newest states. `recovered` has the first revision of each of them that an interrupted
 * command has recovered already. The others stop before the transactions that such a shard gave up.
 */
export async function cutTogether(
  shards: ReadonlyMap<number, PlannedShard>,
  recovered: ReadonlyMap<number, number>,
): Promise<Map<number, CutPoint>> {
  const newest = new Map<number, ShardProposal>()
  const tails = new Map<number, BackupTail>()
  for (const [shard, one] of shards) {
    const tail = await one.tail()
    const { revision, time } = tail.pointAt(tail.revisionMax)
    const jumps = jumpsBefore(one.planned?.starts ?? [], revision)
    newest.set(shard, { revision, heldAt: time, jumps, suspect: suspectEndOf(tail) })
    if (revision < (recovered.get(shard) ?? Number.POSITIVE_INFINITY)) tails.set(shard, tail)
  }
  const orphansAt = (shard: number, revision: number): Need[] => orphansOf(tails.get(shard)!, revision, newest, shard)
  const needsOf = (shard: number, tail: BackupTail): Need[] => [
    // After an unrecorded recovery, a need may name a revision that was lost long ago.
    ...tail.needsOfTransactions.filter((need) => tails.has(need.shard) && !newest.get(need.shard)?.suspect),
    // This shard may have served long after the transactions that an earlier disaster tore, so those cut nothing.
    ...orphansAt(shard, tail.revisionMax)
      .filter((need) => !tails.has(need.shard))
      .map((need) => ({
        ...need,
        revision: Number.POSITIVE_INFINITY,
      })),
  ]
  // Each further round starts a shard from an older backup, so the loop ends.
  rounds: for (;;) {
    const choices = new Map<number, ShardTail>()
    for (const [shard, tail] of tails)
      choices.set(shard, { revisionMin: tail.revisionMin, revisionMax: tail.revisionMax, needs: needsOf(shard, tail) })
    const cut = highestCut(choices)
    const reached = (shard: number): number => cut.get(shard) ?? 0
    const points = new Map<number, CutPoint>()
    for (const [shard, one] of shards) {
      const tail = tails.get(shard)
      if (tail === undefined) continue
      const lacks = needsOf(shard, tail).some(
        (need) => need.at <= reached(shard) && need.revision > reached(need.shard),
      )
      // A base backup cannot be cut. An older one helps, unless it would bring an abandoned history back.
      const history = newest.get(shard)?.jumps?.[0]?.before ?? 0
      if (lacks && (await one.planOlder(history))) {
        tails.set(shard, await one.tail())
        continue rounds
      }
      const { revision, time } = tail.pointAt(reached(shard))
      const isTorn = lacks || orphansAt(shard, revision).length > 0
      // The needs of other shards do not tell which writes to a parent concern the keys that this shard inherits.
      points.set(shard, { revision, time, isWhole: !isTorn && one.shard === shard && !newest.get(shard)?.suspect })
    }
    return points
  }
}
