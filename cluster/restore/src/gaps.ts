/**
 * Finds the transactions of a shard whose other parts a recovery gave up. Spec: docs/formats/histories-v1.md
 *
 * A shard that has written since that recovery has served with those transactions, and a restore keeps them. One that has
 * not may have been down, awaiting its own recovery.
 */

import type { Need } from '@orbitkv/regions'
import type { Start } from './choose-branch.ts'
import type { Gap, ShardProposal } from './cluster/records.ts'
import type { BackupTail } from './tail.ts'

type ProposalOf = (shard: number) => ShardProposal | undefined

/** A need that lies in a gap of the other shard. `time` is that of the gap. */
export type LostNeed = Need & { readonly time: number }

/** The gaps before the history of a revision and before its ancestors. `starts` are in the order of their revisions. */
export function gapsBefore(starts: readonly Start[], revision: number): Gap[] {
  const gaps: Gap[] = []
  for (const { revision: before, parentRevision: after, time } of starts.toReversed()) {
    if (before <= (gaps.at(-1)?.after ?? revision)) gaps.push({ after, before, time })
  }
  return gaps
}

/** The needs within a shard's proposal that another shard gave up after this one's last batch, in log order. */
export function lostNeedsOf(tail: BackupTail, proposalOf: ProposalOf): LostNeed[] {
  const { revision: cut, heldAt = 0 } = proposalOf(tail.shard)!
  const splitEnds = new Set(tail.needs.filter(({ shard }) => shard === tail.shard).map(({ revision }) => revision))
  const lost: LostNeed[] = []
  for (const need of [...tail.needsOfBase, ...tail.needs]) {
    if (need.at > cut! || need.shard === tail.shard || splitEnds.has(need.at)) continue
    const gap = proposalOf(need.shard)?.gaps?.find(
      ({ after, before }) => after < need.revision && need.revision < before,
    )
    if (gap !== undefined && heldAt < gap.time) lost.push({ ...need, time: gap.time })
  }
  return lost.sort((a, b) => a.at - b.at)
}

export function describeLostNeed(shard: number, need: Pick<LostNeed, 'shard' | 'time'>): string {
  const remedy = `for the state before that recovery, restore with --at ${new Date(need.time - 1).toISOString()}`
  return `shard ${shard} may hold parts of transactions that a recovery of shard ${need.shard} gave up; ${remedy}`
}
