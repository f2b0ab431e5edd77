/** Reads the log of a restore plan straight from the target, without a disk. It holds one segment in memory at a time. */

import type { CommittedBatch } from '@orbitkv/engine'
import { decodeSegmentBytes, segmentHeaderBytes } from '@orbitkv/log'
import { seek, segmentsOf } from './log-parts.ts'
import { fileName } from './manifest.ts'
import type { RestorePlan } from './plan.ts'
import type { BackupRepository } from './repository.ts'

/** Yields the batches of each log segment of the plan, oldest first. Throws the error of a lost piece. */
export async function* readLog(
  vault: BackupRepository,
  { storeId, files, parts = [] }: Pick<RestorePlan, 'storeId' | 'files' | 'parts'>,
): AsyncGenerator<Iterable<CommittedBatch>> {
  for (const { file, pieces } of files) {
    if (file.kind !== 'log') continue
    const bytes = new Uint8Array(file.bytes)
    for (const piece of pieces) {
      bytes.set((await vault.readPiece(storeId, piece)).subarray(0, file.bytes - piece.from), piece.from)
    }
    const size = parts.length === 0 ? file.bytes : seek(bytes, file.seed, segmentHeaderBytes, parts[0].after).offset
    yield decodeSegmentBytes(fileName(file), bytes, size)
  }
  for await (const bytes of segmentsOf(parts, storeId, 1)) yield decodeSegmentBytes('a log part', bytes, bytes.length)
}
