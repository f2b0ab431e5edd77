/** The state of each shard's backup, derived from the nodes' metrics. */

import type { Query } from './hooks.ts'
import { type MetricSample, total, useMetrics } from './metrics.ts'

export interface ShardBackup {
  readonly shard: string
  readonly node: string
  readonly state: 'failing' | 'stale' | 'starting' | 'current'
  readonly ageSeconds: number
  readonly staleAfterSeconds: number
}

export function useBackupMetrics(): Query<MetricSample[]> {
  return useMetrics('orbit_backup_', 'orbit_alert_threshold', 'orbit_shard_leader')
}

/** The time before which a restore has every write of every shard. Undefined if some shard has no known backup. */
export function restorableUpTo(samples: readonly MetricSample[]): Date | undefined {
  if (total(samples, 'orbit_backup_incomplete')) return undefined
  const times = new Map<string, number>()
  for (const { name, labels, value } of samples) {
    const time = name === 'orbit_backup_restorable_timestamp_seconds' ? value : 0
    if (labels.shard !== undefined) times.set(labels.shard, Math.max(time, times.get(labels.shard) ?? 0))
  }
  const earliest = Math.min(...times.values())
  return earliest > 0 ? new Date(1000 * earliest) : undefined
}

/** In shard order. Empty if backups are not configured. */
export function shardBackups(samples: readonly MetricSample[]): ShardBackup[] {
  return samples
    .filter(({ name }) => name === 'orbit_backup_age_seconds')
    .sort((a, b) => Number(a.labels.shard) - Number(b.labels.shard))
    .filter(({ labels }, index, all) => labels.shard !== all[index - 1]?.labels.shard)
    .map(({ labels: { shard, node }, value: ageSeconds }) => {
      const staleAfterSeconds = total(samples, 'orbit_alert_threshold', { node, signal: 'backup_age' }) ?? 0
      const isWorking = total(samples, 'orbit_backup_incomplete', { shard })
        ? 0
        : total(samples, 'orbit_backup_working', { shard, node })
      return { shard, node, state: stateOf(isWorking, ageSeconds > staleAfterSeconds), ageSeconds, staleAfterSeconds }
    })
}

function stateOf(isWorking: number | undefined, isStale: boolean): ShardBackup['state'] {
  if (isWorking === 0) return 'failing'
  if (isStale) return 'stale'
  return isWorking === undefined ? 'starting' : 'current'
}
