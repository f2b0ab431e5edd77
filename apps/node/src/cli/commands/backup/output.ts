/** Output that the backup and restore commands share. */

import type { StoreBackup } from '@orbitkv/restore'
import type { Context } from '../../context.ts'
import { Progress } from '../../terminal/progress.ts'

/** A progress display for bytes. It draws nothing if the total is zero. */
export function byteProgress(
  { progress: surface, clock }: Pick<Context, 'progress' | 'clock'>,
  label: string,
): { update(done: number, total: number): void; finish(): void } {
  let progress: Progress | undefined
  return {
    update(done, total) {
      if (total === 0) return
      progress ??= new Progress({ surface, clock, label, unit: 'bytes', total })
      progress.update(done, done)
    },
    finish: () => progress?.finish(),
  }
}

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
