/** The forced recovery of a shard that cannot elect a leader: which copy it starts from, and what that loses (rule 10). */

import { hasCode } from '@orbitkv/base'
import {
  compareEntries,
  type Fence,
  nodeOf,
  type ReplicaId,
  type ReplicaStatus,
  type SalvagedCopy,
  votersOf,
} from '@orbitkv/replication'
import type { ClusterClient } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'

/** The copy that a shard would start from. */
export interface ForcedPlan {
  readonly id: number
  readonly node: string
  readonly revision: number
  /** What is lost, in words. */
  readonly losses: readonly string[]
}

export interface ForcedStart {
  readonly plan: ForcedPlan
  /** Makes the copy ready to lead, and resolves to its identity. */
  prepare(): Promise<ReplicaId>
}

/** Chooses the copy that a shard would restart from. Nothing changes until the caller calls `prepare`. */
export async function planForcedStart(
  client: ClusterClient,
  shard: number,
  fence: Fence,
  nodes: readonly NodeDescription[],
): Promise<ForcedStart> {
  // The order is fixed, so that among equal copies the recovery uses the one that the operator was shown.
  const holders = nodes.filter(({ replicas }) => replicas.has(shard)).sort((a, b) => (a.node < b.node ? -1 : 1))
  const problems: string[] = []
  const copies: (SalvagedCopy & { readonly holder: NodeDescription })[] = []
  for (const holder of holders) {
    try {
      const copy = await salvage(client, holder, shard, true)
      copies.push({ ...copy, holder })
      if (copy.problem !== undefined) problems.push(`${holder.node}: ${copy.problem}`)
    } catch (error) {
      if (!hasCode(error, 'replication.cannot_salvage')) throw error
      problems.push(`${holder.node}: ${(error as Error).message}`)
    }
  }
  const [best] = copies.sort((a, b) => compareEntries(b.head, a.head) || a.losses.length - b.losses.length)
  if (best === undefined || (best.head.position === 0 && problems.length > 0))
    throw clusterErrors.cannot_recover({
      reason: `shard ${shard} would start empty; restore a backup (${problems.join('; ')})`,
    })
  const heads = holders.map(({ replicas }) => replicas.get(shard)!.head)
  const missing = votersOf(fence).filter((voter) => !heads.some(({ replica, lost }) => replica === voter && !lost))
  const tail = missing.length === 0 ? [] : [`any later writes that reached only ${missing.map(nodeOf).join(', ')}`]
  return {
    plan: {
      id: shard,
      node: best.holder.node,
      revision: best.revision,
      losses: [...tail, ...best.losses, ...problems],
    },
    prepare: async () => (await salvage(client, best.holder, shard, false)).head.replica,
  }
}

/** A node of cluster version 1 lacks the `salvage` call, so its open store is the only copy that it offers. */
async function salvage(
  client: ClusterClient,
  node: NodeDescription,
  shard: number,
  dryRun: boolean,
): Promise<SalvagedCopy> {
  const { head, revision }: ReplicaStatus = node.replicas.get(shard)!
  try {
    return await client.peers.call(node.record.endpoints.peer, 'salvage', [shard, { dryRun }])
  } catch (error) {
    if (!hasCode(error, 'peer.no_such_method')) throw error
    return { head, revision, losses: [], problem: undefined }
  }
}
