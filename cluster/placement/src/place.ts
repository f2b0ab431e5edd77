/**
 * Consistent hashing with bounded loads and zone spreading. A pure function: all nodes reach the same plan.
 *
 * A node holds few shards, so the ring alone would balance them poorly. Each node therefore has a capacity, and pairs
 * of shard and node are matched closest first. With that order, adding or losing a node displaces few other replicas,
 * whereas matching shard by shard would displace long chains. Spreading over zones takes precedence over balance.
 */

import { earlyShardCountMax, serviceShardMin } from '@orbitkv/routing'
import { chooseLeaders, employWorkers, type Holder, type Unit, workerOf } from './leaders.ts'
import { hashes, Ring, ringSize } from './ring.ts'

export interface PlacementNode {
  readonly id: string
  /** Nodes of one zone may fail together. */
  readonly zone: string
  /** Default: 1. With at most `earlyShardCountMax` shards, the count affects only which replica leads. */
  readonly workers?: number
}

/** A node's capacity relative to the mean. A lower value balances better, but moves more replicas. */
const slack = 1.08

interface Load extends Holder {
  readonly capacity: number
  replicas: number
}

/** Up to this many nodes, a cluster gets only one shard per worker, because each shard syncs its own log. */
const smallClusterNodesMax = 8
/** With three replicas, a node then holds nine. The one extra replica that rounding may add stays within 15%. */
const shardsPerNode = 3

/** The number of shards for a new cluster: one per worker, or more in a large cluster to balance its nodes. */
export function defaultShardCount(nodeCount: number, shardCountMax: number, workersPerNode = 1): number {
  const perWorker = nodeCount <= smallClusterNodesMax ? 1 : shardsPerNode
  const workerCount = nodeCount * workersPerNode
  return Math.min(shardCountMax, Math.max(workerCount, Math.min(earlyShardCountMax, workerCount * perWorker)))
}

/** The node ids for each shard, its preferred leader first. Fewer than `replicas` if there are fewer nodes. */
export function place(
  shards: readonly number[],
  nodes: readonly PlacementNode[],
  replicas: number,
): Map<number, string[]> {
  const count = Math.min(replicas, nodes.length)
  const zoneSizes = new Map<string, number>()
  for (const { zone } of nodes) zoneSizes.set(zone, (zoneSizes.get(zone) ?? 0) + 1)
  const meanIn = (zone: string): number =>
    zoneSizes.size === count ? shards.length / zoneSizes.get(zone)! : (shards.length * count) / nodes.length
  const loads = nodes.map(({ id, zone, workers = 1 }): Load => {
    const units = Array.from({ length: workers }, (): Unit => ({ led: 0 }))
    return { id, zone, workers: units, led: 0, capacity: capacityOf(id, meanIn(zone)), replicas: 0 }
  })
  const ring = new Ring<Load>(loads)
  const chosen = new Map(shards.toSorted((a, b) => a - b).map((shard) => [shard, [] as Load[]]))
  matchClosest(ring, chosen, count, zoneSizes.size)
  for (const [shard, own] of chosen) {
    while (own.length < count) add(own, leastLoaded(ring, shard, own))
  }
  chooseLeaders(chosen, shards.length / nodes.length, (node) => node)
  const workerCount = nodes.reduce((sum, { workers = 1 }) => sum + workers, 0)
  if (workerCount > nodes.length) {
    chooseLeaders(chosen, shards.length / workerCount, workerOf)
    // Nodes of 0.10.0 also compute the plan of a cluster with few shards, so that plan must not change.
    if (shards.some((shard) => shard >= earlyShardCountMax && shard < serviceShardMin)) employWorkers(chosen, loads)
  }
  return new Map(Array.from(chosen, ([shard, own]) => [shard, own.map(({ id }) => id)]))
}

/** Each node rounds at its own threshold, so that a small change in the mean changes the capacity of few nodes. */
function capacityOf(id: string, mean: number): number {
  const rounded = Math.floor(mean * slack + hashes(`capacity/${id}`, 1)[0] / ringSize)
  return Math.min(rounded, Math.max(Math.ceil(mean), Math.floor(mean * slack)))
}

/**
 * Matches shards to nodes in order of their distance on the ring. The distance limit doubles each round, until every
 * shard is placed or has tried every node.
 */
function matchClosest(ring: Ring<Load>, chosen: ReadonlyMap<number, Load[]>, count: number, zoneCount: number): void {
  let open = Array.from(chosen, ([shard, own]) => {
    const walk = ring.walk(shard)
    return { own, walk, next: walk.next() }
  })
  for (let distanceMax = 1024; open.length > 0; distanceMax *= 2) {
    const pairs: { own: Load[]; node: Load; distance: number }[] = []
    for (const shard of open) {
      for (; !shard.next.done && shard.next.value.distance < distanceMax; shard.next = shard.walk.next()) {
        const { node, distance } = shard.next.value
        if (node.replicas < node.capacity) pairs.push({ own: shard.own, node, distance })
      }
    }
    for (const { own, node } of pairs.sort((a, b) => a.distance - b.distance)) {
      const hasRoom = own.length < count && node.replicas < node.capacity
      if (hasRoom && inZone(own, node) <= Math.floor(own.length / zoneCount)) add(own, node)
    }
    open = open.filter(({ own, next }) => own.length < count && !next.done)
  }
}

/** The closest node among those in the least used zone that have the fewest replicas. */
function leastLoaded(ring: Ring<Load>, shard: number, own: readonly Load[]): Load {
  const candidates = Array.from(ring.walk(shard), ({ node }) => node).filter((node) => !own.includes(node))
  const order = (a: Load, b: Load): number => inZone(own, a) - inZone(own, b) || a.replicas - b.replicas
  return candidates.reduce((best, node) => (order(node, best) < 0 ? node : best))
}

function inZone(own: readonly Load[], { zone }: Load): number {
  return own.reduce((sum, node) => sum + Number(node.zone === zone), 0)
}

function add(own: Load[], node: Load): void {
  own.push(node)
  node.replicas++
}
