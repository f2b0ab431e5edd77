/** Restores shards of a running cluster from their newest backups, for `orbit cluster recover --restore`. */

import { backupErrors, endOf, isBeingRestored, stageRestore } from '@orbitkv/backup'
import { assert, Mutex, minute } from '@orbitkv/base'
import type { ShardBackups, ShardPoint } from '@orbitkv/cluster'
import type { SlotMapData } from '@orbitkv/routing'
import { type BackupSet, listSets, pickSet } from './catalog.ts'
import { findInheritance } from './inheritance.ts'
import { Lineage } from './lineage.ts'
import { findPath } from './plan.ts'
import { PlannedShard, type RestoreMachine } from './planned-shard.ts'
import { cutTogether } from './recovery-cut.ts'
import { newestSlotsOf } from './slots.ts'
import type { BackupTarget } from './target.ts'

/** A recovery makes calls for each shard. They share one reading of all shards' member records for at most this long. */
const reuseMsMax = minute

/** A request that names no shard reads the records anew. */
interface Request {
  readonly cluster: string
  readonly shard?: number
  readonly slots?: SlotMapData | undefined
}

/** Each call opens the target with `open`, and closes it. */
export function shardBackups(open: () => Promise<BackupTarget>, machine: RestoreMachine): ShardBackups {
  const mutex = new Mutex()
  let sets: BackupSet[] = []
  let readAt = 0
  async function withLineage<Result>(request: Request, use: (lineage: Lineage) => Promise<Result>): Promise<Result> {
    const target = await open()
    try {
      await mutex.run(async () => {
        if (machine.clock.now() < readAt + reuseMsMax && (await isCurrent(target, sets, request))) return
        sets = await listSets(target)
        readAt = machine.clock.now()
      })
      const set = sets.find(({ id }) => id === request.cluster) ?? (await pickSet(target, request.cluster))
      return await use(new Lineage(target, set))
    } finally {
      target.close()
    }
  }
  return {
    newest: (cluster, shard, slots) =>
      withLineage({ cluster, shard, slots }, async (lineage) => {
        const { source, end } = await planNewest(lineage, shard, slots)
        return { revision: end.revision, time: end.time, ...(source.shard !== shard && { parent: source.shard }) }
      }),
    cut: (cluster, { shards, recovered }, slots) =>
      withLineage({ cluster }, async (lineage) => {
        const sources = new Map<number, PlannedShard>()
        for (const shard of [...shards, ...recovered.keys()])
          sources.set(shard, (await planNewest(lineage, shard, slots)).source)
        return cutTogether(sources, recovered)
      }),
    restore: (cluster, shard, path, slots, revision) =>
      withLineage({ cluster, shard, slots }, async (lineage) => {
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

/** Whether the records have the cluster's slot map, which is all that changes in one, and listings show the same stores. */
async function isCurrent(target: BackupTarget, sets: readonly BackupSet[], request: Request): Promise<boolean> {
  const set = sets.find(({ id }) => id === request.cluster)
  const own = set?.members.find(({ shard }) => shard === request.shard)
  if (set === undefined || own === undefined || set.unreadable.length > 0) return false
  if (newestSlotsOf(set)?.version !== request.slots?.version) return false
  const known = new Set(sets.flatMap(({ members }) => members.map(({ storeId }) => storeId)))
  const listed = (await target.top.listMembers(set.id)).map(({ storeId }) => storeId)
  // The shard's directory also shows a store whose record survives only as its second copy.
  const stored = await target.at(own.directory).stores()
  return listed.length === set.members.length && [...listed, ...stored].every((storeId) => known.has(storeId))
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
