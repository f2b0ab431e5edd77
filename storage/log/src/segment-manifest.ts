/**
 * The segment manifest of a shard, stored in the file `contents`: the live sorted segments and the first live log segment.
 * Spec: docs/formats/sorted-v1.md
 *
 * Each compaction replaces the file by renaming, so a crash leaves either the old list or the new one. Sorted segments that
 * it does not list, and log segments before `logStart`, are leftovers from a crash. A store that was never compacted has no
 * such file.
 */

import { crc32c, decodeText, encodeText } from '@orbitkv/bytes'
import { engineErrors } from '@orbitkv/engine'
import { commitFile, type Disk, stagedPathOf, writeFileSynced } from '@orbitkv/runtime'
import { segmentManifestPath } from './layout.ts'
import { formatVersion } from './segments/format.ts'

export interface SortedEntry {
  readonly number: number
  /** File size. */
  readonly bytes: number
  readonly records: number
  readonly minRevision: number
  readonly maxRevision: number
  /**
   * The oldest retained revision when the segment was written. The segment holds no record that was deleted before that
   * revision. Absent if unknown.
   */
  readonly madeRevision?: number
  /** Total size of the segment's delete records. Absent if unknown. */
  readonly deletesBytes?: number
}

/** The last batch removed from the log by compaction; all zeros if the log is complete. */
export interface LogBase {
  readonly position: number
  readonly revision: number
  readonly time: number
}

export interface SegmentManifest {
  /** Incremented on every change. */
  readonly generation: number
  /** Revisions below this one are no longer readable. */
  readonly oldestRevision: number
  /** Number of the first live log segment. */
  readonly logStart: number
  readonly base: LogBase
  readonly sorted: readonly SortedEntry[]
}

export const emptySegmentManifest: SegmentManifest = {
  generation: 0,
  oldestRevision: 0,
  logStart: 1,
  base: { position: 0, revision: 0, time: 0 },
  sorted: [],
}

const manifestBytesMax = 64 * 1024 * 1024

/** Writes the next manifest to a temporary file. It takes effect only with `commitSegmentManifest`. */
export async function stageSegmentManifest(
  disk: Disk,
  directory: string,
  storeId: string,
  contents: SegmentManifest,
): Promise<void> {
  const text = encodeText(`${JSON.stringify({ format: formatVersion, storeId, ...contents })}\n`)
  const bytes = new Uint8Array(checkBytes + text.length)
  bytes.set(encodeText(checkLine(text)))
  bytes.set(text, checkBytes)
  await writeFileSynced(disk, stagedPathOf(segmentManifestPath(directory)), bytes)
}

/** Replaces the manifest with the staged one. After a failure, either version may be on disk. */
export async function commitSegmentManifest(disk: Disk, directory: string): Promise<void> {
  await commitFile(disk, segmentManifestPath(directory))
}

/** Reads the manifest, or returns that of a never-compacted store if there is none. Throws `engine.corrupt` if it is damaged. */
export function readSegmentManifest(disk: Disk, directory: string, storeId: string): SegmentManifest {
  const path = segmentManifestPath(directory)
  if (!disk.exists(path)) return emptySegmentManifest
  const file = disk.open(path, 'read')
  let bytes: Uint8Array
  try {
    bytes = new Uint8Array(Math.min(file.size(), manifestBytesMax))
    file.read(bytes, 0, bytes.length, 0)
  } finally {
    file.close()
  }
  const text = bytes.subarray(checkBytes)
  if (decodeText(bytes.subarray(0, checkBytes)) !== checkLine(text)) {
    throw engineErrors.corrupt({ file: path, offset: 0, problem: 'its checksum does not match' })
  }
  const {
    format,
    storeId: owner,
    ...contents
  } = JSON.parse(decodeText(text)) as SegmentManifest & {
    format: number
    storeId: string
  }
  if (format > formatVersion) throw engineErrors.newer_format({ path, found: format, known: formatVersion })
  if (owner !== storeId) {
    throw engineErrors.corrupt({ file: path, offset: 0, problem: `it belongs to another store, ${owner}` })
  }
  return contents
}

/** The first line of the file: the CRC-32C of the rest, in eight hexadecimal digits. */
function checkLine(text: Uint8Array): string {
  return `crc32c ${crc32c(0, text, 0, text.length).toString(16).padStart(8, '0')}\n`
}

const checkBytes = 'crc32c 01234567\n'.length
