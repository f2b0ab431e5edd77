/**
 * Consistent hashing with bounded loads and zone spreading. A pure function: all nodes reach the same plan.
 *
 * A node holds few shards, so the ring alone would balance them poorly. Each node therefore has a capacity, and pairs of
 * shard and node are matched closest first. In that order a join or a loss displaces few other replicas; in shard order it
 * displaces long chains of them. Spreading over zones takes precedence over balance.
 */

import { hashes, Ring, ringSize } from './ring.ts'

export interface PlacementNode {
  readonly id: string
  /** Nodes of one zone may fail together. */
  readonly zone: string
}

/** Spare capacity. Less of it balances better, but moves more. */
const slack = 1.08

interface Load extends PlacementNode {
  readonly capacity: number
  replicas: number
  leaders: number
}

/** Up to this size a few even shards matter more than balance, since each shard syncs a log of its own. */
const smallClusterNodesMax = 8
/** With three replicas a node then holds nine, so that one more, which rounding cannot avoid, is within 15%. */
const shardsPerNode = 3

/** The number of shards for a new cluster. */
export function defaultShardCount(nodeCount: number, shardCountMax: number): number {
  return Math.min(shardCountMax, nodeCount <= smallClusterNodesMax ? nodeCount : shardsPerNode * nodeCount)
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
  const ring = new Ring<Load>(
    nodes.map(({ id, zone }) => ({ id, zone, capacity: capacityOf(id, meanIn(zone)), replicas: 0, leaders: 0 })),
  )
  const chosen = new Map(shards.toSorted((a, b) => a - b).map((shard) => [shard, [] as Load[]]))
  matchClosest(ring, chosen, count, zoneSizes.size)
  for (const [shard, own] of chosen) {
    while (own.length < count) add(own, leastLoaded(ring, shard, own))
  }
  chooseLeaders([...chosen.values()], shards.length / nodes.length)
  return new Map(Array.from(chosen, ([shard, own]) => [shard, own.map(({ id }) => id)]))
}

/** Each node rounds at a point of its own, so that a small change of the mean changes the capacity of few nodes. */
function capacityOf(id: string, mean: number): number {
  const rounded = Math.floor(mean * slack + hashes(`capacity/${id}`, 1)[0] / ringSize)
  return Math.min(rounded, Math.max(Math.ceil(mean), Math.floor(mean * slack)))
}

/** Takes the pairs in order of their distance on the ring, in bands that double, until the shards are placed or nothing fits. */
function matchClosest(ring: Ring<Load>, chosen: ReadonlyMap<number, Load[]>, count: number, zoneCount: number): void {
  let open = Array.from(chosen, ([shard, own]) => {
    const walk = ring.walk(shard)
    return { own, walk, next: walk.next() }
  })
  for (let distanceMax = 1024; open.length > 0; distanceMax *= 2) {
    const pairs: { own: Load[]; node: Load; distance: number }[] = []
    for (const shard of open) {
      for (; !shard.next.done && shard.next.value.distance < distanceMax; shard.next = shard.walk.next()) {
        pairs.push({ own: shard.own, ...shard.next.value })
      }
    }
    for (const { own, node } of pairs.sort((a, b) => a.distance - b.distance)) {
      const isSpread = inZone(own, node) <= Math.floor(own.length / zoneCount)
      if (own.length < count && node.replicas < node.capacity && isSpread) add(own, node)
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

/** Moves each shard's leader to the front: its closest replica, unless that leads more than its share. */
function chooseLeaders(shards: readonly Load[][], mean: number): void {
  for (const own of shards) if (own.length > 0) own[0].leaders++
  for (let isChanged = true; isChanged; ) {
    isChanged = false
    for (const own of shards) {
      const least = own.reduce((best, node) => (node.leaders < best.leaders ? node : best), own[0])
      if (least === undefined || own[0].leaders - least.leaders < 2) continue
      if (own[0].leaders <= Math.ceil(mean) && least.leaders >= Math.floor(mean)) continue
      own[0].leaders--
      least.leaders++
      own.unshift(...own.splice(own.indexOf(least), 1))
      isChanged = true
    }
  }
}

function inZone(own: readonly Load[], { zone }: Load): number {
  return own.filter((node) => node.zone === zone).length
}

function add(own: Load[], node: Load): void {
  own.push(node)
  node.replicas++
}
