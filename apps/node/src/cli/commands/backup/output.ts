/** Output that the backup and restore commands share. */

import type { StoreBackup } from '@orbitkv/restore'

export function backupDocument(
  directory: string,
  { storeId, sequence, kind, finishedAt, end, oldest, bytesCopied, bytesTotal }: StoreBackup['manifest'],
): Record<string, unknown> & { bytesCopied: number; bytesTotal: number } {
  return {
    ...(directory === '' ? {} : { directory }),
    store: storeId,
    backup: sequence,
    kind,
    finishedAt: new Date(finishedAt).toISOString(),
    revision: end.revision,
    time: timeText(end.time),
    oldestRevision: oldest.revision,
    bytesCopied,
    bytesTotal,
  }
}

/** Formats a backup's timestamp as ISO 8601. Returns null for 0, which means that the store was never written. */
export function timeText(ms: number): string | null {
  return ms === 0 ? null : new Date(ms).toISOString()
}
