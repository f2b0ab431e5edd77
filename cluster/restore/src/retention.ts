/**
 * Finds the time from which a running shard must keep its backups.
 *
 * The answer depends on the backups of all shards, so the leader of shard 0 works it out once for all of them. An answer
 * for an earlier time keeps more, and may therefore be reused.
 */

import { readEnds, retryMisses, type SetMember, StoreListing } from '@orbitkv/backup'
import { hour } from '@orbitkv/base'
import { type Shard, unarchivedLogName } from '@orbitkv/shard'
import { listSetOf, pickSet } from './catalog.ts'
import { Lineage } from './lineage.ts'
import { neededFrom, pathsOfBranches, usedFrom } from './prune.ts'
import { ancestorsOf } from './slots.ts'
import type { BackupTarget } from './target.ts'

export interface RetentionRequest {
  readonly set: string
  readonly keepFrom: number
}

export interface Retention {
  /** By directory. */
  readonly neededFrom: Readonly<Record<string, number>>
  /** The ids of the stores that the target had. A store that is not among them may be in another target. */
  readonly stores: readonly string[]
}

/** An answer is reused for a tenth of the retention period, and at most for this long. */
const reuseMsMax = hour
const lastAnswers = new WeakMap<BackupTarget, RetentionRequest & { readonly answer: Promise<Retention> }>()

export function retentionIn(target: BackupTarget, { set, keepFrom }: RetentionRequest): Promise<Retention> {
  const last = lastAnswers.get(target)
  if (last?.set === set && last.keepFrom === keepFrom) return last.answer
  const answer = pickSet(target, set).then(async (found) => ({
    neededFrom: await neededFrom(target, found, keepFrom),
    stores: found.members.map(({ storeId }) => storeId),
  }))
  lastAnswers.set(target, { set, keepFrom, answer })
  answer.catch(() => lastAnswers.delete(target))
  return answer
}

export async function keepFromOf(
  { clock, router }: Shard,
  target: BackupTarget,
  member: SetMember,
  keepMs: number,
): Promise<number> {
  const stepMs = Math.min(reuseMsMax, Math.ceil(keepMs / 10) || 1)
  const request = { set: member.set, keepFrom: Math.floor((clock.now() - keepMs) / stepMs) * stepMs }
  if (!(await hasExpiredBackup(target, member, request.keepFrom))) return 0
  // Shard 0 may be down or have another target. This worker then finds the answer, or the error.
  const reply = await router
    .call<Partial<Retention>>(0, unarchivedLogName(0), request, { idempotent: true })
    .catch(() => undefined)
  const answered = reply?.value.stores?.includes(member.storeId) ? reply.value.neededFrom : undefined
  const shared = answered ?? (await retentionIn(target, request)).neededFrom
  // This shard, or one that descends from it, may have been recovered since that answer was found.
  const slots = router.slots.toJSON()
  const descendants = router.slots.shards.filter((shard) =>
    [...ancestorsOf(shard, slots)].some(({ ancestor }) => ancestor === member.shard),
  )
  const lineage = new Lineage(target, await listSetOf(target.top, { ...member, slots }))
  const paths = await pathsOfBranches(lineage, member.shard, request.keepFrom)
  for (const shard of descendants) paths.push(...(await pathsOfBranches(lineage, shard, request.keepFrom)))
  return usedFrom(paths, target.at(member.directory).where, shared[member.directory] ?? request.keepFrom)
}

/**
 * When the oldest of a shard's newest `count` full backups ended, or 0 if it has fewer. Keeping those protects the shard from
 * clocks that are all ahead. The chains of its former leaders count too.
 */
export async function startOfChains(target: BackupTarget, member: SetMember, count: number): Promise<number> {
  const times: number[] = []
  for (const storeId of new Set([member.storeId, ...(await target.top.storesOf(member))])) {
    const listing = await StoreListing.read(target.at(member.directory), storeId)
    const ends = await retryMisses(() => {
      const found: number[] = []
      for (let at = listing.keys.length - 1; at >= 0 && found.length < count; at--) {
        at = listing.chainStart(at)
        if (at >= 0) found.push(listing.at(at)?.finishedAt ?? 0)
      }
      return found
    })
    times.push(...ends)
  }
  return times.sort((a, b) => b - a)[count - 1] ?? 0
}

/** Without one, the shard keeps everything, and need not know what the other shards have. */
async function hasExpiredBackup(target: BackupTarget, member: SetMember, keepFrom: number): Promise<boolean> {
  for (const storeId of new Set([member.storeId, ...(await target.top.storesOf(member))])) {
    const { manifests } = await readEnds(target.at(member.directory), storeId, keepFrom, 0)
    if (manifests.some(({ finishedAt }) => finishedAt <= keepFrom)) return true
  }
  return false
}
