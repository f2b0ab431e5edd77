/**
 * Finds the transactions of a shard whose other parts a recovery gave up. Spec: docs/formats/histories-v1.md
 *
 * A shard that has written since that recovery has served with those transactions, and a restore keeps them. One that has
 * not may have been down, awaiting its own recovery.
 */

import type { Need } from '@orbitkv/regions'
import type { Jump, ShardProposal } from './cluster/records.ts'
import type { Start } from './lineage.ts'
import type { BackupTail } from './tail.ts'

/** A need that the other shard's revisions have jumped over. `time` is that of the jump. */
export type Orphan = Need & { readonly time: number }

/** The jumps into the history of a revision and into its ancestors. `starts` are in the order of their revisions. */
export function jumpsBefore(starts: readonly Start[], revision: number): Jump[] {
  const jumps: Jump[] = []
  for (const { revision: before, parentRevision: after, time } of starts.toReversed()) {
    if (before <= (jumps.at(-1)?.after ?? revision)) jumps.push({ after, before, time })
  }
  return jumps
}

/** The needs up to the revision `cut` that another shard gave up after this one's last batch, in log order. */
export function orphansOf(
  tail: BackupTail,
  cut: number,
  records: Pick<Map<number, ShardProposal>, 'get'>,
  shard: number = tail.shard,
): Orphan[] {
  const { heldAt = 0 } = records.get(shard)!
  const orphans: Orphan[] = []
  for (const need of tail.needsOfTransactions.filter(({ at }) => at <= cut)) {
    const { jumps = [] } = records.get(need.shard) ?? {}
    const jump = jumps.find(({ after, before }) => after < need.revision && need.revision < before)
    if (jump !== undefined && heldAt < jump.time) orphans.push({ ...need, time: jump.time })
  }
  return orphans.sort((a, b) => a.at - b.at)
}

export function describeOrphan(shard: number, need: Pick<Orphan, 'shard' | 'time'>): string {
  const at = new Date(need.time - 1).toISOString()
  const remedy = `for the state before that recovery, without any later write, restore with --at ${at}`
  return `shard ${shard} may hold parts of transactions that a recovery of shard ${need.shard} gave up; ${remedy}`
}
