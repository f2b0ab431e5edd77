/**
 * Tells a store from an old copy of it, which has the same id. A store is *behind* if its backups have writes that it lacks.
 *
 * Two events excuse that, because an operator has asked for them: a repair or conversion that no backup has seen yet, and a
 * history that starts above all backups, as `orbit backup adopt` starts one. Where the log cannot show whether the store had
 * its newest backup's writes, the mark of backed-up.ts does.
 */

import type { FilesHold } from '@orbitkv/engine'
import type { Disk } from '@orbitkv/runtime'
import { backedUpTo } from './backed-up.ts'
import { Chain, continuation } from './chain.ts'
import { backupErrors } from './errors.ts'
import { historyOf } from './log-parts.ts'
import type { Manifest } from './manifest.ts'
import type { BackupRepository } from './repository.ts'
import { newestReadable } from './survey.ts'

/** Throws `backup.behind`. `newest` is the store's newest manifest, if the caller has it. */
export async function assertNotBehind(
  vault: BackupRepository,
  disk: Disk,
  hold: FilesHold,
  newest?: Manifest,
): Promise<void> {
  newest ??= await newestReadable(vault, hold.storeId)
  if (newest === undefined || !(await isBehind(vault, disk, hold, newest))) return
  const { sequence, end, finishedAt } = newest
  const time = new Date(finishedAt).toISOString()
  throw backupErrors.behind({ where: vault.where, sequence, time, revision: end.revision })
}

/** Whether the store has started a history above everything that this backup has. */
export function hasLeft(hold: FilesHold, { end }: Manifest): boolean {
  return historyOf(hold.histories ?? []) > end.revision
}

async function isBehind(vault: BackupRepository, disk: Disk, hold: FilesHold, newest: Manifest): Promise<boolean> {
  const { storeId, rewriteId, histories = [] } = hold
  if (hasLeft(hold, newest)) return false
  const lacksMark = (): boolean =>
    newest.isMarked === true && (backedUpTo(disk, hold) ?? Infinity) < newest.end.revision
  if (rewriteId !== newest.rewriteId) {
    if (rewriteId === undefined || lacksMark()) return true
    return (await vault.history(storeId)).manifests.some((one) => one.rewriteId === rewriteId)
  }
  if (hold.revision < newest.end.revision || historyOf(histories) < historyOf(newest.histories ?? [])) return true
  const how = continuation(disk, new Chain(storeId, [newest], newest.sequence), hold)
  return how === 'diverged' || (how === 'gap' && lacksMark())
}
