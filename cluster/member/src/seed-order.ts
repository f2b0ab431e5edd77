/**
 * The order in which a node creates the shards of its seed. The node must hold a copy of a shard before other nodes can
 * take it, and the seed also stays on its disk. To save space, it creates only a few at a time of the shards that are
 * planned for other nodes.
 */

import { type ClusterClient, isNamedIn } from './client.ts'

/** At most one in this many of the seed's shards may be in transit to other nodes. One is always allowed. */
const shardsPerTransit = 8

export function maySeed({ config, plan, metadata }: ClusterClient, node: string, shard: number): boolean {
  const seeded = config.seed!.shards
  const isPassing = (id: number): boolean => {
    const record = metadata.get('shards', id)
    return !plan.get(id)!.includes(node) && (record === undefined || isNamedIn(record, node))
  }
  if (!isPassing(shard)) return true
  let room = Math.max(1, Math.floor(seeded.length / shardsPerTransit))
  for (const id of seeded) {
    if (id === shard) break
    if (isPassing(id) && --room === 0) return false
  }
  return true
}
