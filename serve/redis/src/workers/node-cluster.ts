/** Presents a cluster node to its Redis server: the map that clients see, and the streams to other servers. */

import type { ClusterNode, Topology } from '@orbitkv/cluster'
import { endpointName, workerCountOf, workerOfShard } from '@orbitkv/routing'
import type { ClientCount } from '../connection/client-count.ts'
import type { ClusterMap } from '../core/cluster-map.ts'
import type { RedisCluster } from './cluster-placement.ts'

const stream = 'redis'

export function redisCluster(node: ClusterNode, clientCount?: ClientCount): RedisCluster {
  const { index, count } = node.workers
  const ids = serverIds(node.nodeId, count)
  const hasReplica = (shard: number): boolean => node.replicaState(shard).isHosted
  const maps = new WeakMap<Topology, ClusterMap>()
  return {
    ...(count > 1 && clientCount && { workers: { index, ids, clientCount, hasReplica } }),
    get slots() {
      return node.slots
    },
    map() {
      const topology = node.topology()
      if (!maps.has(topology)) maps.set(topology, mapOf(node))
      return maps.get(topology)!
    },
    isCutOff: () => node.reach.isCutOff,
    onCutOff: (listener) => node.reach.onCutOff(listener),
    openStream(id) {
      const [nodeId, worker = 0] = id.split('/')
      return node.openStream(nodeId, stream, Number(worker))
    },
    onStream: (accept) => node.onStream(stream, accept),
  }
}

/**
 * Returns the ids under which a node's workers appear to Redis clients, which see each worker as a node. A single
 * worker uses the bare node id, so a change between one and several workers closes the streams that forwarded commands
 * to the old ids.
 */
function serverIds(node: string, workerCount: number): string[] {
  return workerCount === 1 ? [node] : Array.from({ length: workerCount }, (_, worker) => `${node}/${worker}`)
}

function mapOf(node: ClusterNode): ClusterMap {
  const { self, nodes, shards } = node.topology()
  const ids = new Map(nodes.map(({ id, endpoints }) => [id, serverIds(id, workerCountOf(endpoints))]))
  ids.set(self, serverIds(self, node.workers.count))
  const withSlots = new Set(node.slots.shards)
  const serverOf = (id: string, shard: number): string => {
    const workers = ids.get(id) ?? [id]
    return workers[workerOfShard(shard, workers.length)]
  }
  return {
    self: ids.get(self)![node.workers.index],
    isCutOff: node.reach.isCutOff,
    slots: node.slots,
    nodes: nodes.flatMap(({ id: nodeId, live, endpoints }) =>
      ids.get(nodeId)!.flatMap((id, worker) => {
        const isWorker = id !== nodeId
        const address = endpoints[endpointName('redisWorker', worker)] ?? (isWorker ? undefined : endpoints.redis)
        return address === undefined ? [] : { id, isLive: live, isWorker, address }
      }),
    ),
    shards: shards
      .filter(({ id }) => withSlots.has(id))
      .map(({ id, epoch, leader, replicas }) => ({
        id,
        epoch,
        leader: leader && serverOf(leader, id),
        replicas: replicas.map((replica) => serverOf(replica, id)),
      })),
  }
}
