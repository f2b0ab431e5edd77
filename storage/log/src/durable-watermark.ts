/**
 * The durable watermark, stored in the file `durable`: how far the log was durable when it was last closed.
 *
 * A stale value is harmless, because it remains a valid lower bound until the log is truncated. It tells recovery that
 * anything missing below it is corruption rather than a torn write. The file is 16 bytes: magic u32, segment u32, bytes
 * u32, and the CRC-32C of the first twelve. Spec: docs/formats/log-v1.md
 */

import { hasCode } from '@orbitkv/base'
import { crc32c, layout, u32 } from '@orbitkv/bytes'
import { commitFile, type Disk, readOrZeros, stagedPathOf, writeFileSynced } from '@orbitkv/runtime'
import { durableWatermarkPath } from './layout.ts'
import type { LogAddress } from './log.ts'

/** `OBd1` in file order. */
const magic = 0x3164424f
const fileBytes = 16
const fields = layout('durable watermark', fileBytes, {
  magic: u32(0),
  segment: u32(4),
  bytes: u32(8),
  checksum: u32(12),
})

/** Durably replaces the watermark. If the disk is full, the old watermark stays and is still a valid lower bound. */
export async function writeDurableWatermark(disk: Disk, directory: string, address: LogAddress): Promise<void> {
  const bytes = new Uint8Array(fileBytes)
  const words = new Uint32Array(bytes.buffer)
  words[fields.magic / 4] = magic
  words[fields.segment / 4] = address.segment
  words[fields.bytes / 4] = address.bytes
  words[fields.checksum / 4] = crc32c(0, bytes, 0, fields.checksum)
  const path = durableWatermarkPath(directory)
  const staged = stagedPathOf(path)
  try {
    await writeFileSynced(disk, staged, bytes)
  } catch (error) {
    if (!hasCode(error, 'disk.full')) throw error
    if (disk.exists(staged)) await disk.discard(staged)
    return
  }
  await commitFile(disk, path)
}

/**
 * Removes the watermark if it is past an imminent truncation point. Recovery would otherwise report the truncation as
 * corruption.
 */
export async function retractDurableWatermark(disk: Disk, directory: string, cut: LogAddress): Promise<void> {
  const { segment, bytes } = readDurableWatermark(disk, directory)
  if (segment < cut.segment || (segment === cut.segment && bytes <= cut.bytes)) return
  await disk.discard(durableWatermarkPath(directory))
  await disk.syncDirectory(directory)
}

/** Reads the watermark. Returns the start of the log if the file is missing or invalid. */
export function readDurableWatermark(disk: Disk, directory: string): LogAddress {
  const logStart: LogAddress = { segment: 0, bytes: 0 }
  const path = durableWatermarkPath(directory)
  if (!disk.exists(path)) return logStart
  const bytes = new Uint8Array(fileBytes)
  const words = new Uint32Array(bytes.buffer)
  const file = disk.open(path, 'read')
  try {
    if (readOrZeros(file, bytes, 0, fileBytes, 0) !== fileBytes) return logStart
  } finally {
    file.close()
  }
  if (words[fields.magic / 4] !== magic || words[fields.checksum / 4] !== crc32c(0, bytes, 0, fields.checksum))
    return logStart
  return { segment: words[fields.segment / 4], bytes: words[fields.bytes / 4] }
}
