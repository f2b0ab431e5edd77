/**
 * How much of the disk the log may take.
 *
 * Compaction copies a segment's live records before it frees the segment, so puts must leave space for one segment.
 * On a small disk segments are kept small, so that this headroom stays a small share of it.
 */

import { MiB } from '@orbitkv/base'
import type { LogSettings } from './config.ts'

const segmentsPerDiskMin = 16
const segmentBytesMin = 1 * MiB
/** Caps the headroom as a fraction of the disk, in case large segments were written while the disk had more space. */
const headroomShareMax = 1 / 4

export interface DiskBudget {
  /** Disk space still available to puts. */
  readonly diskFreeBytes: number
  /** Like `diskFreeBytes`, but also limited by `storedBytesMax`. */
  readonly freeBytes: number
  /** The size at which the log starts a new segment. */
  readonly segmentBytes: number
}

export function diskBudget(
  availableBytes: number,
  segments: Iterable<{ readonly end: number }>,
  config: Pick<LogSettings, 'segmentBytes' | 'storedBytesMax' | 'reserveBytes'>,
): DiskBudget {
  let storedBytes = 0
  let largestBytes = 0
  for (const { end } of segments) {
    storedBytes += end
    largestBytes = Math.max(largestBytes, end)
  }
  const quotaBytes = config.storedBytesMax || Number.POSITIVE_INFINITY
  const capacityBytes = availableBytes + storedBytes
  const headroomBytes = config.reserveBytes === 0 ? 0 : Math.min(largestBytes, capacityBytes * headroomShareMax)
  const diskFreeBytes = Math.max(0, Math.floor(availableBytes - headroomBytes))
  const shareBytes = Math.floor(Math.min(capacityBytes, quotaBytes) / segmentsPerDiskMin / MiB) * MiB
  return {
    diskFreeBytes,
    freeBytes: Math.max(0, Math.min(diskFreeBytes, quotaBytes - storedBytes)),
    segmentBytes: Math.min(config.segmentBytes, Math.max(segmentBytesMin, shareBytes)),
  }
}
