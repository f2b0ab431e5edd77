/**
 * Restores all stores of a backup set into one data directory.
 *
 * Invariant: the directory is marked as unfinished, and cannot be opened, until every store is restored.
 */

import { rm } from 'node:fs/promises'
import {
  type BackupRepository,
  backupErrors,
  claimDirectory,
  isBeingRestored,
  type Moment,
  planShard,
  type RestorePlan,
  type RestoreReport,
  releaseDirectory,
  type StagedRestore,
  stageRestore,
} from '@orbitkv/backup'
import { hasCode } from '@orbitkv/base'
import { highestCut, type ShardTail, tailOf } from '@orbitkv/regions'
import { type SlotAssignment, SlotMap, serviceShardMin, slotCount } from '@orbitkv/routing'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { readOwnership } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import { dependenciesOf, resolveTransactions } from '@orbitkv/transactions'
import { createShardsFile, markShardsCreated } from '../sharded.ts'
import { pathOf, type StoreLocation, total } from '../stores.ts'
import type { BackupSet } from './catalog.ts'
import type { Repository } from './repository.ts'

export interface RestoreSetOptions {
  readonly repository: Repository
  readonly set: BackupSet
  readonly moment: Moment
  readonly path: string
  readonly clock: Clock
  readonly open: (location: StoreLocation) => Promise<Store>
  readonly progress: (bytesDone: number, bytesTotal: number) => void
}

export type RestoredStore = StoreLocation & RestoreReport

export interface PlannedStore extends StoreLocation {
  readonly vault: BackupRepository
  readonly plan: RestorePlan
}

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
  const tails = new Map<number, ShardTail>()
  for (const { shard, directory } of planned) {
    if (directory === '' || shard >= serviceShardMin) continue
    const store = staged.get(shard)!
    tails.set(shard, tailOf(shard, store.batches(), store.plan.base.oldest.revision))
  }
  const cut = highestCut(tails)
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

/** The slots that a restored shard owns by its own records. */
export function claimsOf(shard: number, { owner }: Store, base: SlotMap): SlotAssignment[] {
  const owned = readOwnership(owner)
  if (owned === undefined) return base.rangesOf(shard)
  return [{ shard, first: owned.freeze?.child === shard ? owned.freeze.first : owned.first, last: owned.last }]
}

/**
 * Builds the slot map from the range that each restored shard owns. Until a split completes, the parent shard's range
 * still includes the new shard's, so the wider range wins.
 */
export function slotsOf(claims: readonly SlotAssignment[], where: string): SlotMap {
  const ranges: SlotAssignment[] = []
  let next = 0
  for (const claim of claims.toSorted((a, b) => a.first - b.first || b.last - a.last || a.shard - b.shard)) {
    if (claim.first !== next) continue
    ranges.push(claim)
    next = claim.last + 1
  }
  if (next < slotCount) throw backupErrors.shard_missing({ where, shard: `with slot ${next}` })
  return new SlotMap({ version: 1, ranges })
}

function rangesText({ ranges }: SlotMap): string {
  return ranges.map(({ shard, first }) => `${shard}:${first}`).join()
}

/**
 * Reconstructs the slot map from before any split, because the backup may hold a map that is newer than the restore
 * point. Each split incremented the version and gave the end of a range to the next shard id.
 */
export function slotMapOf({ members }: BackupSet): SlotMap | undefined {
  const recorded = members.find(({ slots }) => slots !== undefined)?.slots
  if (recorded === undefined) return undefined
  const shardCount = recorded.ranges.length - (recorded.version - 1)
  const originals = recorded.ranges.filter(({ shard }) => shard < shardCount)
  const ranges = originals.map((range, i) => ({ ...range, last: (originals[i + 1]?.first ?? slotCount) - 1 }))
  return new SlotMap({ version: 1, ranges })
}

/** Throws if a set lacks a shard or the record of one, or cannot be restored to this kind of point. */
export function checkSet(set: BackupSet, moment: Moment, where: string): void {
  const [lost] = set.unreadable.filter(({ key }) => !set.members.some(({ storeId }) => key.endsWith(storeId)))
  if (lost !== undefined) throw lost.error
  const shards = new Set(set.members.map(({ shard }) => shard))
  if (shards.size > 1 && moment !== undefined && 'revision' in moment) {
    throw backupErrors.needs_time({ where, directory: set.members.at(-1)!.directory })
  }
  const missing = (slotMapOf(set)?.shards ?? [0]).find((shard) => !shards.has(shard))
  if (missing !== undefined) throw backupErrors.shard_missing({ where, shard: missing })
}

/** Plans the restore of a shard of the set. Resolves to undefined if it is not `required` and has no such backup. */
export async function planStore(
  { repository, set, moment }: Pick<RestoreSetOptions, 'repository' | 'set' | 'moment'>,
  shard: number,
  required: readonly number[],
): Promise<PlannedStore | undefined> {
  const members = set.members.filter((member) => member.shard === shard)
  const { directory } = members[0]
  const vault = repository.at(directory)
  const histories = await Promise.all(members.map(({ storeId }) => vault.history(storeId)))
  const replicas = histories.map(({ manifests }) => manifests)
  const unreadable = histories.map((history) => history.unreadable)
  try {
    return { shard, directory, vault, plan: planShard(replicas, moment, vault.where, unreadable) }
  } catch (error) {
    // A shard that a later split created has no backup for this time, and can be skipped. If it is needed after all,
    // `slotsOf` fails because its slots have no owner.
    const isAbsent = hasCode(error, 'backup.none') || hasCode(error, 'backup.not_covered')
    if (!isAbsent || required.includes(shard) || shard >= serviceShardMin) throw error
    return undefined
  }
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
