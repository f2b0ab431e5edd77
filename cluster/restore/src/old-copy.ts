/**
 * Tells a cluster from an old copy of all its machines, which its coordinator cannot do. Spec: docs/formats/backup-owner-v1.md
 *
 * Within one history, every replica has the same committed batch at each position. A shard is therefore *behind* if its leader
 * lacks the batch with which the shard's newest backup ends. A copy may be behind in one shard only, and must write to none.
 */

import { backupErrors, historyOf, type Manifest, newestReadable, type SetMember } from '@orbitkv/backup'
import { hasCode, OrbitError } from '@orbitkv/base'
import { readAllHistories, retryCold } from '@orbitkv/engine'
import { decodeShipped } from '@orbitkv/log'
import { type Router, serviceShardMin } from '@orbitkv/routing'
import { backupServiceName, type ServiceDefinition, type Shard } from '@orbitkv/shard'
import type { BackupTarget } from './target.ts'

type ShardMember = Omit<SetMember, 'storeId'>

function serviceName(shard: number): string {
  return `${backupServiceName(shard)}/behind`
}

/** `shard` is a service shard, or 0 for all shards of keys. */
export function oldCopyService(
  shard: number,
  target: BackupTarget,
  memberOf: (shard: number) => ShardMember,
): ServiceDefinition {
  return {
    name: serviceName(shard),
    ...(shard >= serviceShardMin && { shard }),
    start(hosted) {
      // A later compaction may remove the batch that has shown it.
      let lacked: Manifest | undefined
      return {
        isWrite: () => false,
        async call(): Promise<OrbitError['details'] | undefined> {
          const member = memberOf(hosted.id)
          lacked ??= await findLacked(hosted, target, member)
          if (lacked === undefined) return undefined
          const time = new Date(lacked.finishedAt).toISOString()
          return { where: target.at(member.directory).where, time, revision: lacked.end.revision }
        },
      }
    },
  }
}

/** Throws `backup.cluster_behind`. A shard that cannot answer must not stop the backups of the others. */
export async function assertClusterNotBehind(router: Router, serviceShards: readonly number[]): Promise<void> {
  const ask = (shard: number): Promise<OrbitError['details'] | undefined> =>
    router.call<OrbitError['details'] | undefined>(shard, serviceName(shard), undefined, { idempotent: true }).then(
      ({ value }) => value,
      (error: unknown) => (error instanceof OrbitError ? undefined : Promise.reject(error)),
    )
  const found = (await Promise.all([...router.slots.shards, ...serviceShards].map(ask))).find(Boolean)
  if (found !== undefined) throw backupErrors.cluster_behind(found)
}

async function findLacked(shard: Shard, target: BackupTarget, member: ShardMember): Promise<Manifest | undefined> {
  const vault = target.at(member.directory)
  let newest: Manifest | undefined
  for (const storeId of await target.top.storesOf({ ...member, storeId: '' })) {
    const manifest = await newestReadable(vault, storeId)
    if (manifest?.histories !== undefined && manifest.finishedAt >= (newest?.finishedAt ?? 0)) newest = manifest
  }
  if (newest === undefined || shard.signal.aborted) return undefined
  // Only a leader that can still commit knows all that has committed.
  await shard.commit()
  const { log, owner } = shard.store
  const history = historyOf(await retryCold(() => readAllHistories(owner)))
  if (history !== historyOf(newest.histories!)) return history < historyOf(newest.histories!) ? newest : undefined
  const { position, revision, time } = newest.end
  if (position > log.committed) return newest
  if (position === 0) return undefined
  try {
    const [own] = decodeShipped((await retryCold(() => log.read(position - 1, 1)!)).bytes)
    return own.revision === revision && own.time === time ? undefined : newest
  } catch (error) {
    if (hasCode(error, 'engine.compacted')) return undefined
    throw error
  }
}
