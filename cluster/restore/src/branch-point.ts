/** Finds the batch at which the log of a recovered shard leaves its archive. Spec: docs/formats/backup-log-v1.md */

import { readLog } from '@orbitkv/backup'
import { type CommittedBatch, type HistoryStart, retryCold } from '@orbitkv/engine'
import { decodeShipped, type LogBase } from '@orbitkv/log'
import { UpkeepJob } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import { findInheritance } from './inheritance.ts'
import type { Lineage } from './lineage.ts'
import type { PlannedStore } from './path.ts'
import { findPath, findPathBefore } from './plan.ts'

/**
 * The last batch of a shard's log to which the backups can restore it. `starts` are the histories of that log. Resolves to
 * undefined if there is none, and may throw `engine.compacted`.
 */
export async function findBranchPoint(
  lineage: Lineage,
  shard: Shard,
  starts: readonly HistoryStart[],
): Promise<LogBase | undefined> {
  const search = async (within: number, revisionMax: number): Promise<LogBase | undefined> => {
    // Once the branch is written, a restore no longer takes this shard from a backup of its child. A parent may itself
    // have been recovered from its own parent's backups.
    const options = { ignoresChildren: true, inherits: within !== shard.id }
    for (const { parent } of starts.toReversed()) {
      const path = await findPathBefore(lineage, within, Math.min(parent.revision, revisionMax) + 1, options)
      const shared = path?.plan.last.histories && (await lastShared(path, shard, starts, revisionMax))
      const origin = shared && (await findPath(lineage, within, { revision: shared.revision }, options))
      if (origin?.plan.last.histories !== undefined) return shared
    }
    return undefined
  }
  const own = await search(shard.id, Number.POSITIVE_INFINITY)
  if (own !== undefined) return own
  const inheritance = await findInheritance(lineage, shard.id)
  return inheritance && search(inheritance.shard, inheritance.revision)
}

/** Positions do not suffice, because a recovery commits batches that a later leader may have replaced in the archive. */
async function lastShared(
  { vault, plan }: PlannedStore,
  { store: { log }, clock, signal }: Shard,
  starts: readonly HistoryStart[],
  revisionMax: number,
): Promise<LogBase | undefined> {
  const { storeId, files, parts = [] } = plan
  const epochs = log.epochs()
  const isShared = ({ position, revision, epoch }: CommittedBatch): boolean =>
    revision <= revisionMax &&
    revision < starts.at(-1)!.revision &&
    epoch === (epochs.findLast(({ start }) => start <= position)?.epoch ?? 0) &&
    !starts.some((start) => start.parent.revision < revision && revision < start.revision)
  const sections = [
    ...files.map((file) => ({ storeId, files: [file] })),
    ...parts.map((part) => ({ storeId, files: [], parts: [part] })),
  ]
  const upkeep = new UpkeepJob(clock, { signal })
  for (const section of sections.toReversed()) {
    let last: LogBase | undefined
    for await (const batches of readLog(vault, section)) {
      upkeep.begin()
      for (const batch of batches) {
        if (isShared(batch)) last = { position: batch.position, revision: batch.revision, time: batch.time }
        await upkeep.rest()
        if (signal.aborted) return undefined
      }
    }
    if (last !== undefined) return last
  }
  // Of the batch before a backup's log, only the time is known.
  const { base } = plan.base.contents
  const isBase = ({ revision, time }: HistoryStart['parent']): boolean =>
    revision === base.revision && time === base.time
  if (base.position === 0 || starts.some(({ parent }) => isBase(parent))) return base
  if (base.position > log.committed) return undefined
  const [own] = decodeShipped((await retryCold(() => log.read(base.position - 1, 1)!)).bytes)
  return isBase(own) ? base : undefined
}
