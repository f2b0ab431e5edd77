/**
 * Reads sealed segments into memory on open (the `prefault` setting), so that first reads do not wait for the disk.
 * Loads the newest first, since they are read most, up to `residentBytesMax`. The reads are asynchronous; a bad sector
 * is left to the read that needs it, and any other error fails the open.
 */

import { MiB } from '@orbitkv/base'
import type { Log } from '@orbitkv/log'
import { readOrZerosAsync } from '@orbitkv/runtime'
import type { LogConfig } from '../config.ts'

const stepBytes = 1 * MiB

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
