/**
 * Restores all stores of a backup set into one data directory.
 *
 * Invariant: the directory is marked as unfinished, and opens as nothing, until every store is in place.
 */

import { rm } from 'node:fs/promises'
import {
  backupErrors,
  claimDirectory,
  type Moment,
  planShard,
  type RestorePlan,
  type RestoreReport,
  releaseDirectory,
  type StagedRestore,
  stageRestore,
  type Vault,
} from '@orbitkv/backup'
import { SlotMap } from '@orbitkv/routing'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { createShardsFile, markShardsCreated } from '../serve/workers/shard-folder.ts'
import { pathOf, type StorePlace, total } from '../targets/directory.ts'
import type { BackupSet } from './catalog.ts'
import type { Repository } from './place.ts'

export interface RestoreSetOptions {
  readonly repository: Repository
  readonly set: BackupSet
  readonly moment: Moment
  readonly path: string
  readonly clock: Clock
  readonly progress: (bytesDone: number, bytesTotal: number) => void
}

export type RestoredStore = StorePlace & RestoreReport

interface PlannedStore extends StorePlace {
  readonly vault: Vault
  readonly plan: RestorePlan
}

export async function restoreSet(options: RestoreSetOptions): Promise<RestoredStore[]> {
  const { set, path, clock } = options
  const disk = realDisk()
  const slots = slotMapOf(set)
  const planned = await planStores(options, slots?.shards ?? [0])
  await claimDirectory(disk, path)
  const staged = await stageStores(planned, options)
  const restored: RestoredStore[] = []
  // A top-level store comes last: its manifest makes the directory usable.
  for (const { shard, directory } of planned.toReversed()) {
    restored.unshift({ shard, directory, ...(await staged.get(shard)!.finish()) })
  }
  if (slots !== undefined) {
    await markShardsCreated(disk, path)
    await createShardsFile(disk, path, { workers: 1, shards: slots.shards.length, now: clock.now() })
    await releaseDirectory(disk, path)
  }
  return restored
}

function slotMapOf({ members }: BackupSet): SlotMap | undefined {
  const [oldest] = members.flatMap(({ slots }) => slots ?? []).sort((a, b) => a.version - b.version)
  return oldest && new SlotMap(oldest)
}

async function planStores(options: RestoreSetOptions, required: readonly number[]): Promise<PlannedStore[]> {
  const { repository, set, moment } = options
  const { where } = repository
  const byShard = Map.groupBy(set.members, ({ shard }) => shard)
  if (byShard.size > 1 && moment !== undefined && 'revision' in moment) {
    throw backupErrors.needs_time({ where, directory: set.members.at(-1)!.directory })
  }
  const planned: PlannedStore[] = []
  for (const [shard, members] of byShard) {
    const { directory } = members[0]
    const vault = repository.at(directory)
    const replicas = await Promise.all(members.map(({ storeId }) => vault.manifests(storeId)))
    planned.push({ shard, directory, vault, plan: planShard(replicas, moment, vault.where) })
  }
  const missing = required.find((shard) => !byShard.has(shard))
  if (missing !== undefined) throw backupErrors.shard_missing({ where, shard: missing })
  return planned
}

async function stageStores(
  planned: readonly PlannedStore[],
  { path: root, moment, clock, progress }: RestoreSetOptions,
): Promise<Map<number, StagedRestore>> {
  const bytesTotal = total(
    planned.map(({ plan }) => plan),
    'bytes',
  )
  const common = { disk: realDisk(), clock, randomUint32: realRandomUint32, moment }
  const staged = new Map<number, StagedRestore>()
  let bytesBefore = 0
  for (const store of planned) {
    const { shard, directory, vault, plan } = store
    const path = pathOf(root, store)
    // An interrupted restore may have finished this store.
    if (directory !== '') await rm(path, { recursive: true, force: true })
    const onProgress = (bytes: number): void => progress(bytesBefore + bytes, bytesTotal)
    staged.set(shard, await stageRestore(plan, { ...common, vault, path, progress: onProgress }))
    bytesBefore += plan.bytes
  }
  return staged
}
