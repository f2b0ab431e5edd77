/** Finds the newest backup that a target has all objects of, for the error of a restore. It reads no piece. */

import { hasCode, OrbitError } from '@orbitkv/base'
import { backupErrors } from './errors.ts'
import { dataPrefix, type Manifest, type StoreBackups } from './manifest.ts'
import { type Moment, planRestore } from './plan.ts'
import { isLoss, ReadResults } from './read-results.ts'
import type { BackupRepository } from './repository.ts'

interface Store {
  readonly vault: BackupRepository
  readonly storeId: string
}

/** Adds what can be restored instead to the error of a restore of the newest state, if an object is missing or damaged. */
export async function withCompleteBackup(error: unknown, stores: readonly Store[]): Promise<unknown> {
  if (!(error instanceof OrbitError) || !(isLoss(error) || hasCode(error, 'backup.missing'))) return error
  // The first error is the cause, so a further one only leaves it without advice.
  const advice = await adviceFor(error, stores).catch(() => undefined)
  if (advice !== undefined) error.message += `; ${advice}`
  return error
}

async function adviceFor(error: OrbitError, stores: readonly Store[]): Promise<string | undefined> {
  const times: number[] = []
  for (const store of stores) {
    const { where } = store.vault
    const backups = await store.vault.history(store.storeId)
    const results = await lossesIn(store, backups, error)
    const canPlan = (moment: Moment, sequenceMax = Number.POSITIVE_INFINITY): boolean => {
      const manifests = backups.manifests.filter(({ sequence }) => sequence <= sequenceMax)
      try {
        return Boolean(planRestore({ ...backups, manifests }, moment, where, results))
      } catch {
        return false
      }
    }
    if (backups.manifests.length === 0 || canPlan(undefined)) continue
    const isComplete = ({ end, sequence }: Manifest): boolean => canPlan({ revision: end.revision }, sequence)
    const newest = backups.manifests.findLast(isComplete)
    if (newest === undefined) return undefined
    if (stores.length === 1)
      return `the newest complete backup is ${newest.sequence}, of ${new Date(newest.finishedAt).toISOString()}; restore it with --backup ${newest.sequence}, or the option backup`
    // A restore to the time of the last write would look for further writes of that millisecond.
    times.push(newest.end.time - 1)
  }
  if (times.length === 0) return undefined
  return `the backups of all shards are complete up to an earlier time; restore that with --at ${new Date(Math.min(...times)).toISOString()}`
}

/** The pieces that the target does not list, and the one that the error names. */
async function lossesIn(
  { vault, storeId }: Store,
  { manifests }: StoreBackups,
  error: OrbitError,
): Promise<ReadResults> {
  const listed = new Set<string>()
  for await (const key of vault.objects.list(dataPrefix(storeId))) listed.add(key)
  const results = new ReadResults()
  for (const piece of manifests.flatMap(({ pieces }) => pieces)) {
    const object = vault.pieceKey(storeId, piece)
    if (!listed.has(object) || error.message.includes(object))
      results.addLoss(piece, backupErrors.damaged({ object, where: vault.where, problem: 'it is lost' }))
  }
  return results
}
