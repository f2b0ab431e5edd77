/**
 * The order in which a node creates the shards of its seed. It must hold a copy of each before others can take it, and
 * the seed stays on its disk too. So it creates only a few at a time of those that the plan puts elsewhere.
 */

import { type ClusterClient, isNamedIn } from './client.ts'

/** At most one in this many of the seed's shards is on its way to other nodes, but at least one shard. */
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
