/**
 * The file `root`: two checksummed copies of LMDB's meta pages as of the last flush. Spec: docs/formats/table-v1.md
 *
 * LMDB runs without syncs, so after a crash its own meta pages may name pages that never reached the disk. The pages
 * of the flushed tree are intact, because a read transaction kept them from being reused.
 */

import { crc32c } from '@orbitkv/bytes'
import { engineErrors } from '@orbitkv/engine'
import type { DiskFile } from '@orbitkv/runtime'

export const pageBytes = 4096
const metaBytes = 2 * pageBytes
/** After the meta pages and the size of the data file. */
const checksumOffset = metaBytes + 8
/** Whole pages, so that a torn write of one copy spares the other. */
export const rootBytes: number = metaBytes + pageBytes

/** One copy, made of the data file's present meta pages. */
export function captureRoot(data: DiskFile): Uint8Array {
  const copy = new Uint8Array(rootBytes)
  data.read(copy, 0, metaBytes, 0)
  const view = new DataView(copy.buffer)
  view.setFloat64(metaBytes, data.size(), true)
  view.setUint32(checksumOffset, crc32c(1, copy, 0, checksumOffset), true)
  return copy
}

/** Rolls the data file back to the first intact copy. */
export function restoreRoot(root: DiskFile, data: DiskFile): void {
  for (const offset of [0, rootBytes]) {
    const copy = new Uint8Array(rootBytes)
    root.read(copy, 0, rootBytes, offset)
    const view = new DataView(copy.buffer)
    if (view.getUint32(checksumOffset, true) !== crc32c(1, copy, 0, checksumOffset)) continue
    // Reading a mapping past the end of its file would kill the process.
    if (data.size() < view.getFloat64(metaBytes, true)) {
      throw engineErrors.corrupt({ file: data.path, offset: data.size(), problem: 'the file is truncated' })
    }
    data.write(copy, 0, metaBytes, 0)
    return
  }
  throw engineErrors.corrupt({ file: root.path, offset: 0, problem: 'neither copy matches its checksum' })
}
