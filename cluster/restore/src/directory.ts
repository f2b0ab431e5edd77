/** Restores all shards of a set onto one machine. */

import { claimDirectory, type RestoreReport, restoreSettings } from '@orbitkv/backup'
import { total } from '@orbitkv/base'
import { type SlotMap, serviceShardMin } from '@orbitkv/routing'
import type { Store } from '@orbitkv/store'
import { abortUndecided } from '@orbitkv/transactions'
import { cutAlone, type Loss } from './cut.ts'
import { checkSet, type RestoreSource } from './plan.ts'
import { type RestoreMachine, StagedShard } from './planned-shard.ts'
import { slotMapOf } from './slots.ts'

interface Location {
  readonly shard: number
  readonly directory: string
}

export interface DirectoryRestoreOptions extends RestoreSource {
  readonly machine: RestoreMachine
  readonly path: string
  readonly open: (location: Location) => Promise<Store>
  readonly progress: (bytesDone: number, bytesTotal: number) => void
}

export interface RestoredDirectory {
  readonly stores: (Location & RestoreReport)[]
  readonly losses: readonly Loss[]
  readonly warnings: readonly string[]
  /** Set if the directory is sharded. It is then still marked as unfinished, until the caller has recorded the map. */
  readonly slots: SlotMap | undefined
}

export async function restoreDirectory(options: DirectoryRestoreOptions): Promise<RestoredDirectory> {
  const { repository, set, moment, machine, path, open, progress } = options
  checkSet(set, moment, repository.where)
  const directories = new Map(set.members.map(({ shard, directory }) => [shard, directory]))
  const shards: StagedShard[] = Array.from(
    directories,
    ([shard, directory]) =>
      new StagedShard(options, shard, {
        machine,
        path: directory === '' ? path : `${path}/${directory}`,
        open: () => open({ shard, directory }),
        onProgress: () => progress(total(shards, 'bytesDone'), total(shards, 'bytesTotal')),
      }),
  )
  for (const one of shards) await one.plan()
  await claimDirectory(machine.disk, path)
  const base = slotMapOf(set)
  const ofKeys = shards.filter(({ shard }) => base !== undefined && shard < serviceShardMin)
  try {
    const cut = base && (await cutAlone(ofKeys, base, repository.where))
    const stores: RestoredDirectory['stores'] = []
    // A top-level store comes last, because its manifest makes the directory usable.
    for (const one of shards.toReversed()) {
      const revision = cut?.revisions.get(one.shard)
      if (revision !== undefined) await abortUndecided(await one.storeAt(revision), cut!.decided)
      else if (ofKeys.includes(one)) continue
      else await one.complete()
      stores.unshift({ shard: one.shard, directory: directories.get(one.shard)!, ...one.report! })
    }
    const planned = shards.find((one) => one.planned !== undefined)?.planned
    if (planned !== undefined) await restoreSettings(machine.disk, path, planned.plan)
    return { stores, losses: cut?.losses ?? [], warnings: cut?.warnings ?? [], slots: cut?.slots }
  } finally {
    await Promise.all(shards.map((one) => one.close()))
  }
}
