/**
 * The sockets and idle packets of a cluster of any size, from its placement and the rates below. `scale.ts idle` prints
 * them beside the simulator's counts, so a change of the protocol shows as a difference.
 */

import { place } from '@orbitkv/placement'
import { range, zoneOf } from './counted-cluster.ts'

export interface Size {
  readonly nodes: number
  readonly shards: number
  readonly workers: number
}

const neighbours = 8
/** Packets a second at the default election timeout, replies included. Every other heartbeat shares its packet with a probe. */
const rates = { heartbeats: 2, probes: 2, fullProbes: 0.5, keepAlives: 4, unusedKeepAlives: 1 / 30, changes: 2 }

/** Totals of the cluster, before any request and once every worker has called every worker that leads a shard. */
export function calculatedWork({ nodes, shards, workers }: Size): Record<string, number> {
  const members = range(nodes).map((index) => ({ id: `n${index + 1}`, zone: zoneOf(index), workers }))
  const ids = members.map(({ id }) => id).sort()
  const [led, partners, probed, siblings, leaders] = range(5).map(() => new Set<string>())
  for (const [shard, holders] of place(range(shards), members, 3)) {
    const replicas = holders.map((node) => `${node}/${shard % workers}`)
    leaders.add(replicas[0])
    for (const to of replicas.slice(1)) led.add(`${replicas[0]} ${to}`)
    for (const from of replicas) for (const to of replicas) if (from !== to) partners.add(`${from} ${to}`)
  }
  for (const [index, node] of ids.entries()) {
    for (const worker of range(workers)) {
      for (const step of range(Math.min(neighbours, nodes - 1)))
        probed.add(`${node}/${worker} ${ids[(index + step + 1) % nodes]}/0`)
      if (worker > 0) siblings.add(`${node}/${worker} ${node}/0`).add(`${node}/0 ${node}/${worker}`)
    }
  }
  const asked = new Set([...probed, ...partners])
  const idlePairs = [...asked, ...siblings]
  const toFollowers = idlePairs.filter((pair) => !leaders.has(pair.split(' ')[1]))
  const busyPairs = leaders.size * (nodes * workers - 1) + toFollowers.length
  // A caller has a connection for calls and one for busy notices, and a partner a third for full-size probes.
  const sockets = (pairs: number): number => 2 * (2 * pairs + partners.size)
  // The only call that stays unanswered, and so has keep-alives, is a worker's wait for the coordinator's changes.
  const packets =
    rates.heartbeats * led.size +
    rates.probes * asked.size +
    rates.fullProbes * partners.size +
    (rates.keepAlives + rates.changes) * nodes * (workers - 1)
  return {
    sockets: sockets(idlePairs.length),
    packets,
    socketsAfter: sockets(busyPairs),
    packetsAfter: packets + rates.unusedKeepAlives * (busyPairs - idlePairs.length),
  }
}
