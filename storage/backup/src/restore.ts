/**
 * Restores a backup: downloads its files, then turns them into a store (`restoreStore` in @orbitkv/log).
 *
 * Invariants:
 * 1. A directory that holds other data is never modified.
 * 2. The directory is not a store until the last step. A marker file makes `open` refuse it as an unfinished restore.
 * 3. The restored store's revisions continue above any that a client may have seen from the original.
 */

import { encodeText } from '@orbitkv/bytes'
import { type CommittedBatch, historyRevisionStep, shardsFileName, updateSettingsRecord } from '@orbitkv/engine'
import { decodeSegment, entriesOf, lockPath, manifestName, restoreStore } from '@orbitkv/log'
import { FolderObjects, type ObjectStore } from '@orbitkv/objects'
import { type Clock, type Disk, makeDurableDirectory, type RandomUint32, writeFileSynced } from '@orbitkv/runtime'
import { createRestoredCatalog, restoredColdPath } from '@orbitkv/tiering'
import { restoreColdObjects } from './cold.ts'
import { withCompleteBackup } from './complete.ts'
import { appendParts, download } from './download.ts'
import { backupErrors } from './errors.ts'
import {
  assertNotAhead,
  assertReached,
  describeAbandoned,
  momentOfBackup,
  momentOfListed,
  momentOfRevision,
} from './history-choice.ts'
import { StoreListing } from './listing.ts'
import { retryMisses } from './miss.ts'
import { Ownership } from './owner.ts'
import { type Moment, planRestore, type RestorePlan } from './plan.ts'
import type { BackupRepository } from './repository.ts'

/** The marker file of an unfinished restore. */
const markerName = 'restore.unfinished'
/** The rate at which the first revision of a restore grows with the age of the backups, for about three days. */
const revisionsPerMs = 128
const ageStepMax = 2 ** 35
/** Actors number their events at 1,024 for each revision, so revisions must stay below 2^43. */
const ageStepRevisionMax = 2 ** 42

export interface RestoreOptions {
  readonly vault: BackupRepository
  /** The disk to restore to. */
  readonly disk: Disk
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  /** A directory that is empty or does not exist. */
  readonly path: string
  readonly moment?: Moment
  /** The number of the backup to restore, in place of `moment`. */
  readonly sequence?: number | undefined
  /** Called if the newest state lacks the writes of an earlier history. */
  readonly onWarning?: (warning: string) => void
  /** Selects a store. Default: the owner of the repository. */
  readonly storeId?: string
  /** The cold tier of the new store, which gets the objects that it lacks. Without it, they all go into the directory. */
  readonly coldTier?: ObjectStore | undefined
  /** How far above the highest backed-up revision the restored store continues. */
  readonly revisionStep?: number
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
}

export interface RestoreReport {
  /** The id of the store that was backed up. `storeId` is the id of the new one. */
  readonly sourceId: string
  readonly storeId: string
  /** The restored revision. `time` is when it was written. */
  readonly revision: number
  readonly time: number
  /** The revision from which the new store continues. */
  readonly revisionNext: number
  readonly bytes: number
  readonly files: number
}

/** A restore whose files are in place, but whose log can still be truncated. */
export interface StagedRestore {
  /** The plan that was carried out. It differs from the original plan if an object turned out to be lost. */
  readonly plan: RestorePlan
  /** The log's batches up to the restore point, oldest first. */
  batches(): Generator<CommittedBatch>
  /** Completes the restore, discarding the batches after `revisionMax`. */
  finish(revisionMax?: number): Promise<RestoreReport>
}

export async function restore(options: RestoreOptions): Promise<RestoreReport> {
  const { vault } = options
  const stores = await vault.stores()
  const time = options.moment !== undefined && 'time' in options.moment ? options.moment.time : undefined
  const wanted = options.storeId ?? (await new Ownership(vault, options.clock).choose(stores, time))
  const storeId = chooseId(stores, wanted, vault.where)
  const listing = await StoreListing.read(vault, storeId)
  const moment = await resolveMoment(listing, options)
  await listing.limitTo(moment)
  try {
    const plan = await retryMisses(() => planRestore(listing.newest(), moment, vault.where))
    const report = await (await stageRestore(plan, { ...options, moment })).finish()
    await restoreSettings(options.disk, options.path, plan)
    return report
  } catch (error) {
    throw moment === undefined ? await withCompleteBackup(error, [{ vault, storeId }]) : error
  }
}

/** Turns what a user has asked for into a restore point in one of the store's histories. */
export async function resolveMoment(
  listing: StoreListing,
  { vault, moment, sequence, onWarning }: Pick<RestoreOptions, 'vault' | 'moment' | 'sequence' | 'onWarning'>,
): Promise<Moment> {
  if (sequence !== undefined) return retryMisses(() => momentOfBackup(listing, sequence, vault.where))
  if (moment !== undefined && 'revision' in moment) return momentOfRevision(listing, moment.revision)
  // The time of a set of stores is resolved already.
  if (moment?.isListed !== undefined || moment?.sequencesMax !== undefined) return moment
  const named = moment && (await retryMisses(() => momentOfListed(listing, moment.time, vault.where)))
  if (named !== undefined) return named
  if (moment !== undefined) {
    await retryMisses(() => assertReached([listing], moment.time, vault.where))
    await retryMisses(() => assertNotAhead(listing, moment.time, vault.where))
  } else if (onWarning !== undefined) for (const warning of await describeAbandoned(listing)) onWarning(warning)
  return moment
}

