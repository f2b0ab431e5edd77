/** Verifies backups: reads every object, then uses the results to plan a restore of every listed point. */

/// <reference lib="es2024.collection" />

import { forEachConcurrently, hasCode, messageOf } from '@orbitkv/base'
import type { HeldColdObject } from '@orbitkv/engine'
import { coldObjectsOf, readColdCopy } from './cold.ts'
import { backupErrors } from './errors.ts'
import { readPart } from './log-parts.ts'
import {
  coldKey,
  fileId,
  fileName,
  isComplete,
  type Manifest,
  manifestKey,
  type Piece,
  type StoreBackups,
} from './manifest.ts'
import { planRestore } from './plan.ts'
import { isKeyError, isLoss, ReadResults } from './read-results.ts'
import type { BackupRepository } from './repository.ts'

/** A problem with an object, and the store's file that the object is part of. */
export interface BackupFault {
  readonly object: string
  readonly file: string
  readonly problem: string
}

export interface BackupVerifyReport {
  readonly faults: readonly BackupFault[]
  /** The sequence numbers of backups with a point that cannot be restored. */
  readonly lost: readonly number[]
  /** The keys of the pieces that exist, but are damaged. */
  readonly damaged: readonly string[]
  /** Objects that only the store's cold tier has, which are not checked here. */
  readonly coldObjects: readonly HeldColdObject[]
  /**
   * The number of full and incremental backups that do not list their cold-tier objects. Earlier versions wrote no such
   * list, and also copied table files without verifying them.
   */
  readonly backupsUnchecked: number
  readonly backupsChecked: number
  readonly piecesChecked: number
  readonly bytesChecked: number
}

type Progress = (bytesDone: number, bytesTotal: number) => void

const concurrentReadsMax = 4

/**
 * Verifies all backups of a store, and reports any damage. Throws if the service is unreachable or the encryption key
 * is wrong.
 */
export async function verifyBackups(
  repository: BackupRepository,
  storeId: string,
  progress: Progress = () => {},
): Promise<BackupVerifyReport> {
  const piecesOf = ({ manifests }: StoreBackups): Map<string, Piece> =>
    new Map(manifests.flatMap((one) => one.pieces.map((piece) => [repository.pieceKey(storeId, piece), piece])))
  const listed = await repository.history(storeId)
  const { parts = [] } = listed
  if (isEmpty(listed) && parts.length === 0) throw backupErrors.none({ where: repository.where })
  const results = await readPieces(repository, storeId, [...piecesOf(listed).values()], progress)
  const backups = await withoutPruned(repository, storeId, listed)
  const { manifests, unreadable } = backups
  const pieces = piecesOf(backups)
  const faults = unreadable.map(({ key, error }) => ({ object: key, file: '', problem: error.message }))
  const damaged: string[] = []
  for (const [object, piece] of pieces) {
    const loss = results.lossOf(piece)
    if (loss !== undefined) faults.push({ object, file: fileName(piece), problem: loss.message })
    if (loss !== undefined && !hasCode(loss, 'objects.not_found')) damaged.push(object)
  }
  await forEachConcurrently(parts, concurrentReadsMax, async (part) => {
    try {
      await readPart(part)
    } catch (error) {
      if (!isLoss(error) && !isKeyError(error)) throw error
      const isPruned = (await repository.parts(storeId)).every(({ key }) => key !== part.key)
      if (!isPruned) faults.push({ object: part.key, file: '', problem: error.message })
    }
  })
  const lost: number[] = []
  for (const [index, manifest] of manifests.entries()) {
    const problem = whyLost(backups, manifest, manifests[index - 1], results, repository.where)
    if (problem === undefined) continue
    lost.push(manifest.sequence)
    if (faults.every((fault) => fault.problem !== problem))
      faults.push({ object: `backup ${manifest.sequence}`, file: '', problem })
  }
  const coldObjects = coldObjectsOf(manifests)
  const copies = coldObjects.filter(({ isCopied }) => isCopied)
  await forEachConcurrently(copies, concurrentReadsMax, async (copy) => {
    try {
      await readColdCopy(repository, storeId, copy)
    } catch (error) {
      if (!isLoss(error) && !isKeyError(error)) throw error
      // A server may have pruned it meanwhile.
      if (
        coldObjectsOf((await withoutPruned(repository, storeId, backups)).manifests).every(({ id }) => id !== copy.id)
      )
        return
      const object = coldKey(storeId, copy.id)
      faults.push({ object, file: '', problem: error.message })
      if (!hasCode(error, 'objects.not_found')) damaged.push(object)
    }
  })
  return {
    faults,
    lost,
    damaged,
    coldObjects: coldObjects.filter(({ isCopied }) => !isCopied),
    backupsUnchecked: manifests.filter((one) => isComplete(one) && one.coldObjects === undefined).length,
    backupsChecked: manifests.length,
    piecesChecked: pieces.size + parts.length + copies.length,
    bytesChecked: [...parts, ...copies].reduce((sum, { bytes }) => sum + bytes, bytesOf(pieces.values())),
  }
}

