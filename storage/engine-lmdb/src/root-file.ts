/**
 * LMDB's meta pages, and the file `root`: two checksummed copies of them as of the last flush. Spec: docs/formats/table-v1.md
 *
 * LMDB runs without syncs, so after a crash its own meta pages may name pages that never reached the disk. The pages
 * of the flushed tree are intact, because a read transaction kept them from being reused.
 */

import { crc32c, equalBytes } from '@orbitkv/bytes'
import { engineErrors } from '@orbitkv/engine'
import { type Disk, type DiskFile, readOrZeros } from '@orbitkv/runtime'
import { defaultLayout, type Layout, legacyLayout, pageBytes, u16, u32, u64 } from './pages.ts'

const metaBytes = 2 * pageBytes
/** Offsets from the end of the page's header. */
const metaField = { magic: 0, freeTree: 24, tree: 72, lastPage: 120, transaction: 128, end: 136 } as const
const treeField = { depth: 6, pageCounts: [8, 16, 24], root: 40 } as const
const metaMagic = 0xbeefc0de
/** The offset of the checksum, which follows the meta pages and the size of the data file. */
const checksumOffset = metaBytes + 8
/** A copy fills whole pages, so that a torn write of one cannot damage the other. */
export const rootBytes: number = metaBytes + pageBytes

export const rootName = 'root'
export const stagedRootName = 'root.new'
export const dataName = 'data.mdb'

/** An empty tree has depth 0 and no root. */
export interface Tree {
  readonly root: number
  readonly depth: number
  /** Its branch, leaf and overflow pages. */
  readonly pages: number
}

/** One committed state of the file. */
export interface Meta {
  readonly layout: Layout
  readonly transaction: number
  readonly lastPage: number
  readonly tree: Tree
  /** The free list, a tree whose values are lists of free pages. */
  readonly freeTree: Tree
}

const scratch = new Uint8Array(pageBytes + defaultLayout.headerBytes + metaField.end)

/** The newer of the two meta pages at the start of a data file or root. Undefined if neither is valid. */
export function metaOf(bytes: Uint8Array): Meta | undefined {
  return metaIn(defaultLayout, bytes) ?? metaIn(legacyLayout, bytes)
}

function metaIn(layout: Layout, bytes: Uint8Array): Meta | undefined {
  const treeAt = (at: number): Tree => ({
    root: u64(bytes, at + treeField.root),
    depth: u16(bytes, at + treeField.depth),
    pages: treeField.pageCounts.reduce((sum, field) => sum + u64(bytes, at + field), 0),
  })
  const [start] = [layout.headerBytes, pageBytes + layout.headerBytes]
    .filter((at) => u32(bytes, at + metaField.magic) === metaMagic)
    .sort((a, b) => u64(bytes, b + metaField.transaction) - u64(bytes, a + metaField.transaction))
  if (start === undefined) return undefined
  return {
    layout,
    transaction: u64(bytes, start + metaField.transaction),
    lastPage: u64(bytes, start + metaField.lastPage),
    tree: treeAt(start + metaField.tree),
    freeTree: treeAt(start + metaField.freeTree),
  }
}

/** The last commit according to the data file's own meta pages. */
export function readMeta(data: DiskFile): Meta | undefined {
  return metaOf(scratch.fill(0, readOrZeros(data, scratch, 0, scratch.length, 0)))
}

/** Encodes one copy of the root from the data file's current meta pages. */
export function captureRoot(data: DiskFile): Uint8Array {
  const copy = new Uint8Array(rootBytes)
  data.read(copy, 0, metaBytes, 0)
  const view = new DataView(copy.buffer)
  view.setFloat64(metaBytes, data.size(), true)
  view.setUint32(checksumOffset, crc32c(1, copy, 0, checksumOffset), true)
  return copy
}

/** The first intact copy in a table's directory. Throws `engine.corrupt`. */
export function readRoot(disk: Disk, directory: string): Uint8Array {
  const file = openExisting(disk, `${directory}/${rootName}`, 'read')
  try {
    for (const offset of [0, rootBytes]) {
      const copy = new Uint8Array(rootBytes)
      readOrZeros(file, copy, 0, rootBytes, offset)
      if (u32(copy, checksumOffset) === crc32c(1, copy, 0, checksumOffset)) return copy
    }
  } finally {
    file.close()
  }
  throw engineErrors.corrupt({ file: file.path, offset: 0, problem: 'neither copy matches its checksum' })
}

/** Throws `engine.corrupt` unless the data file has reached the state of a root, which is saved only after it. */
export function assertHolds(data: DiskFile, root: Uint8Array): void {
  if (data.size() < new DataView(root.buffer).getFloat64(metaBytes, true)) {
    throw engineErrors.corrupt({ file: data.path, offset: data.size(), problem: 'the file is truncated' })
  }
  if ((readMeta(data)?.transaction ?? Number.POSITIVE_INFINITY) < (metaOf(root)?.transaction ?? 0)) {
    throw engineErrors.corrupt({ file: data.path, offset: 0, problem: `it is older than the file ${rootName}` })
  }
}

/** Rolls the data file back to a root. A file already in that state is not written, because backups identify it by its mtime. */
export function restoreRoot(root: Uint8Array, data: DiskFile): void {
  if (!equalBytes(captureRoot(data).subarray(0, metaBytes), root.subarray(0, metaBytes))) {
    data.write(root, 0, metaBytes, 0)
  }
}

/** A new table's root has a temporary name until the table is complete. */
export function isCreated(disk: Disk, directory: string): boolean {
  const has = (name: string): boolean => disk.exists(`${directory}/${name}`)
  return has(rootName) || (has(dataName) && !has(stagedRootName))
}

export function openExisting(disk: Disk, file: string, mode: 'read' | 'write'): DiskFile {
  if (!disk.exists(file)) throw engineErrors.corrupt({ file, offset: 0, problem: 'the file is missing' })
  return disk.open(file, mode)
}
