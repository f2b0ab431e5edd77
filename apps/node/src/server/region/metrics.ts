/** The metrics of a node's region. */

import { type Family, gauge, nodeGauge } from '@orbitkv/metrics'
import type { Region } from '@orbitkv/regions'

export function regionMetrics(region: Region): Family[] {
  return [
    nodeGauge(
      'orbit_region_standby',
      'Whether this cluster is a read-only standby.',
      Number(region.record.role !== 'primary'),
    ),
    gauge(
      'orbit_region_lag_seconds',
      'Age of the state that the local standby replica shows; infinite until it has reached the primary.',
      region.reports().map(({ shard, lagMs = Number.POSITIVE_INFINITY }) => ({
        labels: { shard: String(shard) },
        value: lagMs / 1000,
      })),
    ),
  ]
}
