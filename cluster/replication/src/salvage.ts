/** A node's part in a forced recovery: finds the best of its copies of a shard, and starts again from it (rule 10). */

import { formatBytes, messageOf } from '@orbitkv/base'
import { retryCold } from '@orbitkv/engine'
import { createCommitMark, decodeShipped, logDirectoryOf } from '@orbitkv/log'
import type { Store } from '@orbitkv/store'
import { compareEntries, type Entry } from './core/epochs.ts'
import { survey } from './damaged-store.ts'
import type { ReplicaDirectory } from './directory.ts'
import type { ReplicaContext, SalvageReport } from './protocol.ts'

const listedLossesMax = 20

export interface Copy {
  /** Undefined for the open store. */
  readonly path: string | undefined
  readonly head: Entry
  readonly revision: number
}

interface Usable {
  readonly copy: Copy | undefined
  readonly losses: readonly string[]
  /** Why a more advanced copy could not be used. */
  readonly problem: string | undefined
}

interface Salvageable {
  readonly copy: Copy
  readonly losses: readonly string[]
}

/** Finds the most advanced salvageable copy among the current and former stores, without changing any. */
export async function bestCopy(context: ReplicaContext, directory: ReplicaDirectory, current: Copy): Promise<Usable> {
  const copies = [current]
  for (const path of directory.setAside) {
    const { epoch = directory.fence.epoch, position, revision } = (await survey(context, path, 'all')).last
    if (position > 0) copies.push({ path, head: { epoch, position }, revision })
  }
  let best: Salvageable | undefined
  let problem: string | undefined
  for (const copy of copies.sort((a, b) => compareEntries(b.head, a.head))) {
    // A salvage may shorten a copy, and a later one may then reach further.
    if (best !== undefined && compareEntries(copy.head, best.copy.head) <= 0) break
    try {
      const left = await salvageable(context, copy)
      if (best === undefined || compareEntries(left.copy.head, best.copy.head) > 0) best = left
    } catch (error) {
      problem ??= `${copy.path} reaches revision ${copy.revision}, but cannot be salvaged: ${messageOf(error)}`
    }
  }
  return { copy: undefined, losses: [], ...best, problem }
}

/** The revision of the last batch in an open store's log, whether or not it is known to be committed. */
export async function lastLoggedRevision({ log, publishedRevision }: Store): Promise<number> {
  if (log.head <= log.committed) return publishedRevision
  const [last] = decodeShipped((await retryCold(() => log.read(log.head - 1, 1)!)).bytes)
  return last.revision
}

/** Makes what is intact of a closed copy the replica's store. Opening it must be allowed to cut a torn tail. */
export function restartFrom(context: ReplicaContext, directory: ReplicaDirectory, path: string): Promise<void> {
  const { storage } = context
  return directory.restartFrom(async (target) => {
    const report = await storage.salvage?.(path, { target, dryRun: false })
    if (report?.isWritten) return
    await storage.disk.replace(path, target)
    const { holes, committed } = await survey(context, target, 'tail')
    // A log that ends before its commit mark would count as damaged.
    const end = holes.find(({ after, next }) => next?.position !== after + 1)?.after
    if (end !== undefined && end < committed) await createCommitMark(storage.disk, logDirectoryOf(target), end)
  })
}

/** What is left of a copy after a salvage. A hole that the salvage does not count as damage is a torn tail, and is cut. */
async function salvageable(context: ReplicaContext, copy: Copy): Promise<Salvageable> {
  const { storage, path: replica, newId } = context
  const { path } = copy
  if (path === undefined || storage.salvage === undefined) return { copy, losses: [] }
  const { lost, faults } = await storage.salvage(path, { target: `${replica}/store-${newId()}`, dryRun: true })
  const holes = faults?.length === 0 ? (await survey(context, path, 'tail')).holes : []
  const torn = holes.find(({ after, next }) => next !== undefined && next.position > after + 1)
  if (torn === undefined) return { copy, losses: lossesOf(lost) }
  const head = { epoch: torn.epoch ?? copy.head.epoch, position: torn.after }
  const cut = `the writes up to revision ${copy.revision}, which follow a hole at the end of its log`
  return { copy: { path, head, revision: torn.revision }, losses: [cut] }
}

function lossesOf(lost: SalvageReport['lost']): string[] {
  const losses = lost.map(
    ({ file, offset, bytes }) => `damaged records in ${formatBytes(bytes)} at byte ${offset} of ${file}`,
  )
  if (losses.length <= listedLossesMax) return losses
  return [...losses.slice(0, listedLossesMax), `damaged records in ${losses.length - listedLossesMax} more places`]
}
