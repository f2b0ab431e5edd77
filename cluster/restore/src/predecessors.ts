/** Removes the backups of a target's former owners as they expire. */

import { anchorsOf, hasSoundFull, type OwnerRecord, type PruneReport, readEnds, removeMember } from '@orbitkv/backup'
import { type BackupSet, expectedDirectories, listSets } from './catalog.ts'
import { keepFromIn, newestTimeIn, pruneSet, type SetPruneOptions } from './prune.ts'
import type { BackupTarget } from './target.ts'

/** How many chains the recorded policy makes in a retention period. That many stay, whatever a clock says. */
export function chainsMinOf(record: OwnerRecord | undefined, keepMs: number): number {
  return record?.fullEvery === undefined ? 0 : Math.floor(keepMs / record.fullEvery)
}

/** A predecessor keeps its last chain until the owner's own backups cover the whole retention period. */
export async function prunePredecessors(
  target: BackupTarget,
  record: OwnerRecord,
  options: SetPruneOptions,
): Promise<Required<PruneReport>[]> {
  const sets = record.predecessors.length === 0 ? [] : await listSets(target)
  const owner = sets.find(({ id }) => id === record.owner)
  const predecessors = sets.filter(({ id }) => record.predecessors.includes(id))
  if (owner === undefined || predecessors.length === 0) return []
  const keepFrom = await keepFromIn(target, owner, options)
  const chainsMin = chainsMinOf(record, options.keepMs) - (await chainCountOf(target, owner))
  const isCovered = chainsMin <= 0 && (await covers(target, owner, keepFrom, options.signal))
  const reports: Required<PruneReport>[] = []
  for (const set of predecessors) {
    if (isCovered && (await newestTimeIn(target, set)) <= keepFrom) reports.push(...(await remove(target, set)))
    else reports.push(...(await pruneSet(target, set, { ...options, keepFrom, chainsMin })))
  }
  return reports
}

async function chainCountOf(target: BackupTarget, { members }: BackupSet): Promise<number> {
  let count = 0
  for (const { directory, storeId } of members.filter(({ shard }) => shard === 0))
    count += (await readEnds(target.at(directory), storeId, 0, 0)).manifests.at(-1)?.chainNumber ?? 0
  return count
}

/** Whether each shard has a full backup from before `keepFrom`, and one that has been read back. */
async function covers(target: BackupTarget, set: BackupSet, keepFrom: number, signal?: AbortSignal): Promise<boolean> {
  const uncovered = expectedDirectories(set)
  for (const { directory, storeId } of set.members) {
    if (!uncovered.has(directory)) continue
    const vault = target.at(directory)
    const { manifests } = await readEnds(vault, storeId, keepFrom, 1)
    const [anchor] = await anchorsOf(vault, manifests, keepFrom)
    if (anchor !== undefined && (await hasSoundFull(vault, manifests, anchor.sequence, signal)))
      uncovered.delete(directory)
  }
  return uncovered.size === 0
}

async function remove(target: BackupTarget, { members }: BackupSet): Promise<Required<PruneReport>[]> {
  const reports: Required<PruneReport>[] = []
  for (const member of members) {
    const vault = target.at(member.directory)
    const count = async (): Promise<{ backups: number; pieces: number }> => ({
      backups: (await vault.manifestKeys(member.storeId)).length,
      pieces: (await vault.keys(`${member.storeId}/data/`)).length,
    })
    const before = await count()
    await removeMember({ top: target.top, vault }, member)
    const { backups, pieces } = await count()
    const removed = { backupsRemoved: before.backups - backups, piecesRemoved: before.pieces - pieces }
    reports.push({ ...removed, backupsKept: backups, backupsRetained: backups, piecesRetained: pieces })
  }
  return reports
}
