/** Reads the log of a restore plan straight from the target, without a disk. It holds one segment in memory at a time. */

import type { CommittedBatch } from '@orbitkv/engine'
import { decodeSegmentBytes } from '@orbitkv/log'
import { fileName } from './manifest.ts'
import type { RestorePlan } from './plan.ts'
import type { BackupRepository } from './repository.ts'

/** Yields the batches of each log segment among the plan's files, oldest first. Throws the error of a lost piece. */
export async function* readLog(
  vault: BackupRepository,
  { storeId, files }: Pick<RestorePlan, 'storeId' | 'files'>,
): AsyncGenerator<Iterable<CommittedBatch>> {
  for (const { file, pieces } of files) {
    if (file.kind !== 'log') continue
    const bytes = new Uint8Array(file.bytes)
    for (const piece of pieces) {
      bytes.set((await vault.readPiece(storeId, piece)).subarray(0, file.bytes - piece.from), piece.from)
    }
    yield decodeSegmentBytes(fileName(file), bytes, file.bytes)
  }
}