/** Gives a restored data directory the record of settings that its backup has. No store needs one, so this cannot fail. */
export async function restoreSettings(disk: Disk, path: string, { last }: RestorePlan): Promise<void> {
  await updateSettingsRecord(disk, path, { options: last.settings ?? {} })
}

/** Downloads the files of a plan. */
export async function stageRestore(first: RestorePlan, options: RestoreOptions): Promise<StagedRestore> {
  const { disk, clock, randomUint32, path, moment, revisionStep } = options
  await claimDirectory(disk, path)
  const plan = await download(first, options)
  const segments = await appendParts(plan, options)
  function* allBatches(): Generator<CommittedBatch> {
    for (const segment of segments) yield* decodeSegment(disk, segment)
  }
  const limit = {
    revision: Number.POSITIVE_INFINITY,
    time: Number.POSITIVE_INFINITY,
    ...acrossResets(moment, allBatches()),
  }
  return {
    plan,
    *batches() {
      for (const batch of allBatches()) {
        if (batch.revision > limit.revision || batch.time > limit.time) return
        yield batch
      }
    },
    async finish(revisionMax = limit.revision) {
      if (plan.coldObjects.length > 0) {
        const tier = options.coldTier ?? new FolderObjects(restoredColdPath(path), options)
        await restoreColdObjects(options.vault, plan.storeId, plan.coldObjects, tier)
        await createRestoredCatalog(disk, path, plan.coldObjects, randomUint32)
      }
      const revisionNext = first.revisionSeen + (revisionStep ?? revisionStepAt(clock.now(), first))
      const { storeId, revision, time } = await restoreStore(path, {
        disk,
        clock,
        randomUint32,
        storeId: plan.storeId,
        contents: plan.base.contents,
        revisionNext,
        revisionMax,
        timeMax: limit.time,
      })
      await releaseDirectory(disk, path)
      const counts = { bytes: plan.bytes, files: plan.files.length }
      return { sourceId: plan.storeId, storeId, revision, time, revisionNext, ...counts }
    },
  }
}

/**
 * How many revisions a restore skips. It cannot know whether the same backups were restored before, since it may not
 * write to the target. It therefore skips what such a store may have issued by now. Spec: docs/formats/histories-v1.md
 */
export function revisionStepAt(now: number, seen: Pick<RestorePlan, 'revisionSeen' | 'timeSeen'>): number {
  const { revisionSeen, timeSeen = now } = seen
  const ageStepLimit = revisionSeen < ageStepRevisionMax ? ageStepMax : historyRevisionStep
  const ageStep = (Math.max(0, Math.floor(now - timeSeen)) * revisionsPerMs) % ageStepLimit
  // A promotion or a forced recovery that the backups have missed starts between these two ranges.
  return (ageStep < 2 * historyRevisionStep ? 1 : 21) * historyRevisionStep + ageStep
}

/**
 * Adjusts a restore point for clock resets. A restore to a time normally truncates the log at the first batch with a
 * later time. If the store's time was reset backwards, batches after that one may be within the requested time again.
 * In that case, this returns the revision of the last such batch.
 */
function acrossResets(moment: Moment, batches: Iterable<CommittedBatch>): Moment {
  if (moment === undefined || 'revision' in moment) return moment
  let found: Moment = moment
  let hasPassed = false
  for (const { time, revision } of batches) {
    if (time > moment.time) hasPassed = true
    else if (hasPassed) found = { revision }
  }
  return found
}

/** Returns the requested store id, or the only one in the repository if none is requested. */
export async function pickStore(vault: BackupRepository, wanted: string | undefined): Promise<string> {
  return chooseId(await vault.stores(), wanted, vault.where)
}

export function chooseId(ids: readonly string[], wanted: string | undefined, where: string): string {
  const stores = ids.join(', ')
  if (ids.length === 0) throw backupErrors.none({ where })
  if (wanted === undefined && ids.length > 1) throw backupErrors.which_store({ where, stores })
  if (wanted !== undefined && !ids.includes(wanted)) throw backupErrors.no_such_store({ store: wanted, where, stores })
  return wanted ?? ids[0]
}

/** Marks a directory as being restored. It must be absent, empty, or left by an interrupted restore. */
export async function claimDirectory(disk: Disk, path: string): Promise<void> {
  const names = entriesOf(disk, path)
  if (names.includes(manifestName) || names.includes(shardsFileName)) {
    throw backupErrors.not_empty({ path, found: 'a store' })
  }
  if (names.includes(markerName)) return
  const found = names.find((name) => !hasOnlyLock(disk, `${path}/${name}`))
  if (found !== undefined) throw backupErrors.not_empty({ path, found })
  for (const name of names) disk.lock(lockPath(`${path}/${name}`)).release()
  await makeDurableDirectory(disk, path)
  await writeMarker(disk, path, `${path}/${markerName}`)
}

/** A node that has refused to start without its data leaves such a directory. */
function hasOnlyLock(disk: Disk, path: string): boolean {
  return disk.exists(lockPath(path)) && disk.list(path).length === 1
}

/** Whether the directory holds an interrupted restore that can be resumed. */
export function isBeingRestored(disk: Disk, path: string): boolean {
  return disk.exists(`${path}/${markerName}`) && !disk.exists(`${path}/${manifestName}`)
}

export async function releaseDirectory(disk: Disk, path: string): Promise<void> {
  disk.remove(`${path}/${markerName}`)
  await disk.syncDirectory(path)
}

async function writeMarker(disk: Disk, path: string, marker: string): Promise<void> {
  await writeFileSynced(disk, marker, encodeText('A restore to this directory was interrupted. Run it again.\n'))
  await disk.syncDirectory(path)
}
