/**
 * The mark in a store's directory that says how far its backups reach. It tells the store from an old copy of it even after a
 * compaction, repair or conversion has removed the log that would show that. Spec: docs/formats/backup-owner-v1.md
 *
 * Invariant: the mark is durable before a manifest with `isMarked` is written, and it never falls.
 */

import { OrbitError } from '@orbitkv/base'
import { backedUpMarkName, type FilesHold, readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import { commitFile, type Disk, stagedPathOf } from '@orbitkv/runtime'

interface Mark {
  readonly revision: number
  /** The target that got this revision. */
  readonly where?: string
}

/** Undefined if it is damaged. */
export function readMark(disk: Disk, directory: string): Mark | undefined {
  const file = `${directory}/${backedUpMarkName}`
  return disk.exists(file) ? (readCheckedJson(disk, file) as Mark | undefined) : { revision: 0 }
}

/** The highest revision that was backed up from this directory. Undefined if the mark cannot be read. */
export function backedUpTo(disk: Disk, { directory }: FilesHold): number | undefined {
  return directory === undefined ? undefined : readMark(disk, directory)?.revision
}

/** Resolves to false if the directory cannot be written, which must not stop a backup. */
export async function markBackedUp(disk: Disk, hold: FilesHold, where: string): Promise<boolean> {
  const { directory, revision } = hold
  if (directory === undefined) return false
  const file = `${directory}/${backedUpMarkName}`
  try {
    if ((backedUpTo(disk, hold) ?? -1) >= revision) return true
    await writeCheckedJson(disk, stagedPathOf(file), { revision, where })
    await commitFile(disk, file)
    return true
  } catch (error) {
    if (error instanceof OrbitError) return false
    throw error
  }
}
