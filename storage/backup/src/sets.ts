/**
 * Backup sets: the stores that make up one sharded directory or cluster. Spec: docs/formats/backup-v1.md
 *
 * Each shard is backed up to its own directory of the target. A member record at the top ties a store to its set. It is
 * written before the store's first backup, so a restore can tell which shards are missing. A replicated shard has one
 * member for each replica that has led it.
 */

import { tryDelete } from '@orbitkv/objects/write-once'
import type { Manifest, Unreadable } from './manifest.ts'
import { assertNoneNewer, type Moment, planRestore, type RestorePlan } from './plan.ts'
import type { BackupRepository } from './repository.ts'

export interface SetMember {
  readonly set: string
  readonly shard: number
  /** The shard's subdirectory, both in the target and in a restored directory. */
  readonly directory: string
  readonly storeId: string
  /** The slot map when the record was written. Absent if the set's keys are in a single top-level store. */
  readonly slots?: {
    readonly version: number
    readonly ranges: readonly { readonly first: number; readonly last: number; readonly shard: number }[]
  }
}

export const setsPrefix = 'sets/'

export function memberKey({ set, shard, storeId }: SetMember): string {
  return `${setsPrefix}${set}-${shard}-${storeId}`
}

/**
 * The key of a member record's second copy, in the shard's directory. Records are stored twice because a restore needs
 * every one of them.
 */
export function memberCopyKey({ directory, storeId }: Pick<SetMember, 'directory' | 'storeId'>): string {
  return `${directory}/members/${storeId}`
}

/** Validates a member record. Its directory becomes part of a path, so it must be a plain name. */
export function isMember(value: unknown, key: string): value is SetMember {
  const member = Object(value) as SetMember
  const hasSlots = member.slots === undefined || Array.isArray(member.slots?.ranges)
  const hasDirectory = typeof member.directory === 'string' && /^[a-z][a-z0-9-]*$/.test(member.directory)
  return (
    hasSlots &&
    hasDirectory &&
    Number.isSafeInteger(member.shard) &&
    [memberKey(member), memberCopyKey(member)].includes(key)
  )
}

/**
 * Plans the restore of one shard from the backups of its replicas, which share log positions. `unreadable` has the
 * unreadable manifests of each replica.
 */
export function planShard(
  replicas: readonly (readonly Manifest[])[],
  moment: Moment,
  where: string,
  unreadable: readonly (readonly Unreadable[])[] = [],
): RestorePlan {
  const histories = replicas.map((manifests, index) => ({ manifests, unreadable: unreadable[index] ?? [] }))
  const endOf = (manifests: readonly Manifest[]): number => Math.max(...manifests.map(({ end }) => end.position))
  const newestFirst = histories.toSorted((a, b) => endOf(b.manifests) - endOf(a.manifests))
  // A replica whose backups end before the restore point may lack the last writes up to it.
  const reaching = newestFirst.filter(({ manifests }) => manifests.some(({ end }) => reaches(end, moment)))
  let failure: unknown
  for (const history of reaching.length > 0 ? reaching : [newestFirst[0] ?? { manifests: [], unreadable: [] }]) {
    try {
      const plan = planRestore(history, moment, where)
      for (const other of histories) assertNoneNewer(other, plan.last, moment, where)
      return plan
    } catch (error) {
      failure ??= error
    }
  }
  throw failure
}

function reaches(end: Manifest['end'], moment: Moment): boolean {
  if (moment === undefined) return false
  return 'revision' in moment ? end.revision >= moment.revision : end.time > moment.time
}

/**
 * Deletes the backups of a shard's former leaders once another replica's full backup covers every point from `keepFrom` on.
 * `vault` is the shard's repository, and `members` are its records in the top-level repository `top`. Resolves to the
 * members that remain, among them those whose backups the bucket still retains.
 */
export async function removeSuperseded(
  { top, vault }: { readonly top: BackupRepository; readonly vault: BackupRepository },
  members: readonly SetMember[],
  keepFrom: number,
): Promise<SetMember[]> {
  const histories = await Promise.all(members.map(({ storeId }) => vault.history(storeId)))
  const manifests = histories.map((history) => history.manifests)
  const anchors = manifests.flat().filter(({ kind, finishedAt }) => kind === 'full' && finishedAt <= keepFrom)
  const anchorAt = Math.max(0, ...anchors.map(({ startedAt }) => startedAt))
  const remaining: SetMember[] = []
  for (const [index, member] of members.entries()) {
    const own = manifests[index]
    // A member without a manifest may be making its first backup, and an unreadable manifest may be a recent one.
    const isUncertain = own.length === 0 || histories[index].unreadable.length > 0
    const isNeeded = isUncertain || own.some(({ finishedAt }) => finishedAt >= anchorAt)
    if (isNeeded || !(await vault.removeStore(member.storeId))) remaining.push(member)
    else for (const key of [memberCopyKey(member), memberKey(member)]) await tryDelete(top.objects, key)
  }
  return remaining
}
