/**
 * What reading a store's backups has shown, as empty objects in the target. Spec: docs/formats/backup-owner-v1.md
 *
 * Invariant: pruning deletes a backup only while it keeps a later full backup that has been read back whole.
 */

import { OrbitError } from '@orbitkv/base'
import { tryDelete, tryReplace } from '@orbitkv/objects/write-once'
import { isListedWhole } from './chain.ts'
import { readColdCopy } from './cold.ts'
import {
  coldKey,
  damageMarkOf,
  type Manifest,
  manifestKey,
  readMarkKey,
  readMarkPrefix,
  sequenceOf,
} from './manifest.ts'
import { isKeyError, isLoss } from './read-results.ts'
import type { BackupRepository } from './repository.ts'

const empty = new Uint8Array(0)

/**
 * Whether a full backup from number `from` on has been read back, and has lost nothing since. If none has, it reads those among
 * `manifests`, the newest first, so that one reading lasts for a whole retention period.
 */
export async function hasSoundFull(
  vault: BackupRepository,
  manifests: readonly Manifest[],
  from: number,
  signal?: AbortSignal,
): Promise<boolean> {
  const { storeId } = manifests[0]
  for (const mark of (await vault.keys(readMarkPrefix(storeId))).sort().reverse()) {
    const key = manifestKey(storeId, sequenceOf(mark))
    const [full] = sequenceOf(mark) < from ? [] : (await vault.history(storeId, [key])).manifests
    if (full !== undefined && (await isListedWhole(vault, full))) return true
    await tryDelete(vault.objects, mark)
  }
  for (const full of manifests.filter(({ kind, sequence }) => kind === 'full' && sequence >= from).reverse())
    if (await readBack(vault, full, signal)) return true
  return false
}

async function readBack(vault: BackupRepository, full: Manifest, signal?: AbortSignal): Promise<boolean> {
  const { storeId, pieces, coldObjects = [], sequence } = full
  if (!(await isListedWhole(vault, full))) return false
  const reads = [
    ...pieces.map((piece) => ({
      key: vault.pieceKey(storeId, piece),
      read: () => vault.readPiece(storeId, piece, signal),
    })),
    ...coldObjects
      .filter(({ isCopied }) => isCopied)
      .map((one) => ({ key: coldKey(storeId, one.id), read: () => readColdCopy(vault, storeId, one) })),
  ]
  for (const { key, read } of reads) {
    if (signal?.aborted) return false
    try {
      await read()
    } catch (error) {
      if (!isLoss(error) && !isKeyError(error)) throw error
      await markDamaged(vault, [key])
      return false
    }
  }
  // Without the mark, the next pruning only reads the backup again.
  await tryMark(vault, [readMarkKey(storeId, sequence)])
  return true
}

/** A marked piece counts as lost, so the next backup of its chain is a full one. */
export function markDamaged(vault: BackupRepository, pieceKeys: readonly string[]): Promise<void> {
  return tryMark(vault, pieceKeys.map(damageMarkOf))
}

/** The target may be full, or the credentials may allow no uploads. */
async function tryMark(vault: BackupRepository, marks: readonly string[]): Promise<void> {
  try {
    for (const mark of marks) await tryReplace(vault.objects, mark, empty)
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
  }
}
