/** Small JSON files with a version and a checksum, replaced atomically. Spec: docs/formats/cluster-v1.md */

import { dirname } from 'node:path'
import { crc32 } from 'node:zlib'
import { MiB, type Mutex } from '@orbitkv/base'
import { type Disk, isFileLost, isRealDisk, makeDurableDirectory, readOrZeros, replaceFile } from '@orbitkv/runtime'
import { replicationErrors } from './errors.ts'
import type { ReplicaContext } from './protocol.ts'

const fileBytesMax = 16 * MiB

/** Undefined if there is no such file. Throws `replication.bad_state_file` or `replication.newer_format`. */
export function readStateFile<State>(disk: Disk, path: string, versionMax = 1): State | undefined {
  if (!disk.exists(path)) return undefined
  const text = readText(disk, path)
  let parsed: { version: number; checksum: number; state: State }
  try {
    parsed = Object(JSON.parse(text))
  } catch (error) {
    throw replicationErrors.bad_state_file({ path, problem: 'it is not JSON' }, error)
  }
  if (parsed.version > versionMax) throw replicationErrors.newer_format({ path, version: parsed.version })
  if (parsed.state === undefined || parsed.checksum !== crc32(JSON.stringify(parsed.state))) {
    throw replicationErrors.bad_state_file({ path, problem: 'checksum mismatch' })
  }
  return parsed.state
}

/** Durable when it resolves. Writes to one path must not overlap. */
export async function writeStateFile(disk: Disk, path: string, state: object, version = 1): Promise<void> {
  const bytes = encode(state, version)
  // If the file exists, its directory was made durable before the first write.
  if (!disk.exists(path)) await makeDurableDirectory(disk, dirname(path))
  await replaceFile(disk, path, bytes)
}

/**
 * Writes the file again if another program has removed or changed it. `writes` orders all writes of the file, and `saved`
 * gives the last one's arguments, or undefined if the file is no longer needed.
 */
export async function restoreStateFile(
  { storage: { disk }, report }: Pick<ReplicaContext, 'storage' | 'report'>,
  path: string,
  writes: Mutex,
  saved: () => readonly [state: object, version: number] | undefined,
): Promise<void> {
  const lostBytes = async (): Promise<Buffer | undefined> => {
    const last = isRealDisk(disk) ? saved() : undefined
    const bytes = last && encode(...last)
    return bytes && (await isFileLost(disk, path, bytes)) ? bytes : undefined
  }
  if ((await lostBytes()) === undefined) return
  await writes.run(async () => {
    const bytes = await lostBytes()
    if (bytes === undefined) return
    await replaceFile(disk, path, bytes)
    report('warn', 'put back a file that another program had removed or changed', { path })
  })
}

function encode(state: object, version: number): Buffer {
  return Buffer.from(`${JSON.stringify({ version, checksum: crc32(JSON.stringify(state)), state })}\n`)
}

function readText(disk: Disk, path: string): string {
  const file = disk.open(path, 'read')
  try {
    if (file.size() > fileBytesMax) throw replicationErrors.bad_state_file({ path, problem: 'it is too large' })
    const bytes = Buffer.alloc(file.size())
    return new TextDecoder().decode(bytes.subarray(0, readOrZeros(file, bytes, 0, bytes.length, 0)))
  } finally {
    file.close()
  }
}
