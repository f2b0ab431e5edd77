/** Restores one shard of a running cluster from its newest backup, for `orbit cluster recover --restore`. */

import { backupErrors, endOf, isBeingRestored, stageRestore } from '@orbitkv/backup'
import type { ShardBackups, ShardPoint } from '@orbitkv/cluster'
import type { SlotMapData } from '@orbitkv/routing'
import { pickSet } from './catalog.ts'
import { findInheritance } from './inheritance.ts'
import { isAbsent, type PlannedStore, planStore, type RestoreSource } from './plan.ts'
import type { RestoreMachine } from './planned-shard.ts'
import type { BackupTarget } from './target.ts'

interface Newest extends PlannedStore {
  /** Set if the plan uses another shard's backups, whose log may go on beyond this point. */
  readonly cut: ShardPoint | undefined
}

/** Each call opens the target with `open`, and closes it. */
export function shardBackups(open: () => Promise<BackupTarget>, machine: RestoreMachine): ShardBackups {
  async function withPlan<Result>(
    cluster: string,
    shard: number,
    slots: SlotMapData | undefined,
    use: (planned: Newest) => Result | Promise<Result>,
  ): Promise<Result> {
    const repository = await open()
    try {
      const set = await pickSet(repository, cluster)
      return await use(await planNewest({ repository, set, moment: undefined }, shard, slots))
    } finally {
      repository.close()
    }
  }
  return {
    newest: (cluster, shard, slots) =>
      withPlan(cluster, shard, slots, ({ plan, cut, shard: owner }) => {
        const { revision, time } = cut ?? endOf(plan)
        return { revision, time, ...(owner !== shard && { parent: owner }) }
      }),
    restore: (cluster, shard, path, slots) =>
      withPlan(cluster, shard, slots, async ({ plan, vault, cut }) => {
        // The files of a completed store are no longer those of the backup.
        if (!isBeingRestored(machine.disk, path)) await machine.remove(path)
        await (await stageRestore(plan, { ...machine, vault, path })).finish(cut?.revision)
      }),
  }
}

/** A shard whose own archive cannot be restored yet starts as its parent was, and its leader gives up the other slots. */
async function planNewest(source: RestoreSource, shard: number, slots: SlotMapData | undefined): Promise<Newest> {
  let failure: unknown
  try {
    const own = await planStore(source, shard, [shard])
    if (own !== undefined) return { ...own, cut: own.fork }
  } catch (error) {
    if (!isAbsent(error)) throw error
    failure = error
  }
  const cut = await findInheritance(source, shard, slots)
  if (cut === undefined) throw failure ?? backupErrors.shard_missing({ where: source.repository.where, shard })
  const inherited = await planStore({ ...source, moment: { revision: cut.revision } }, cut.shard, [cut.shard])
  return { ...inherited!, cut }
}
