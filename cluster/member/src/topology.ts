/** The nodes and shards of a cluster, as a node describes them to clients. */

import type { NodeRecord } from '@orbitkv/coordination'
import type { SlotMapData } from '@orbitkv/routing'
import { type ClusterClient, voterNodes } from './client.ts'

export interface Topology {
  readonly id: string
  readonly self: string
  readonly slots: SlotMapData
  readonly nodes: readonly (Pick<NodeRecord, 'id' | 'zone' | 'state' | 'endpoints'> & { readonly live: boolean })[]
  readonly shards: readonly {
    readonly id: number
    readonly epoch: number
    readonly leader: string | undefined
    readonly replicas: readonly string[]
  }[]
}

export function topologyOf(
  client: ClusterClient,
  self: string,
  leaderOf: (shard: number) => string | undefined,
): Topology {
  const { metadata, config, plan } = client
  const nodes = [...metadata.all('nodes').values()]
    .filter(({ state }) => state !== 'removed')
    .map(({ id, zone, state, endpoints }) => ({ id, zone, state, endpoints, live: client.isLive(id) }))
  const shards = Array.from(plan.keys(), (id) => {
    const record = metadata.get('shards', id)
    return { id, epoch: record?.epoch ?? 0, leader: leaderOf(id), replicas: record ? voterNodes(record) : [] }
  })
  return { id: config.id, self, slots: config.slots, nodes, shards }
}
