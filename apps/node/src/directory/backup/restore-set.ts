/**
 * Restores all stores of a backup set into one data directory.
 *
 * Invariant: the directory is marked as unfinished, and cannot be opened, until every store is restored.
 */

import { rm } from 'node:fs/promises'
import {
  backupErrors,
  claimDirectory,
  isBeingRestored,
  type RestoreReport,
  releaseDirectory,
  type StagedRestore,
  stageRestore,
} from '@orbitkv/backup'
import {
  BackupTail,
  checkSet,
  claimsOf,
  cutOfTails,
  type PlannedStore,
  planStore,
  type RestoreSource,
  slotMapOf,
  slotsOf,
} from '@orbitkv/restore'
import { SlotMap, serviceShardMin } from '@orbitkv/routing'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { dependenciesOf, resolveTransactions } from '@orbitkv/transactions'
import { createShardsFile, markShardsCreated } from '../sharded.ts'
import { pathOf, type StoreLocation, total } from '../stores.ts'

export interface RestoreSetOptions extends RestoreSource {
  readonly path: string
  readonly clock: Clock
  readonly open: (location: StoreLocation) => Promise<Store>
  readonly progress: (bytesDone: number, bytesTotal: number) => void
}

export type RestoredStore = StoreLocation & RestoreReport

export async function restoreSet(options: RestoreSetOptions): Promise<RestoredStore[]> {
  const { set, path, clock } = options
  const disk = realDisk()
  checkSet(set, options.moment, options.repository.where)
  const base = slotMapOf(set)
  let planned: PlannedStore[] = []
  for (const shard of new Set(set.members.map(({ shard }) => shard))) {
    const store = await planStore(options, shard, base?.shards ?? [0])
    if (store !== undefined) planned.push(store)
  }
  await claimDirectory(disk, path)
  for (;;) {
    const restored = await restoreStores(planned, options)
    if (base === undefined) return restored
    const { slots, incomplete } = await settleShards(restored, base, options)
    if (incomplete.length === 0) {
      const shards = slots.shards.length
      const isEven = rangesText(slots) === rangesText(SlotMap.even(shards))
      await markShardsCreated(disk, path)
      await createShardsFile(disk, path, { workers: 1, shards, now: clock.now(), slots: isEven ? undefined : slots })
      await releaseDirectory(disk, path)
      return restored
    }
    // Drop the shards whose split never completed, and restore the others again, since their common restore point may
    // have depended on the dropped shards.
    for (const store of incomplete) await rm(pathOf(path, store), { recursive: true })
    planned = planned.filter(({ shard }) => !incomplete.some((store) => store.shard === shard))
  }
}

/** Restores the stores, truncating their logs at the latest point that has no partial transaction or split. */
async function restoreStores(planned: readonly PlannedStore[], options: RestoreSetOptions): Promise<RestoredStore[]> {
  const staged = await stageStores(planned, options)
  const tails: BackupTail[] = []
  for (const { shard, directory } of planned) {
    if (directory === '' || shard >= serviceShardMin) continue
    const store = staged.get(shard)!
    tails.push(new BackupTail(shard, store.plan).add(store.batches()))
  }
  const cut = cutOfTails(tails, options.repository.where)
  const restored: RestoredStore[] = []
  // Finish in reverse order, so that a top-level store comes last: writing its manifest file makes the directory
  // usable.
  for (const { shard, directory } of planned.toReversed()) {
    restored.unshift({ shard, directory, ...(await staged.get(shard)!.finish(cut.get(shard))) })
  }
  return restored
}

/**
 * Derives the slot map from the restored shards, and returns in `incomplete` the shards created by a split that had not
 * completed. If there are none, it also aborts undecided transactions, after checking that no shard depends on a later
 * revision of another than was restored. The logs alone cannot show all such dependencies.
 */
async function settleShards(
  restored: readonly RestoredStore[],
  base: SlotMap,
  { repository: { where }, open }: RestoreSetOptions,
): Promise<{ slots: SlotMap; incomplete: RestoredStore[] }> {
  const stores = new Map<number, Store>()
  const keyShards = restored.filter(({ shard }) => shard < serviceShardMin)
  try {
    for (const store of keyShards) stores.set(store.shard, await open(store))
    const slots = slotsOf(
      [...stores].flatMap(([shard, store]) => claimsOf(shard, store, base)),
      where,
    )
    const incomplete = keyShards.filter(({ shard }) => !slots.shards.includes(shard))
    if (incomplete.length > 0) return { slots, incomplete }
    const cut = new Map(keyShards.map(({ shard, revision }) => [shard, revision]))
    for (const [shard, store] of stores) {
      const [other] = [...dependenciesOf(store)].find(([id, revision]) => revision > (cut.get(id) ?? 0)) ?? []
      if (other !== undefined) throw backupErrors.inconsistent({ where, shard, other })
    }
    await resolveTransactions(stores)
    return { slots, incomplete }
  } finally {
    await Promise.all(Array.from(stores.values(), (store) => store.close()))
  }
}

function rangesText({ ranges }: SlotMap): string {
  return ranges.map(({ shard, first }) => `${shard}:${first}`).join()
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
    // An interrupted restore may have finished this store, whose files are then no longer those of the backup.
    if (directory !== '' && !isBeingRestored(common.disk, path)) await rm(path, { recursive: true, force: true })
    const onProgress = (bytes: number): void => progress(bytesBefore + bytes, bytesTotal)
    staged.set(shard, await stageRestore(plan, { ...common, vault, path, progress: onProgress }))
    bytesBefore += plan.bytes
  }
  return staged
}
