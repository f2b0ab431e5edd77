/** A node's warnings about replicas: old copies, those that it has set aside, and those that the cluster could keep but does not. */

import { readdir } from 'node:fs/promises'
import { fewerReplicasText } from '@orbitkv/cluster'
import type { Warning } from '../monitoring/warnings.ts'

/** `path` is the node's directory. The disk's own checks report it if that cannot be read. */
export async function keptReplicaWarnings(path: string): Promise<Warning[]> {
  const names = await readdir(`${path}/replicas`).catch(() => [])
  const shards = [...new Set(names.flatMap((name) => /^\d+(?=\.kept-)/.exec(name) ?? []))]
  if (shards.length === 0) return []
  const text =
    `it has set aside a replica of shard ${shards.sort((a, b) => Number(a) - Number(b)).join(', ')}, which may hold ` +
    'writes that the cluster has lost; save what you need from DATA/cluster/replicas/*.kept-*, and then delete it'
  return [{ kind: 'replica-kept', text }]
}

/** `wanted` is the node's `cluster.replicas`, and `nodes` counts those that could take a replica. */
export function fewReplicaWarnings(counts: Record<'kept' | 'wanted' | 'nodes', number>): Warning[] {
  const { kept, wanted, nodes } = counts
  const possible = Math.min(wanted, nodes)
  return possible > kept ? [{ kind: 'few-replicas', text: fewerReplicasText(kept, wanted, possible) }] : []
}
