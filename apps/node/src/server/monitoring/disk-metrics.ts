/** The metrics of a node's disk and quota. */

import { counter, type Family, nodeCounter, nodeGauge } from '@orbitkv/metrics'
import { type DiskProgress, unreadableBlocks } from '@orbitkv/runtime'

export function diskMetrics({ pendingMs, syncMs = 0, errors }: DiskProgress, quotaUsed: number): Family[] {
  return [
    nodeGauge('orbit_disk_sync_pending_seconds', 'Age of the oldest sync that has not ended.', pendingMs / 1000),
    nodeGauge(
      'orbit_disk_sync_median_seconds',
      'Median duration of the recent syncs; 0 on an idle disk.',
      syncMs / 1000,
    ),
    nodeCounter('orbit_disk_errors_total', 'Writes and syncs that failed with an I/O error.', errors),
    counter(
      'orbit_disk_unreadable_blocks_total',
      'Reads of a block that the disk could not read.',
      unreadableBlocks.count,
    ),
    nodeGauge('orbit_storage_quota_used_ratio', 'How much of its quota the fullest store uses.', quotaUsed),
  ]
}
