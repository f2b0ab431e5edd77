/**
 * Starts a lost shard from a copy of its parent that is older than their split.
 *
 * Invariant: the shard takes its copy before the parent is forced, because the parent then deletes the keys of other slots.
 */

import type { ClusterRecord } from '@orbitkv/coordination'
import type { SlotMapData } from '@orbitkv/routing'
import type { Ownership } from '@orbitkv/shard'
import type { ClusterClient } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import type { ForcedPlan, ForcedStart, LostShard } from './forced.ts'

interface Scope {
  readonly client: ClusterClient
  readonly config: ClusterRecord
  readonly nodes: readonly NodeDescription[]
}

const endOf = ({ revision, revisionLogged = revision }: ForcedPlan): number => revisionLogged

/**
 * Returns undefined if the shard has a copy of its own, or if none of the `others` reaches further than its backup. A shard that has
 * gone back stays with the copies that were put back, however far its backup reaches.
 */
export function planInheritance(
  { client, config, nodes }: Scope,
  own: ForcedStart | LostShard,
  others: readonly ForcedPlan[],
  isGoneBack = false,
): ForcedStart | undefined {
  if ('plan' in own && endOf(own.plan) > 0) return undefined
  const { id, backup, standby } = 'plan' in own ? own.plan : own
  const holderOf = (plan: ForcedPlan): NodeDescription => nodes.find(({ node }) => node === plan.node)!
  const revisionMin = isGoneBack ? -1 : (backup?.revision ?? 0)
  const [best] = others
    // Only a store that is open reports a time, and its slots.
    .filter((plan) => plan.source === 'replica' && plan.time !== undefined && endOf(plan) > revisionMin)
    .filter((plan) => hasSlotsOf(id, plan.id, holderOf(plan).ownership.get(plan.id), config.slots))
    .sort((a, b) => endOf(b) - endOf(a))
  if (best === undefined) return undefined
  const { id: parent, standby: _standby, ...copy } = best
  const losses = ['all later writes', ...('plan' in own ? [] : own.problems)]
  return {
    plan: {
      ...copy,
      id,
      parent,
      losses,
      backup: (backup?.revision ?? 0) > endOf(best) ? backup : undefined,
      ...(standby && { standby }),
    },
    prepare: () => client.peers.call(holderOf(best).record.endpoints.peer, 'restart', [id, { parent }]),
  }
}

/** A copy without an ownership record has the slots of every shard that was split off it, directly or not. */
export function hasSlotsOf(heir: number, parent: number, owned: Ownership | undefined, slots: SlotMapData): boolean {
  const { ranges, version } = slots
  const from = ranges.findIndex(({ shard }) => shard === parent)
  const to = ranges.findIndex(({ shard }) => shard === heir)
  if (from < 0 || to <= from) return false
  if (owned !== undefined) return ranges[to].last <= owned.last
  const originalCount = ranges.length - (version - 1)
  return ranges.slice(from + 1, to + 1).every(({ shard }) => shard >= originalCount)
}
