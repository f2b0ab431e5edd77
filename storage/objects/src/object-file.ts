/**
 * The file that holds an object in a folder. Spec: docs/formats/backup-v1.md
 *
 *   0 bytes | u32 checksum of each MiB … | 0 `ORBITOBJ` | 8 u64 bytes | 16 u32 version: 1 | 20 u32 checksum
 *
 * The last checksum covers the checksums and the footer before it.
 */

import { crc32c, layout, raw, u32, u64, writeUint64 } from '@orbitkv/bytes'
import { blockCount, objectBytesMax } from './checksums.ts'

/** The file name suffix after the key. */
export const suffix = '.object'

const footerBytes = 24
const footer = layout('object footer', footerBytes, {
  magic: raw(0, 8),
  bytes: u64(8),
  version: u32(16),
  checksum: u32(20),
})
const magic = 'ORBITOBJ'
const formatVersion = 1

/** The size of the checksums and footer of the largest object. */
export const tailBytesMax = 4 * blockCount(objectBytesMax) + footerBytes

export interface Tail {
  readonly bytes: number
  readonly checksums: Uint32Array
}

export function encodeTail(bytes: number, checksums: Uint32Array): Uint8Array {
  const words = new Uint32Array(checksums.length + footerBytes / 4)
  words.set(checksums)
  const tail = new Uint8Array(words.buffer)
  const at = 4 * checksums.length
  for (let i = 0; i < magic.length; i++) tail[at + i] = magic.charCodeAt(i)
  writeUint64(words, (at + footer.bytes) / 4, bytes)
  words[(at + footer.version) / 4] = formatVersion
  words[(at + footer.checksum) / 4] = crc32c(0, tail, 0, at + footer.checksum)
  return tail
}

/**
 * Decodes the checksums and footer of an object file, or describes the damage. `end` holds the last `tailBytesMax`
 * bytes of the file, or all of a shorter file. `size` is the file's size.
 */
export function decodeTail(end: Uint8Array, size: number): Tail | { offset: number; problem: string } {
  const damaged = (problem: string) => ({ offset: Math.max(0, size - footerBytes), problem })
  const at = end.length - footerBytes
  if (at < 0) return damaged('the file is too short to hold an object')
  if (String.fromCharCode(...end.subarray(at, at + magic.length)) !== magic) {
    return damaged('the footer is missing')
  }
  const view = new DataView(end.buffer, end.byteOffset, end.length)
  const bytes = Number(view.getBigUint64(at + footer.bytes, true))
  const start = at - 4 * blockCount(bytes)
  if (start < 0 || size !== bytes + end.length - start)
    return damaged(`the file size does not match an object of ${bytes} bytes`)
  if (view.getUint32(at + footer.checksum, true) !== crc32c(0, end, start, at + footer.checksum)) {
    return damaged('checksum mismatch in the footer')
  }
  const version = view.getUint32(at + footer.version, true)
  if (version !== formatVersion) return damaged(`unsupported format version ${version}`)
  const checksums = Uint32Array.from({ length: blockCount(bytes) }, (_, i) => view.getUint32(start + 4 * i, true))
  return { bytes, checksums }
}
