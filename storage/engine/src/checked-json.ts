/** Small metadata files: a line with the CRC-32C of the rest in eight hexadecimal digits, then one line of JSON. */

import { crc32c, decodeText, encodeText } from '@orbitkv/bytes'
import { type Disk, readOrZeros, withFile, writeFileSynced } from '@orbitkv/runtime'

const checkLineBytes = 'crc32c 01234567\n'.length

export function encodeCheckedJson(value: object): Uint8Array {
  const json = `${JSON.stringify(value)}\n`
  return encodeText(checkLine(encodeText(json)) + json)
}

/** Returns undefined if the checksum does not match. */
export function decodeCheckedJson(bytes: Uint8Array): unknown {
  const json = bytes.subarray(checkLineBytes)
  return decodeText(bytes.subarray(0, checkLineBytes)) === checkLine(json) ? JSON.parse(decodeText(json)) : undefined
}

/** Creates or overwrites a file, syncs it and returns its size. For an atomic change, stage it and call `commitFile`. */
export async function writeCheckedJson(disk: Disk, path: string, value: object): Promise<number> {
  const bytes = encodeCheckedJson(value)
  await writeFileSynced(disk, path, bytes)
  return bytes.length
}

/** Reads a file written by `writeCheckedJson`. Returns undefined if the checksum does not match the first `bytesMax`. */
export function readCheckedJson(disk: Disk, path: string, bytesMax: number = Number.POSITIVE_INFINITY): unknown {
  return withFile(disk, path, (file) => {
    const bytes = new Uint8Array(Math.min(file.size(), bytesMax))
    readOrZeros(file, bytes, 0, bytes.length, 0)
    return decodeCheckedJson(bytes)
  })
}

function checkLine(json: Uint8Array): string {
  return `crc32c ${crc32c(0, json, 0, json.length).toString(16).padStart(8, '0')}\n`
}
