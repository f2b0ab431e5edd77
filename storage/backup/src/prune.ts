/**
 * Removes expired backups, a whole chain at a time. The newest full backup that is older than the retention period is kept,
 * along with everything after it; none of those depend on earlier backups.
 *
 * Invariants: manifests are deleted before their pieces, newest first, so a crash leaves only complete backups. While an
 * unreadable manifest is kept, so is every piece that it may need.
 */

import { hasCode } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { dataPrefix, type Manifest, manifestKey, manifestPrefix, sequenceOf } from './manifest.ts'
import type { BackupRepository } from './repository.ts'

export interface PruneOptions {
  readonly vault: BackupRepository
  readonly clock: Clock
  readonly storeId: string
  /** The retention period. Every point in it that could be restored before still can be afterwards. */
  readonly keepMs: number
  readonly signal?: AbortSignal
}

export interface PruneReport {
  readonly backupsRemoved: number
  readonly piecesRemoved: number
  readonly backupsKept: number
}

/** Deletes expired backups and unused pieces. If an unreadable manifest remains afterwards, throws its read error. */
export async function pruneBackups({ vault, clock, storeId, keepMs, signal }: PruneOptions): Promise<PruneReport> {
  const { manifests, unreadable } = await vault.history(storeId)
  const newer = unreadable.find(({ error }) => hasCode(error, 'backup.newer_format'))
  if (newer !== undefined) throw newer.error
  const oldestKept = firstKept(manifests, clock.now() - keepMs)
  const all = [...manifests.map(({ sequence }) => sequence), ...unreadable.map(({ key }) => sequenceOf(key))]
  const removed = all.filter((sequence) => sequence < oldestKept).sort((a, b) => a - b)
  const keptUnreadable = unreadable.filter(({ key }) => sequenceOf(key) >= oldestKept)
  const kept = manifests.filter(({ sequence }) => sequence >= oldestKept)
  const isStopped = (): boolean => signal?.aborted === true
  let backupsRemoved = 0
  for (const sequence of removed.toReversed()) {
    if (isStopped()) break
    await vault.objects.delete(manifestKey(storeId, sequence))
    backupsRemoved++
  }
  const needed = new Set(kept.flatMap(({ pieces }) => pieces.map((piece) => vault.pieceKey(storeId, piece))))
  // Pieces with a higher sequence number may belong to a backup in progress.
  const newest = kept.at(-1)?.sequence ?? 0
  const mayBeNeeded = (sequence: number): boolean => {
    const chainEnd =
      kept.find((one) => one.kind === 'full' && one.sequence > sequence)?.sequence ?? Number.POSITIVE_INFINITY
    return (
      sequence >= oldestKept &&
      keptUnreadable.some(({ key }) => sequence <= sequenceOf(key) && sequenceOf(key) < chainEnd)
    )
  }
  let piecesRemoved = 0
  for (const folder of [manifestPrefix(storeId), dataPrefix(storeId)]) await vault.objects.sweep(folder)
  if (backupsRemoved === removed.length) {
    const unneeded: string[] = []
    for await (const key of vault.objects.list(dataPrefix(storeId))) {
      if (sequenceOf(key) <= newest && !needed.has(key) && !mayBeNeeded(sequenceOf(key))) unneeded.push(key)
    }
    for (const key of unneeded) {
      if (isStopped()) break
      await vault.objects.delete(key)
      piecesRemoved++
    }
  }
  if (keptUnreadable[0] !== undefined) throw keptUnreadable[0].error
  return { backupsRemoved, piecesRemoved, backupsKept: all.length - backupsRemoved }
}

/** The sequence number of the oldest full backup to keep, or 0 to keep everything. */
function firstKept(manifests: readonly Manifest[], keepFrom: number): number {
  const anchor = manifests.findLast(({ kind, finishedAt }) => kind === 'full' && finishedAt <= keepFrom)
  return anchor?.sequence ?? 0
}
