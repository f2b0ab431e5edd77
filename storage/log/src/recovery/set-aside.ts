/**
 * Keeps the files that opening would remove as the leftovers of a crash, but that may hold newer data. A store has such
 * files if an old copy was copied over it, or if it has lost its segment manifest. Manual: docs/operating/damage.md
 *
 * Each opening fills at most one of three directories. The first two stay, and the third holds the latest files.
 */

import { basename, dirname } from 'node:path'
import { warnOnce } from '@orbitkv/base'
import { type Disk, makeDurableDirectory, readOrZeros, withFile } from '@orbitkv/runtime'
import { readDurableWatermark } from '../durable-watermark.ts'
import { entriesOf, segmentFileName, segmentNumberOf } from '../layout.ts'
import { batchHeader, batchHeaderBytes, batchMagic, segmentHeaderBytes, sortedFooterBytes } from '../segments/format.ts'
import { decodeHeader } from '../segments/segment.ts'
import { readFooter } from '../segments/sorted-segment.ts'

const slots = [1, 2, 3]

/** Moves files of the store at `path` into `set-aside/N`, and warns. Resolves to a function that adds further files. */
export async function setAside(
  disk: Disk,
  path: string,
  files: readonly string[],
): Promise<(more: readonly string[]) => Promise<void>> {
  const directories = slots.map((slot) => `${path}/set-aside/${slot}`)
  const directory = directories.find((one) => entriesOf(disk, one).length === 0) ?? directories.at(-1)!
  await makeDurableDirectory(disk, directory)
  for (const name of entriesOf(disk, directory)) await disk.discard(`${directory}/${name}`)
  const move = async (some: readonly string[]): Promise<void> => {
    for (const file of some) await disk.replace(file, `${directory}/${basename(file)}`)
    for (const changed of new Set([directory, ...some.map(dirname)])) await disk.syncDirectory(changed)
  }
  await move(files)
  warnOnce(
    'ORBIT_FILES_SET_ASIDE',
    `${path} had files that may be newer than the store, as when an old copy is copied over it; they are now in ${directory}; if data is missing, restore a backup, and otherwise delete them`,
  )
  return move
}

/** Whether a file is a complete sorted segment with a record after `revision`. Compaction only copies older ones. */
export function isNewerSorted(disk: Disk, path: string, revision: number): boolean {
  if (segmentNumberOf(basename(path), 'sorted') === undefined) return false
  return withFile(disk, path, (file) => {
    const start = new Uint8Array(segmentHeaderBytes)
    const header = decodeHeader(path, start, readOrZeros(file, start, 0, start.length, 0))
    const from = file.size() - sortedFooterBytes
    if ('problem' in header || from < segmentHeaderBytes) return false
    const end = new Uint8Array(sortedFooterBytes)
    readOrZeros(file, end, 0, end.length, from)
    const footer = readFooter(end, new Uint32Array(end.buffer), header.seed, file.size(), from)
    return !('problem' in footer) && footer.maxRevision > revision
  })
}

/** Whether the log ends where it was last closed, at `position`, and yet has a later segment that does not continue it. */
export function hasStraySegment(disk: Disk, logDirectory: string, position: number): boolean {
  const { segment, bytes } = readDurableWatermark(disk, logDirectory)
  const numbers = entriesOf(disk, logDirectory).flatMap((name) => segmentNumberOf(name) ?? [])
  const next = numbers.find((number) => number > segment)
  if (next === undefined || !numbers.includes(segment)) return false
  const at = (number: number, offset: number): number | undefined =>
    positionAt(disk, `${logDirectory}/${segmentFileName(number)}`, offset)
  return at(segment, bytes) === undefined && (at(next, segmentHeaderBytes) ?? Infinity) > position + 1
}

/** The position of the batch that begins at an offset of a log segment, if one does. */
export function positionAt(disk: Disk, path: string, offset: number): number | undefined {
  const header = Buffer.alloc(batchHeaderBytes)
  withFile(disk, path, (file) => readOrZeros(file, header, 0, header.length, offset))
  const isBatch = header.readUInt32LE(batchHeader.magic) === batchMagic
  return isBatch ? Number(header.readBigUInt64LE(batchHeader.position)) : undefined
}
