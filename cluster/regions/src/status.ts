/** A region's role, and for a standby how far each shard is behind. */

import type { ClusterClient } from '@orbitkv/cluster'
import { byShard, mostPublished } from './progress.ts'
import { callAll, type RegionRecord, type ReplicaReport, readRegion } from './protocol.ts'

export interface RegionStatus extends Pick<RegionRecord, 'role' | 'peer'> {
  readonly cluster: string
  /** Empty for a primary. */
  readonly shards: readonly {
    readonly id: number
    readonly state: ReplicaReport['state'] | 'missing'
    readonly replicas: number
    readonly revision: number
    /** Undefined until the shard has heard from the primary. */
    readonly lagMs: number | undefined
  }[]
}

export async function regionStatus(client: ClusterClient): Promise<RegionStatus> {
  await client.metadata.refresh()
  const { role, peer } = readRegion(client)
  const { id: cluster, seed } = client.config
  if (role === 'primary' || role === 'deposed') return { cluster, role, peer, shards: [] }
  const reports = byShard(await callAll(client, 'region.report'))
  const shards = (seed?.shards ?? []).map((id) => {
    const replicas = reports.get(id)
    if (replicas === undefined) return { id, state: 'missing' as const, replicas: 0, revision: 0, lagMs: undefined }
    const { state, revisionMin, lagMs } = mostPublished(replicas)
    return { id, state, replicas: replicas.length, revision: revisionMin, lagMs }
  })
  return { cluster, role, peer, shards }
}
