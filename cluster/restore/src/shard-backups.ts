/** Restores shards of a running cluster from their newest backups, for `orbit cluster recover --restore`. */

import { backupErrors, endOf, isBeingRestored, stageRestore } from '@orbitkv/backup'
import { assert } from '@orbitkv/base'
import type { ShardBackups, ShardPoint } from '@orbitkv/cluster'
import type { SlotMapData } from '@orbitkv/routing'
import { pickSet } from './catalog.ts'
import { findInheritance } from './inheritance.ts'
import { Lineage } from './lineage.ts'
import { findPath } from './plan.ts'
import { PlannedShard, type RestoreMachine } from './planned-shard.ts'
import { cutTogether } from './recovery-cut.ts'
import type { BackupTarget } from './target.ts'

/** Each call opens the target with `open`, and closes it. */
export function shardBackups(open: () => Promise<BackupTarget>, machine: RestoreMachine): ShardBackups {
  async function withLineage<Result>(cluster: string, use: (lineage: Lineage) => Promise<Result>): Promise<Result> {
    const target = await open()
    try {
      return await use(new Lineage(target, await pickSet(target, cluster)))
    } finally {
      target.close()
    }
  }
  return {
    newest: (cluster, shard, slots) =>
      withLineage(cluster, async (lineage) => {
        const { source, end } = await planNewest(lineage, shard, slots)
        return { revision: end.revision, time: end.time, ...(source.shard !== shard && { parent: source.shard }) }
      }),
    cut: (cluster, { shards, recovered }, slots) =>
      withLineage(cluster, async (lineage) => {
        const sources = new Map<number, PlannedShard>()
        for (const shard of [...shards, ...recovered.keys()])
          sources.set(shard, (await planNewest(lineage, shard, slots)).source)
        return cutTogether(sources, recovered)
      }),
    restore: (cluster, shard, path, slots, revision) =>
      withLineage(cluster, async (lineage) => {
        const { source, end } = await planNewest(lineage, shard, slots)
        if (revision !== undefined && revision !== end.revision) await source.plan(revision)
        assert(source.planned !== undefined, 'a shard that has backups is planned')
        const { plan, vault, moment } = source.planned
        // The files of a completed store are no longer those of the backup.
        if (!isBeingRestored(machine.disk, path)) await machine.remove(path)
        await (await stageRestore(plan, { ...machine, vault, path, moment })).finish()
      }),
  }
}

/** A shard whose own archive cannot be restored yet starts as its parent was, and its leader gives up the other slots. */
async function planNewest(
  lineage: Lineage,
  shard: number,
  slots: SlotMapData | undefined,
): Promise<{ source: PlannedShard; end: ShardPoint }> {
  const { target: repository, set } = lineage
  const inheritance = (await findPath(lineage, shard, undefined))
    ? undefined
    : await findInheritance(lineage, shard, slots)
  const source = new PlannedShard({ repository, set, moment: undefined }, inheritance?.shard ?? shard, lineage)
  await source.planRequired(inheritance && { revision: inheritance.revision })
  if (source.planned === undefined) throw backupErrors.shard_missing({ where: repository.where, shard })
  return { source, end: inheritance ?? source.planned.fork ?? endOf(source.planned.plan) }
}
