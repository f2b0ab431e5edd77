/**
 * Lists the backups in a backup target. A backup set groups the stores of one sharded directory or cluster, and each of
 * those stores has a member record that names its set and shard. A single store at the target's top level forms a set
 * of its own.
 */

import { type BackupRepository, chooseId, type Moment, type SetMember, type Unreadable } from '@orbitkv/backup'
import { SlotMap, serviceShardMin, shardName } from '@orbitkv/routing'
import type { BackupTarget } from './target.ts'

export interface BackupSet {
  /** The id of the top-level store, the sharded directory or the cluster. */
  readonly id: string
  /** The stores in the set, in shard order. */
  readonly members: readonly SetMember[]
  /** The member records that cannot be read. Each may have an intact copy among `members`. */
  readonly unreadable: readonly Unreadable[]
}

/** The set id for backups of a sharded directory that were made without member records. */
const unrecordedId = 'shards'

export async function listSets(repository: BackupTarget): Promise<BackupSet[]> {
  const { top } = repository
  const singles = (await top.stores()).map((storeId) => ({ set: storeId, shard: 0, directory: '', storeId }))
  const { members: recorded, unreadable } = await top.memberRecords()
  const hasRecords = recorded.length + unreadable.length > 0
  const members = [...singles, ...(hasRecords ? recorded : await unrecordedMembers(repository))]
  members.sort((a, b) => a.shard - b.shard)
  const setOf = ({ key }: Unreadable): string[] => /^sets\/(.+)-\d+-[0-9a-f]{32}$/.exec(key)?.slice(1) ?? []
  return Array.from(new Set([...members.map(({ set }) => set), ...unreadable.flatMap(setOf)]), (id) => ({
    id,
    members: members.filter(({ set }) => set === id),
    unreadable: unreadable.filter((record) => setOf(record).includes(id)),
  }))
}

/** Returns the backup set with the id `wanted`, or else that of the target's owner at the restore point. */
export async function pickSet(
  repository: BackupTarget,
  wanted: string | undefined,
  moment?: Moment,
): Promise<BackupSet> {
  const sets = await listSets(repository)
  const ids = sets.map(({ id }) => id)
  wanted ??= await repository.ownership.choose(ids, moment !== undefined && 'time' in moment ? moment.time : undefined)
  return sets[ids.indexOf(chooseId(ids, wanted, repository.where))]
}

/** The stores of a running shard and of all shards of keys, from one listing. Each gets the slot map of `own`. */
export async function listSetOf(top: BackupRepository, own: SetMember): Promise<BackupSet> {
  const members = (await top.listMembers(own.set))
    .filter(({ shard }) => shard === own.shard || shard < serviceShardMin)
    .map((one) => ({ ...own, ...one, directory: one.shard === own.shard ? own.directory : shardName(one.shard) }))
  return { id: own.set, members: members.sort((a, b) => a.shard - b.shard), unreadable: [] }
}

/** Infers the members of a backup made by version 0.1, which wrote one directory per shard and no member records. */
async function unrecordedMembers(repository: BackupTarget): Promise<SetMember[]> {
  const storeIds: string[] = []
  for (;;) {
    const vault = repository.at(shardName(storeIds.length))
    const stores = await vault.stores()
    // If a directory has several stores, they cannot be matched across shards and must be restored one by one.
    if (stores.length > 1) return []
    if (stores.length === 0) break
    storeIds.push(stores[0])
  }
  return storeIds.map((storeId, shard) => {
    const slots = SlotMap.even(storeIds.length).toJSON()
    return { set: unrecordedId, shard, directory: shardName(shard), storeId, slots }
  })
}

/**
 * Returns the directories that must have backups: one for each store in the set, and one for each shard in those
 * stores' slot maps.
 */
export function expectedDirectories({ members }: BackupSet): Set<string> {
  const named = members.flatMap(({ slots }) => slots?.ranges ?? []).map(({ shard }) => shardName(shard))
  return new Set([...members.map(({ directory }) => directory), ...named])
}
