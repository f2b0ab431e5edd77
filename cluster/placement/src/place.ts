/**
 * Consistent hashing with bounded loads and zone spreading. A pure function: all nodes reach the same plan.
 *
 * A node holds few shards, so the ring alone would balance them poorly. A replica therefore passes over nodes that
 * already have their share. Spreading over zones takes precedence over balance.
 */

import { Ring } from './ring.ts'

export interface PlacementNode {
  readonly id: string
  /** Nodes of one zone may fail together. */
  readonly zone: string
}

/** The node ids for each shard, its preferred leader first. Fewer than `replicas` if there are fewer nodes. */
export function place(
  shards: readonly number[],
  nodes: readonly PlacementNode[],
  replicas: number,
): Map<number, string[]> {
  const loads: Load[] = nodes.map(({ id, zone }) => ({ id, zone, replicas: 0, leaders: 0 }))
  const ring = new Ring(loads)
  const count = Math.min(replicas, nodes.length)
  const share = Math.ceil((shards.length * count) / nodes.length)
  const plan = new Map<number, string[]>()
  for (const shard of shards.toSorted((a, b) => a - b)) {
    const chosen: Load[] = []
    while (chosen.length < count) chosen.push(nextReplica(ring.walk(shard), chosen, share))
    chosen.sort((a, b) => a.leaders - b.leaders)
    for (const node of chosen) node.replicas++
    if (count > 0) chosen[0].leaders++
    plan.set(
      shard,
      chosen.map(({ id }) => id),
    )
  }
  return plan
}

interface Load extends PlacementNode {
  replicas: number
  leaders: number
}

/** The first candidate among those in the least used zone that are least over their share. */
function nextReplica(candidates: Iterable<Load>, chosen: readonly Load[], share: number): Load {
  let best: { node: Load; inZone: number; excess: number } | undefined
  for (const node of candidates) {
    if (chosen.includes(node)) continue
    const inZone = chosen.filter(({ zone }) => zone === node.zone).length
    const excess = Math.max(0, node.replicas + 1 - share)
    if (inZone === 0 && excess === 0) return node
    if (best === undefined || (inZone - best.inZone || excess - best.excess) < 0) best = { node, inZone, excess }
  }
  return best!.node
}
