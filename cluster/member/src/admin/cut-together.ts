/** Cuts the shards that a recovery restores from backups together, and names the transactions that may still be torn. */

import { OrbitError } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import type { ClusterClient } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import type { CutPoint, CutRequest } from '../options.ts'
import type { ForcedStart } from './forced.ts'

interface Scope {
  readonly client: ClusterClient
  readonly nodes: readonly NodeDescription[]
  /** All shards of keys. */
  readonly shards: readonly number[]
  readonly recovered: CutRequest['recovered']
}

/** Resolves to the same starts, in order. The node that finds the cut also restores its shards. */
export async function cutTogether(
  { client, nodes, shards, recovered }: Scope,
  starts: readonly ForcedStart[],
): Promise<ForcedStart[]> {
  const restored = starts
    .map(({ plan }) => plan)
    .filter(({ id, source }) => source === 'backup' && id < serviceShardMin)
  const host = nodes.find(({ node }) => node === restored[0]?.node)
  let cut = new Map<number, CutPoint>()
  const problems: string[] = []
  if (host !== undefined && restored.length + recovered.size > 1) {
    try {
      const request: CutRequest = { shards: restored.map(({ id }) => id), recovered }
      cut = (await client.peers.call<typeof cut | undefined>(host.record.endpoints.peer, 'backup-cut', request)) ?? cut
    } catch (error) {
      // A failure that another attempt would meet again must not keep the shards down.
      if (!(error instanceof OrbitError) || !/^(backup\.|objects\.(not_found|corrupt))/.test(error.code)) throw error
      problems.push(`parts of transactions, because the backups cannot be cut together: ${error.message}`)
    }
  }
  return starts.map(({ plan, prepare }) => {
    const { id } = plan
    const point = cut.get(id)
    const isTogether = (other: number): boolean =>
      other === id || (point?.isWhole === true && cut.get(other)?.isWhole === true)
    const tornWith = id < serviceShardMin ? shards.filter((other) => !isTogether(other)) : []
    const losses = [...plan.losses, ...(restored.includes(plan) ? problems : [])]
    const told = { ...plan, losses, ...(tornWith.length > 0 && { tornWith }) }
    if (point === undefined || host === undefined) return { plan: told, prepare }
    const { revision, time } = point
    if (revision < plan.revision)
      losses.push(
        `the rest of its backup, up to revision ${plan.revision}, which follows a transaction that another restored shard lacks`,
      )
    return {
      plan: { ...told, node: host.node, revision, time },
      prepare: () => client.peers.call(host.record.endpoints.peer, 'restart', [id, 'backup', revision]),
    }
  })
}
