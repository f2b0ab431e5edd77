/**
 * The file `committed`: marks a directory as a replica and holds a position that is both committed and durable there.
 *
 * Any lower bound is correct, so updates are not synced and a torn one reads as 0. Spec: docs/formats/replica-v1.md
 */

import { OrbitError } from '@orbitkv/base'
import { crc32c, layout, readUint64, u32, u64, writeUint64 } from '@orbitkv/bytes'
import { type Disk, type DiskFile, readOrZeros, replaceFile, unreadableBlocks } from '@orbitkv/runtime'
import { commitMarkPath } from '../layout.ts'

/** `OBc1` in file order. */
const magic = 0x3163424f
const markBytes = 16
const mark = layout('commit mark', markBytes, { magic: u32(0), checksum: u32(4), position: u64(8) })

/** Returns the recorded position, or 0 if the file is damaged. Returns undefined if the store is not a replica. */
export function readCommitMark(disk: Disk, logDirectory: string): number | undefined {
  if (!disk.exists(commitMarkPath(logDirectory))) return undefined
  const bytes = new Uint8Array(markBytes)
  const words = new Uint32Array(bytes.buffer)
  const file = disk.open(commitMarkPath(logDirectory), 'read')
  try {
    readOrZeros(file, bytes, 0, markBytes, 0)
  } finally {
    file.close()
  }
  const isValid = words[0] === magic && words[mark.checksum / 4] === crc32c(0, bytes, mark.position, markBytes)
  return isValid ? readUint64(words, mark.position / 4) : 0
}

/** Turns a directory into a replica, atomically and durably. */
export async function createCommitMark(disk: Disk, logDirectory: string, position: number): Promise<void> {
  await replaceFile(disk, commitMarkPath(logDirectory), encodeMark(position))
}

/** Creates the mark if there is none. It also replaces one that the disk cannot read, since that cannot be updated either. */
export async function ensureCommitMark(disk: Disk, logDirectory: string, position: number): Promise<void> {
  const unreadable = unreadableBlocks.count
  const isMissing = readCommitMark(disk, logDirectory) === undefined
  if (isMissing || unreadableBlocks.count > unreadable) await createCommitMark(disk, logDirectory, position)
}

export function updateCommitMark(disk: Disk, logDirectory: string, position: number): void {
  let file: DiskFile | undefined
  try {
    file = disk.open(commitMarkPath(logDirectory), 'write')
    file.write(encodeMark(position), 0, markBytes, 0)
  } catch (error) {
    // The previous mark is still a lower bound.
    if (!(error instanceof OrbitError)) throw error
  } finally {
    file?.close()
  }
}

function encodeMark(position: number): Uint8Array {
  const bytes = new Uint8Array(markBytes)
  const words = new Uint32Array(bytes.buffer)
  words[0] = magic
  writeUint64(words, mark.position / 4, position)
  words[mark.checksum / 4] = crc32c(0, bytes, mark.position, markBytes)
  return bytes
}
