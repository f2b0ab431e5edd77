/**
 * The segment manifest of a shard, stored in the file `contents`: the live sorted segments and the first live log segment.
 * Spec: docs/formats/sorted-v1.md
 *
 * Each compaction replaces the file by renaming, so a crash leaves either the old list or the new one. Sorted segments that
 * it does not list, and log segments before `logStart`, are leftovers from a crash. A store that was never compacted has no
 * such file.
 */

import { engineErrors, readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import { commitFile, type Disk, stagedPathOf } from '@orbitkv/runtime'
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

type StoredManifest = SegmentManifest & { readonly format: number; readonly storeId: string }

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
  await writeCheckedJson(disk, stagedPathOf(segmentManifestPath(directory)), {
    format: formatVersion,
    storeId,
    ...contents,
  })
}

/** Replaces the manifest with the staged one. After a failure, either version may be on disk. */
export async function commitSegmentManifest(disk: Disk, directory: string): Promise<void> {
  await commitFile(disk, segmentManifestPath(directory))
}

/** Reads the manifest, or returns that of a never-compacted store if there is none. Throws `engine.corrupt` if it is damaged. */
export function readSegmentManifest(disk: Disk, directory: string, storeId: string): SegmentManifest {
  const path = segmentManifestPath(directory)
  if (!disk.exists(path)) return emptySegmentManifest
  const stored = readCheckedJson(disk, path, manifestBytesMax) as StoredManifest | undefined
  if (stored === undefined)
    throw engineErrors.corrupt({ file: path, offset: 0, problem: 'its checksum does not match' })
  const { format, storeId: owner, ...contents } = stored
  if (format > formatVersion) throw engineErrors.newer_format({ path, found: format, known: formatVersion })
  if (owner !== storeId) {
    throw engineErrors.corrupt({ file: path, offset: 0, problem: `it belongs to another store, ${owner}` })
  }
  return contents
}
