/**
 * Judges a disk by its own progress. A single server has no other evidence. A cluster node applies this rule too, and
 * finds a slow or hung disk sooner by comparing it with those of its peers.
 */

import { formatDuration, second } from '@orbitkv/base'
import type { DiskProgress } from './disk-monitor.ts'

export interface DiskProblem {
  readonly kind: 'disk-failed' | 'disk-hung' | 'disk-slow'
  readonly text: string
}

/** A disk counts as failed for this long after an error. */
const failedMs = 4 * second
/** The sync of a large file may take seconds, and so may a script that keeps a worker from seeing a sync end. */
const hungMs = 30 * second
const slowMs = 1 * second
const slowSyncsMin = 3

/** Returns the worst problem of the disk, or undefined if it has none. */
export function diskProblem({ lastError, pendingMs, syncMs = 0, recentSyncs }: DiskProgress): DiskProblem | undefined {
  if (lastError !== undefined && lastError.ageMs < failedMs)
    return { kind: 'disk-failed', text: `its disk fails: ${lastError.message}` }
  if (pendingMs >= hungMs)
    return { kind: 'disk-hung', text: `its disk hangs: a sync has been pending for ${formatDuration(pendingMs)}` }
  if (syncMs >= slowMs && recentSyncs >= slowSyncsMin)
    return { kind: 'disk-slow', text: `its disk is slow: a sync takes ${formatDuration(syncMs)}` }
  return undefined
}
