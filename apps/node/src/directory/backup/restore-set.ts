/**
 * Restores all stores of a backup set into one data directory.
 *
 * Invariant: the directory is marked as unfinished, and cannot be opened, until every store is restored.
 */

import { rm } from 'node:fs/promises'
import { type RestoreOptions, type RestoreReport, releaseDirectory, withCompleteBackup } from '@orbitkv/backup'
import { type Loss, type RestoreSource, resolveSetMoment, restoreDirectory } from '@orbitkv/restore'
import { SlotMap } from '@orbitkv/routing'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { createShardsFile, markShardsCreated } from '../sharded.ts'
import type { StoreLocation } from '../stores.ts'

export interface RestoreSetOptions extends RestoreSource {
  /** The number of the backup to restore, in place of `moment`. */
  readonly sequence?: number | undefined
  readonly path: string
  readonly clock: Clock
  readonly coldTier?: RestoreOptions['coldTier']
  readonly open: (location: StoreLocation) => Promise<Store>
  readonly progress: (bytesDone: number, bytesTotal: number) => void
  readonly onLoss?: (loss: Loss) => void
  readonly onWarning?: (warning: string) => void
}

export type RestoredStore = StoreLocation & RestoreReport

export async function restoreSet(options: RestoreSetOptions): Promise<RestoredStore[]> {
  const { path, clock, coldTier } = options
  const disk = realDisk()
  const remove = (directory: string): Promise<void> => rm(directory, { recursive: true, force: true })
  const machine = { disk, clock, randomUint32: realRandomUint32, remove, coldTier }
  const moment = await resolveSetMoment(options, options.sequence, (warning) => options.onWarning?.(warning))
  const { stores, losses, warnings, slots } = await restoreDirectory({ ...options, moment, machine }).catch(
    async (error: unknown) => {
      const members = options.set.members.map(({ directory, storeId }) => ({
        vault: options.repository.at(directory),
        storeId,
      }))
      throw moment === undefined ? await withCompleteBackup(error, members) : error
    },
  )
  for (const loss of losses) options.onLoss?.(loss)
  for (const warning of warnings) options.onWarning?.(warning)
  if (slots === undefined) return stores
  const shards = slots.shards.length
  const isEven = rangesText(slots) === rangesText(SlotMap.even(shards))
  await markShardsCreated(disk, path)
  await createShardsFile(disk, path, { workers: 1, shards, now: clock.now(), slots: isEven ? undefined : slots })
  await releaseDirectory(disk, path)
  return stores
}

function rangesText({ ranges }: SlotMap): string {
  return ranges.map(({ shard, first }) => `${shard}:${first}`).join()
}