function isEmpty({ manifests, unreadable }: StoreBackups): boolean {
  return manifests.length + unreadable.length === 0
}

/**
 * Drops the backups that a running server has pruned since `backups` was read, whose missing objects are not damage.
 * If none is left, all are kept, so that a verification never passes without having checked a backup.
 */
async function withoutPruned(
  repository: BackupRepository,
  storeId: string,
  backups: StoreBackups,
): Promise<StoreBackups> {
  const keys = new Set(await repository.manifestKeys(storeId))
  const left = {
    manifests: backups.manifests.filter(({ sequence }) => keys.has(manifestKey(storeId, sequence))),
    unreadable: backups.unreadable.filter(({ key }) => keys.has(key)),
  }
  return isEmpty(left) ? backups : left
}

async function readPieces(
  repository: BackupRepository,
  storeId: string,
  pieces: readonly Piece[],
  progress: Progress,
): Promise<ReadResults> {
  const results = new ReadResults()
  const total = bytesOf(pieces)
  let done = 0
  // Group the pieces that one backup copied from one log segment. `ReadResults.addBytes` needs them in order.
  const runs = [
    ...Map.groupBy(pieces, (piece) => (piece.kind === 'log' ? `${piece.sequence}-${fileId(piece)}` : piece)).values(),
  ]
  await forEachConcurrently(runs.reverse(), concurrentReadsMax, async (run) => {
    for (const piece of run) {
      await repository.readPiece(storeId, piece).then(
        (bytes) => results.addBytes(piece, bytes),
        (error: unknown) => results.addLoss(piece, error),
      )
      done += piece.to - piece.from
      progress(done, total)
    }
  })
  return results
}

/**
 * Returns the reason why a backup cannot be restored, or undefined if it can. It plans a restore of the backup's newest
 * revision, and of the first revision after the preceding backup.
 */
function whyLost(
  backups: StoreBackups,
  manifest: Manifest,
  previous: Manifest | undefined,
  results: ReadResults,
  where: string,
): string | undefined {
  // An archive that was made beside an incremental backup relies on the pieces which that one has inherited.
  const next = backups.manifests.find((one) => isComplete(one) && one.sequence >= manifest.sequence)
  const last = next?.kind === 'incremental' && next.end.position < manifest.end.position ? next : manifest
  const upToIt = { ...backups, manifests: backups.manifests.filter(({ sequence }) => sequence <= last.sequence) }
  const first = manifest.follows ? (previous?.end.revision ?? Number.POSITIVE_INFINITY) + 1 : manifest.oldest.revision
  try {
    for (const revision of first < manifest.oldest.revision
      ? [manifest.end.revision, first]
      : [manifest.end.revision]) {
      planRestore(upToIt, { revision }, where, results)
    }
    return undefined
  } catch (error) {
    return messageOf(error)
  }
}

function bytesOf(pieces: Iterable<Piece>): number {
  return [...pieces].reduce((sum, { from, to }) => sum + to - from, 0)
}
