/** The trials behind "restorable up to" that look beyond a store's own chain. Each resolves to a problem, if it finds one. */

import { endOf, findLostPiece, isKeyError, retryMisses, type SetMember } from '@orbitkv/backup'
import { OrbitError } from '@orbitkv/base'
import { listSetOf } from './catalog.ts'
import { Lineage } from './lineage.ts'
import { findPath } from './plan.ts'
import type { BackupTarget } from './target.ts'

/** What a leader has last written to its target: the manifest `sequence`, or only its member record if that is 0. */
export interface Written extends Omit<SetMember, 'slots'> {
  readonly sequence: number
}

/** Looks in this node's target for what another replica has written. */
export async function findUnshared(target: BackupTarget, written: Written): Promise<string | undefined> {
  const { shard, directory, storeId, sequence } = written
  const remedy = 'give every node the same backup.target, on shared storage, and the same key'
  try {
    const isSeen =
      sequence > 0 ? await target.at(directory).hasReached(storeId, sequence) : await target.top.hasMember(written)
    return isSeen ? undefined : `${target.where} lacks what the leader of shard ${shard} has backed up; ${remedy}`
  } catch (error) {
    if (!isKeyError(error)) throw error
    return `the leader of shard ${shard} uses another backup key; ${remedy}`
  }
}

/** Checks that a path leads to an archived revision, for a leader that relies on the backups of others. */
export async function findBrokenPath(
  target: BackupTarget,
  member: SetMember,
  revision: number,
): Promise<string | undefined> {
  const lineage = new Lineage(target, await listSetOf(target.top, member))
  const log = `the log up to revision ${revision}`
  try {
    const path = await findPath(lineage, member.shard, undefined)
    // The parent of a new shard may not have archived the split yet, and answers for its own backups.
    if (path === undefined) return (await retryMisses(() => lineage.forkOf(member.shard))) ? undefined : log
    if (endOf(path.plan).revision < revision) return log
    return await findLostPiece(
      path.vault,
      path.plan.storeId,
      path.plan.files.flatMap(({ pieces }) => pieces),
    )
  } catch (error) {
    if (!(error instanceof OrbitError) || !error.code.startsWith('backup.')) throw error
    return log
  }
}
