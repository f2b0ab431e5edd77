/** A node's part in a forced recovery: finds the best of its copies of a shard, and starts again from it (rule 10). */

import { formatBytes, messageOf } from '@orbitkv/base'
import { renameOffLoop } from '@orbitkv/runtime'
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

/** Finds the most advanced salvageable copy among the current and former stores, without changing any. */
export async function bestCopy(context: ReplicaContext, directory: ReplicaDirectory, current: Copy): Promise<Usable> {
  const copies = [current]
  for (const path of directory.setAside) {
    const { epoch = directory.fence.epoch, position, revision } = (await survey(context, path, 'all')).last
    if (position > 0) copies.push({ path, head: { epoch, position }, revision })
  }
  let problem: string | undefined
  for (const copy of copies.sort((a, b) => compareEntries(b.head, a.head))) {
    try {
      return { ...(await salvageable(context, copy)), problem }
    } catch (error) {
      problem ??= `${copy.path} reaches revision ${copy.revision}, but cannot be salvaged: ${messageOf(error)}`
    }
  }
  return { copy: undefined, losses: [], problem }
}

/** Makes what is intact of a closed copy the replica's store. */
export function restartFrom({ storage }: ReplicaContext, directory: ReplicaDirectory, path: string): Promise<void> {
  return directory.restartFrom(async (target) => {
    const report = await storage.salvage?.(path, { target, dryRun: false })
    if (!report?.isWritten) await renameOffLoop(storage.disk, path, target)
  })
}

/** What is left of a copy after a salvage, which fills the holes of damage but cuts the log at a hole of a torn write. */
async function salvageable(context: ReplicaContext, copy: Copy): Promise<Pick<Usable, 'copy' | 'losses'>> {
  const { storage, path: replica, newId } = context
  const { path } = copy
  if (path === undefined || storage.salvage === undefined) return { copy, losses: [] }
  const { lost } = await storage.salvage(path, { target: `${replica}/store-${newId()}`, dryRun: true })
  const { holes } = await survey(context, path, 'tail')
  const isFilled = (position: number): boolean =>
    lost.some(({ positions }) => positions !== undefined && positions.first <= position && position <= positions.last)
  const torn = holes.find(({ after, next }) => next !== undefined && next.position > after + 1 && !isFilled(after + 1))
  if (torn === undefined) return { copy, losses: lossesOf(lost) }
  const head = { epoch: torn.epoch ?? copy.head.epoch, position: torn.after }
  const cut = `the writes up to revision ${copy.revision}, which follow a hole at the end of its log`
  return { copy: { path, head, revision: torn.revision }, losses: [cut, ...lossesOf(lost)] }
}

function lossesOf(lost: SalvageReport['lost']): string[] {
  const losses = lost.map(
    ({ file, offset, bytes }) => `damaged records in ${formatBytes(bytes)} at byte ${offset} of ${file}`,
  )
  if (losses.length <= listedLossesMax) return losses
  return [...losses.slice(0, listedLossesMax), `damaged records in ${losses.length - listedLossesMax} more places`]
}
