/** Restores one shard of a running cluster from its newest backup, for `orbit cluster recover --restore`. */

import { backupErrors, endOf, isBeingRestored, stageRestore } from '@orbitkv/backup'
import type { ShardBackups } from '@orbitkv/cluster'
import { pickSet } from './catalog.ts'
import { type PlannedStore, planStore } from './plan.ts'
import type { RestoreMachine } from './planned-shard.ts'
import type { BackupTarget } from './target.ts'

/** Each call opens the target with `open`, and closes it. */
export function shardBackups(open: () => Promise<BackupTarget>, machine: RestoreMachine): ShardBackups {
  async function withPlan<Result>(
    cluster: string,
    shard: number,
    use: (planned: PlannedStore) => Result | Promise<Result>,
  ): Promise<Result> {
    const repository = await open()
    try {
      const set = await pickSet(repository, cluster)
      if (!set.members.some((member) => member.shard === shard))
        throw backupErrors.shard_missing({ where: repository.where, shard })
      return await use((await planStore({ repository, set, moment: undefined }, shard, [shard]))!)
    } finally {
      repository.close()
    }
  }
  return {
    newest: (cluster, shard) =>
      withPlan(cluster, shard, ({ plan, fork }) => {
        const { revision, time } = fork ?? endOf(plan)
        return { revision, time }
      }),
    restore: (cluster, shard, path) =>
      withPlan(cluster, shard, async ({ plan, vault, fork }) => {
        // The files of a completed store are no longer those of the backup.
        if (!isBeingRestored(machine.disk, path)) await machine.remove(path)
        await (await stageRestore(plan, { ...machine, vault, path })).finish(fork?.revision)
      }),
  }
}
