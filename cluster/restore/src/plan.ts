/** Asks a lineage for paths (path.ts), and reads from the target what the answers need. */

import {
  assertNotAhead,
  assertReached,
  backupErrors,
  type Moment,
  momentOfTime,
  resolveMoment,
  retryMisses,
  StoreListing,
} from '@orbitkv/backup'
import { OrbitError } from '@orbitkv/base'
import { serviceShardMin } from '@orbitkv/routing'
import type { BackupSet } from './catalog.ts'
import { Lineage } from './lineage.ts'
import { type PathOptions, type PlannedStore, pathTo } from './path.ts'
import { slotMapOf } from './slots.ts'
import type { BackupTarget } from './target.ts'

/** What is restored. */
export interface RestoreSource extends Pick<PathOptions, 'ignoresChildren'> {
  readonly repository: BackupTarget
  readonly set: BackupSet
  readonly moment: Moment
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

/** Like `resolveMoment`, for a set. Each store numbers its own backups, so a set of several takes no `sequence`. */
export async function resolveSetMoment(
  { repository, set, moment }: RestoreSource,
  sequence: number | undefined,
  warn: (warning: string) => void,
): Promise<Moment> {
  if (set.members.length > 1 && sequence !== undefined)
    throw backupErrors.needs_time({ where: repository.where, directory: set.members.at(-1)!.directory })
  if (set.members.length > 1 && moment !== undefined) {
    if (!('time' in moment)) return moment
    const listings = await Promise.all(
      set.members.map((one) => StoreListing.read(repository.at(one.directory), one.storeId)),
    )
    const named = await retryMisses(() => momentOfTime(listings, moment.time))
    if (named !== undefined && 'sequencesMax' in named) return named
    await retryMisses(() => assertReached(listings, moment.time, repository.where))
    for (const [index, listing] of listings.entries())
      await retryMisses(() => assertNotAhead(listing, moment.time, repository.at(set.members[index].directory).where))
    return named
  }
  let resolved = moment
  for (const { directory, storeId } of set.members) {
    const vault = repository.at(directory)
    const onWarning = (warning: string): void => warn(directory === '' ? warning : `${directory}: ${warning}`)
    resolved = await resolveMoment(await StoreListing.read(vault, storeId), { vault, moment, sequence, onWarning })
  }
  return resolved
}

/** Plans the restore of a shard of the set. Resolves to undefined if it is not `required` and has no such backup. */
export async function planStore(
  { repository, set, moment, ignoresChildren }: RestoreSource,
  shard: number,
  required: readonly number[],
  lineage: Lineage = new Lineage(repository, set, moment),
): Promise<PlannedStore | undefined> {
  if (set.members.every((member) => member.shard !== shard)) return undefined
  const path = await retryMisses(() =>
    pathTo(lineage, shard, moment, { ignoresChildren, inherits: required.includes(shard) }),
  )
  if (!(path instanceof OrbitError)) return path
  // A shard that a later split created can be skipped. If it is needed after all, `slotsOf` finds slots without an owner.
  if (required.includes(shard) || shard >= serviceShardMin) throw path
  if (await retryMisses(() => hasEarlierBackup(lineage, shard, moment))) throw path
  return undefined
}

/** Whether a shard's backups show that it existed at a time. If they do not cover that time, they have a gap. */
function hasEarlierBackup(lineage: Lineage, shard: number, moment: Moment): boolean {
  if (moment === undefined || !('time' in moment)) return false
  const { stores = [] } = lineage.of(shard, moment) ?? {}
  return stores.some(({ manifests }) => manifests.some(({ finishedAt }) => finishedAt <= moment.time))
}

/** Resolves to undefined if no backup was made of the point. */
export async function findPath(...question: Parameters<typeof pathTo>): Promise<PlannedStore | undefined> {
  const path = await retryMisses(() => pathTo(...question))
  return path instanceof OrbitError ? undefined : path
}

/** Finds the path to the newest state of a shard before a revision. */
export async function findPathBefore(
  lineage: Lineage,
  shard: number,
  before: number,
  options?: PathOptions,
): Promise<(PlannedStore & { readonly revision: number }) | undefined> {
  const at = async (revision: number): ReturnType<typeof findPathBefore> => {
    const path = await findPath(lineage, shard, { revision }, options)
    return path && { ...path, revision }
  }
  return (await at(before - 1)) ?? at(await retryMisses(() => lineage.endBefore(shard, before)?.revision ?? -1))
}
