/** Connects the Redis server and the user registry to a cluster node. */

import type { AccessRegistry, SharedUsers } from '@orbitkv/access'
import type { ClusterNode, Topology } from '@orbitkv/cluster'
import type { ClientCount, ClusterMap, RedisCluster } from '@orbitkv/redis'
import { endpointName, workerCountOf, workerOfShard } from '@orbitkv/routing'
import type { WorkerContext } from './component.ts'

const stream = 'redis'
const usersDocument = 'users'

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
        const address = endpoints[isWorker ? endpointName('redisWorker', worker) : 'redis']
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

/**
 * Shares the ACL users across the cluster through the coordinator. Each node uses its configured users until a user is
 * first changed. From then on, the coordinator's copy replaces them.
 */
export function shareInCluster(registry: AccessRegistry, node: ClusterNode, worker: WorkerContext): SharedUsers {
  const configured = registry.users.default.hashes.join()
  const receive = (): void => {
    const users = node.shared.read(usersDocument)
    if (users !== undefined) registry.receive(users)
  }
  receive()
  if (configured !== '' && configured !== registry.users.default.hashes.join()) {
    worker.logger.log(
      'warn',
      'the configured password is ignored because the cluster stores its users; use CONFIG SET requirepass or ACL LOAD',
    )
  }
  const unsubscribe = node.onChange(() => {
    try {
      receive()
    } catch (error) {
      // Stop the server, which is safer than serving with outdated permissions.
      worker.fail(error as Error)
    }
  })
  worker.onStop(unsubscribe)
  const refreshWorkers = node.workers.gather<void, void>('users', () => node.client.metadata.refresh())
  return {
    read: async () => node.shared.read(usersDocument),
    async swap(text, version) {
      const isSwapped = await node.shared.swap(usersDocument, text, version)
      // Refresh all workers now, since the client's next connection may reach any of them. One that does not respond
      // catches up later, as other nodes do.
      if (isSwapped && node.workers.count > 1) await refreshWorkers().catch(() => {})
      return isSwapped
    },
  }
}
