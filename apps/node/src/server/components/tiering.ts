/**
 * Tiering on a server: tells each store how long its backups and replicas need cold objects, and exports failure
 * metrics.
 */

import type { BackupRepository, SetMember } from '@orbitkv/backup'
import { day, hour, messageOf, second } from '@orbitkv/base'
import { backendOf, manifestPath, readManifest } from '@orbitkv/log'
import { counter, type Family, gauge } from '@orbitkv/metrics'
import { serviceShardMin } from '@orbitkv/routing'
import { realDisk, type Timer } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import type { Retention } from '@orbitkv/tiering'
import { tiersOf } from 'orbitkv'
import { Repository } from '../../directory/backup/repository.ts'
import { shardName } from '../../directory/sharded.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, WorkerContext } from '../component.ts'

/** The delay before retention is first computed. It is short enough to precede a store's first tiering pass. */
const firstRefreshMs = 30 * second
const refreshMs = hour
/**
 * The minimum time that cold objects are kept in a cluster, long enough for an upgrade. A replica that runs an earlier
 * version does not record which objects it needs, but may still use those of the snapshot that it started from.
 */
const replicaKeepMsMin = 7 * day

export async function start(worker: WorkerContext): Promise<Component> {
  const { config, host, clock, logger } = worker
  const component = { metrics: () => metricsOf(keyShards(worker)) }
  const hasBackups = config.get('backup.target') !== ''
  if (config.get('data_tiering.cold_bucket') === '' || (!hasBackups && clusterOf(worker) === undefined))
    return component
  const repository = hasBackups ? await Repository.open(worker, '--to') : undefined
  let timer: Timer | undefined
  const schedule = (delayMs: number): void => {
    timer = clock.after(delayMs, () => {
      schedule(refreshMs)
      refreshRetention(worker, repository).catch((error: unknown) => {
        logger.tell('warn', 'cannot determine which cold objects the backups need', { reason: messageOf(error) })
      })
    })
  }
  schedule(firstRefreshMs)
  worker.onStop(() => {
    timer?.cancel()
    repository?.close()
  })
  host.register({
    name: 'tiering',
    onFollowers: true,
    start(shard) {
      // Set the retention now, so that the store's first claim (its list of needed cold objects) names this replica.
      tiersOf(shard.store).retain(retentionOf(worker, shard, 0))
      return { stop() {} }
    },
  })
  return component
}

async function refreshRetention(worker: WorkerContext, repository: Repository | undefined): Promise<void> {
  const { config, clock, layout } = worker
  const cluster = clusterOf(worker)
  const keepMs = Math.max(config.get('backup.keep'), cluster === undefined ? 0 : replicaKeepMsMin)
  const members: SetMember[] = layout.kind === 'single' ? [] : ((await repository?.top.members()) ?? [])
  for (const shard of keyShards(worker)) {
    let before = clock.now() - keepMs
    if (repository !== undefined) {
      const vault = repository.at(layout.kind === 'single' ? '' : shardName(shard.id))
      const replicas = members.filter((one) => one.set === (cluster?.id ?? layout.nodeId) && one.shard === shard.id)
      const own = storeIdOf(shard)
      for (const storeId of new Set([own, ...replicas.map((one) => one.storeId)])) {
        before = Math.min(before, await oldestBackupAt(vault, storeId))
      }
    }
    tiersOf(shard.store).retain(retentionOf(worker, shard, before))
  }
}

function storeIdOf({ store: { path } }: Shard): string {
  return readManifest(realDisk(), manifestPath(path), backendOf(realDisk(), path)).storeId
}

async function oldestBackupAt(vault: BackupRepository, storeId: string): Promise<number> {
  const [key] = await vault.manifestKeys(storeId)
  if (key === undefined) return Number.POSITIVE_INFINITY
  return (await vault.history(storeId, [key])).manifests[0]?.startedAt ?? 0
}

function retentionOf(worker: WorkerContext, shard: Shard, before: number): Retention {
  const topology = clusterOf(worker)?.topology()
  if (topology === undefined) return { before }
  const nodes = topology.shards.find(({ id }) => id === shard.id)?.replicas ?? []
  // If the shard's replicas are not known, keep all objects (`before: 0`). An empty list would otherwise suggest that
  // every other replica is gone.
  return {
    before: nodes.length === 0 ? 0 : before,
    replica: { shard: `${topology.id}/${shard.id}`, node: topology.self, nodes },
  }
}

/**
 * Returns the shards that own hash slots. The others each belong to one service, and their records never move to the
 * cold tier.
 */
function keyShards({ host }: WorkerContext): Shard[] {
  return host.shards.filter(({ id }) => id < serviceShardMin)
}

function metricsOf(shards: readonly Shard[]): Family[] {
  const stats = shards.map(({ id, store }) => ({ labels: { shard: String(id) }, ...store.stats() }))
  return [
    gauge(
      'orbit_tier_failing',
      '1 if the last tiering pass or claim renewal failed.',
      stats.map(({ labels, details }) => ({ labels, value: details.tierFailure ? 1 : 0 })),
    ),
    counter(
      'orbit_tier_failures_total',
      'Failed tiering passes and claim renewals.',
      stats.map(({ labels, details }) => ({ labels, value: Number(details.tierFailures ?? 0) })),
    ),
  ]
}
