/** Prepares the sealed segments of a store that has just opened for its first reads. The newest come first, since they are read most. */

import { KiB, MiB } from '@orbitkv/base'
import type { Log } from '@orbitkv/log'
import { readOrZerosAsync } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'

const stepBytes = 1 * MiB
/** At a fault, Linux maps the cached pages of this much of the file. */
const faultAroundBytes = 64 * KiB
/** Keeps mapping shorter than opening, whose time follows the keys. A larger record costs more to read than its fault. */
const mappedBytesPerKeyMax = 2 * KiB

/**
 * Reads segments into memory (the `prefault` setting), up to `residentBytesMax`, so that first reads do not wait for the disk.
 * A bad sector is left to the read that needs it, and any other error fails the open.
 */
export async function prefaultSegments(
  log: Pick<Log, 'inOrder'>,
  { residentBytesMax }: Pick<LogConfig, 'residentBytesMax'>,
): Promise<void> {
  let left = residentBytesMax === 0 ? Number.POSITIVE_INFINITY : residentBytesMax
  const buffer = new Uint8Array(stepBytes)
  for (const { mapping, file } of [...log.inOrder()].reverse()) {
    if (mapping === undefined) continue
    const bytes = mapping.bytes.length
    if (bytes > left) return
    left -= bytes
    for (let at = 0; at < bytes; at += stepBytes)
      await readOrZerosAsync(file, buffer, 0, Math.min(stepBytes, bytes - at), at)
  }
}

/**
 * Maps the pages that are in the page cache, and allocates the bitmaps that their first reads need. Otherwise nearly every
 * early request to a large store takes page faults, at a time when its code is not compiled yet.
 */
export function mapCachedPages(log: Pick<Log, 'inOrder'>, keyCount: number): void {
  let left = keyCount * mappedBytesPerKeyMax
  for (const segment of [...log.inOrder()].reverse()) {
    const { mapping, bytes } = segment
    if (mapping?.isResident === undefined) continue
    for (let start = 0; start < bytes.length; start += stepBytes) {
      const end = Math.min(start + stepBytes, bytes.length)
      left -= end - start
      if (left < 0) return
      if (!mapping.isResident(start, end - start)) continue
      for (let at = start; at < end; at += faultAroundBytes) segment.touched = bytes[at]
      // Those windows are aligned by address, and the mapping may not be.
      segment.touched = bytes[end - 1]
      segment.prepareVerified()
    }
  }
}
