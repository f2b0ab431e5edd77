/**
 * Object checksums: one CRC-32C per MiB, so that a range can be verified without reading the rest.
 *
 * They are end to end: computed by the writer and checked by the reader, so they detect corruption by any service, proxy or
 * disk in between.
 */

import { createHash } from 'node:crypto'
import { KiB, MiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import { type Clock, UpkeepJob } from '@orbitkv/runtime'

export const blockBytes = 1 * MiB
/** The maximum object size. It keeps an object's checksums within S3's 2 KB limit on metadata. */
export const objectBytesMax = 256 * MiB
/** Blocks checksummed per turn of the event loop. */
const blocksPerTurn = 4
const hashedBytesPerTurn = 512 * KiB

export function blockCount(bytes: number): number {
  return Math.ceil(bytes / blockBytes)
}

export async function makeChecksums(
  body: Uint8Array,
  clock: Clock,
  upkeep: UpkeepJob = UpkeepJob.urgent(clock),
): Promise<Uint32Array> {
  const checksums = new Uint32Array(blockCount(body.length))
  for (let block = 0; block < checksums.length; block++) {
    if (block > 0) await upkeep.rest()
    checksums[block] = crc32c(0, body, block * blockBytes, Math.min(body.length, (block + 1) * blockBytes))
  }
  return checksums
}

/** The object offset of the first corrupt block, or undefined if all are valid. `bytes` starts at block number `first`. */
export async function findDamage(
  bytes: Uint8Array,
  first: number,
  checksums: Uint32Array,
  clock: Clock,
): Promise<number | undefined> {
  for (let i = 0; i < blockCount(bytes.length); i++) {
    if (i > 0 && i % blocksPerTurn === 0) await clock.turn()
    const end = Math.min(bytes.length, (i + 1) * blockBytes)
    if (crc32c(0, bytes, i * blockBytes, end) !== checksums[first + i]) return (first + i) * blockBytes
  }
  return undefined
}

/** Encodes checksums as little-endian base64, for metadata that must be text. */
export function checksumsToText(checksums: Uint32Array): string {
  const bytes = new Uint8Array(checksums.length * 4)
  const view = new DataView(bytes.buffer)
  for (const [i, checksum] of checksums.entries()) view.setUint32(4 * i, checksum, true)
  return Buffer.from(bytes).toString('base64')
}

/** Returns undefined if the text is not a valid checksum list for an object of this size. */
export function checksumsFromText(text: string, bytes: number): Uint32Array | undefined {
  const raw = Buffer.from(text, 'base64')
  if (raw.length !== 4 * blockCount(bytes)) return undefined
  return Uint32Array.from({ length: raw.length / 4 }, (_, i) => raw.readUInt32LE(4 * i))
}

/** The Content-MD5 digest with which the service verifies an upload. */
export async function md5(body: Uint8Array, clock: Clock): Promise<Buffer> {
  const hash = createHash('md5')
  for (let offset = 0; offset < body.length; offset += hashedBytesPerTurn) {
    if (offset > 0) await clock.turn()
    hash.update(body.subarray(offset, offset + hashedBytesPerTurn))
  }
  return hash.digest()
}
