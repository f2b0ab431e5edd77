/** Small metadata files: a line with the CRC-32C of the rest in eight hexadecimal digits, then one line of JSON. */

import { crc32c, decodeText, encodeText } from '@orbitkv/bytes'
import { type Disk, writeFileSynced } from '@orbitkv/runtime'

const checkLineBytes = 'crc32c 01234567\n'.length

/** Creates or overwrites a file, syncs it and returns its size. For an atomic change, stage it and call `commitFile`. */
export async function writeCheckedJson(disk: Disk, path: string, value: object): Promise<number> {
  const json = `${JSON.stringify(value)}\n`
  const bytes = encodeText(checkLine(encodeText(json)) + json)
  await writeFileSynced(disk, path, bytes)
  return bytes.length
}

/** Reads a file written by `writeCheckedJson`. Returns undefined if the checksum does not match. */
export function readCheckedJson(disk: Disk, path: string): unknown {
  const file = disk.open(path, 'read')
  try {
    const bytes = new Uint8Array(file.size())
    file.read(bytes, 0, bytes.length, 0)
    const json = bytes.subarray(checkLineBytes)
    return decodeText(bytes.subarray(0, checkLineBytes)) === checkLine(json) ? JSON.parse(decodeText(json)) : undefined
  } finally {
    file.close()
  }
}

function checkLine(json: Uint8Array): string {
  return `crc32c ${crc32c(0, json, 0, json.length).toString(16).padStart(8, '0')}\n`
}
