/** Adapts a cluster node to the etcd API: the nodes are the members, and the etcd shard's leader is the leader. */

import type { ClusterNode } from '@orbitkv/cluster'
import type { EtcdCluster } from '@orbitkv/etcd'
import { etcdShard } from '@orbitkv/routing'
import { listenerAt } from './listener.ts'

/** Creates the adapter. `scheme` completes the client URLs of nodes of cluster version 1, which advertise no URLs. */
export function etcdCluster(node: ClusterNode, scheme: string): EtcdCluster {
  const shard = () => node.topology().shards.find(({ id }) => id === etcdShard)
  return {
    self: node.nodeId,
    nodes: () =>
      node.topology().nodes.map(({ id, endpoints: { peer, etcd } }) => ({
        name: id,
        peerUrls: [listenerAt('tcp', peer).url],
        clientUrls: etcd === undefined ? [] : (etcd.urls ?? [listenerAt(scheme, etcd).url]),
      })),
    leader: () => (node.leaderlessShards().includes(etcdShard) ? undefined : shard()?.leader),
    epoch: () => shard()?.epoch ?? 0,
    async transferTo(name) {
      const { requestTransfer } = await import('@orbitkv/cluster')
      await requestTransfer(node.client, etcdShard, name)
    },
  }
}
