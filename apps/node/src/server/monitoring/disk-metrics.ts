/** The metrics of a node's disk and quota. */

import type { Family } from '@orbitkv/metrics'
import { type DiskProgress, unreadableBlocks } from '@orbitkv/runtime'

export function diskMetrics({ pendingMs, syncMs = 0, errors }: DiskProgress, quotaUsed: number): Family[] {
  return [
    ofNode('disk_sync_pending_seconds', 'Age of the oldest sync that has not ended.', pendingMs / 1000),
    ofNode('disk_sync_median_seconds', 'Median duration of the recent syncs; 0 on an idle disk.', syncMs / 1000),
    { ...ofNode('disk_errors_total', 'Writes and syncs that failed with an I/O error.', errors), type: 'counter' },
    {
      name: 'orbit_disk_unreadable_blocks_total',
      type: 'counter',
      help: 'Reads of a block that the disk could not read.',
      samples: [{ value: unreadableBlocks.count }],
    },
    ofNode('storage_quota_used_ratio', 'How much of its quota the fullest store uses.', quotaUsed),
  ]
}

function ofNode(name: string, help: string, value: number): Family {
  return { name: `orbit_${name}`, type: 'gauge', help, isOfAll: true, samples: [{ value }] }
}
