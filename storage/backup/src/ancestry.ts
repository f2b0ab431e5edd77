/**
 * Chooses among the stores of a target by what their restores have recorded. Spec: docs/formats/histories-v1.md
 *
 * A store that was restored from another replaces it only if the other has backed up nothing since. Otherwise both have gone on, as
 * after a rehearsal of a restore, and only the user knows which is meant.
 */

import type { HistoryStart } from '@orbitkv/engine'
import { StoreListing } from './listing.ts'
import { retryMisses } from './miss.ts'
import { type Moment, seenIn } from './plan.ts'
import { isKeyError, isWithheld } from './read-results.ts'
import type { BackupRepository } from './repository.ts'

/** A single store, or the stores of one sharded directory or cluster. */
interface StoreSet {
  readonly id: string
  readonly members: readonly { readonly shard: number; readonly storeId: string; readonly vault: BackupRepository }[]
}

interface StoreEnd {
  readonly shard: number
  readonly storeId: string
  readonly revision: number
  readonly histories: readonly HistoryStart[]
}

/**
 * Resolves to the id of the set that has replaced all others by the restore point, if there is one. The number of a backup or a
 * revision names no set.
 */
export async function findHeir(
  sets: readonly StoreSet[],
  { moment, sequence }: { readonly moment?: Moment; readonly sequence?: number | undefined },
): Promise<string | undefined> {
  if (sets.length < 2 || sequence !== undefined || (moment !== undefined && 'revision' in moment)) return undefined
  const ends: StoreEnd[][] = []
  for (const { members } of sets) {
    const found = await Promise.all(members.map(endOf))
    if (found.includes(undefined)) return undefined
    ends.push(found as StoreEnd[])
  }
  const time = moment?.time ?? Number.POSITIVE_INFINITY
  return sets.find((_, index) => ends.every((other, at) => at === index || replaces(ends[index], other, time)))?.id
}

/** Resolves to undefined if the end of the store's backups cannot be read. */
async function endOf({ shard, storeId, vault }: StoreSet['members'][number]): Promise<StoreEnd | undefined> {
  try {
    const listing = await StoreListing.read(vault, storeId)
    const newest = await retryMisses(() => listing.newest())
    if (newest.unreadable.length > 0) return undefined
    const histories = newest.manifests.at(-1)?.histories ?? []
    return { shard, storeId, revision: seenIn([newest]).revisionSeen, histories }
  } catch (error) {
    // Each store of a target may have its own key and storage class.
    if (isKeyError(error) || isWithheld(error)) return undefined
    throw error
  }
}

function replaces(heir: readonly StoreEnd[], other: readonly StoreEnd[], time: number): boolean {
  const sources = heir.flatMap(({ histories }) =>
    histories.flatMap((start) => (start.time <= time && start.source) || []),
  )
  const seenOf = (shard: number): number =>
    sources.find(({ storeId }) => other.some((one) => one.shard === shard && one.storeId === storeId))?.revisionSeen ??
    -1
  return other.length > 0 && other.every(({ shard, revision }) => revision <= seenOf(shard))
}
