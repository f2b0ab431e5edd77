/**
 * Handles the files of a table backend (one that keeps its keys on disk, such as `lsm_tree`) in backups and replica
 * snapshots. They are transferred under numbers, like segments, and renamed on arrival. Spec: docs/formats/table-v1.md
 */

import {
  engineErrors,
  type FilesHold,
  type HeldFile,
  type HeldTable,
  type Pace,
  type TableCheckpoint,
} from '@orbitkv/engine'
import { type Disk, makeDurableDirectory, type RandomUint32 } from '@orbitkv/runtime'
import { segmentFileName, shardDirectoryOf, tableDirectoryOf } from './layout.ts'

/**
 * Adds a table's checkpoint to the pinned log files. A mutable file gets a new seed and number, so that it is copied
 * again. The file's CRC-32C could not be used to tell it from an earlier copy, because all files of one size that end
 * with their own CRC have the same checksum.
 */
export function holdTableFiles(
  log: FilesHold,
  backend: string,
  checkpoint: TableCheckpoint,
  randomUint32: RandomUint32,
): FilesHold {
  const { createHash } = process.getBuiltinModule('node:crypto')
  const names: Record<number, string> = {}
  const tableFiles = checkpoint.files.map(({ name, path, bytes, immutable, version }): HeldFile => {
    const seed = immutable ? 0 : 1 + randomUint32()
    const suffix = immutable ? version : seed
    const identity = suffix === undefined ? name : `${name}/${suffix}`
    const number = createHash('sha256').update(identity).digest().readUIntBE(0, 6)
    names[number] = name
    return { kind: 'table', number, seed, path, bytes }
  })
  const files = [...tableFiles, ...log.files]
  const left = new Set(tableFiles)
  const release = async (some: readonly HeldFile[] = files): Promise<void> => {
    // Calls overlap, and only the one that gives up the last file may release the checkpoint.
    const isLast = some.filter((file) => left.delete(file)).length > 0 && left.size === 0
    await log.release(some)
    if (isLast) await checkpoint.release()
  }
  const verify = async (some: readonly HeldFile[], pace: Pace): Promise<void> => {
    const wanted = some.filter(({ kind }) => kind === 'table').map(({ number }) => names[number]!)
    const [fault] = wanted.length === 0 ? [] : ((await checkpoint.verify?.(wanted, pace)) ?? [])
    if (fault !== undefined) throw engineErrors.corrupt({ ...fault })
  }
  return { ...log, files, verify, contents: { ...log.contents, table: { backend, names } }, release }
}

/** Durably moves received table files from the shard directory to the table directory, under their original names. */
export async function installTableFiles(disk: Disk, path: string, { names }: HeldTable): Promise<void> {
  const directory = tableDirectoryOf(path)
  await makeDurableDirectory(disk, directory)
  for (const [number, name] of Object.entries(names)) {
    if (!/^\w[\w.-]*$/.test(name)) {
      throw engineErrors.corrupt({ file: directory, offset: 0, problem: `invalid file name ${JSON.stringify(name)}` })
    }
    const received = `${shardDirectoryOf(path)}/${segmentFileName(Number(number), 'table')}`
    const file = disk.open(received, 'write')
    try {
      await file.sync()
    } finally {
      file.close()
    }
    await disk.replace(received, `${directory}/${name}`)
  }
  await disk.syncDirectory(directory)
}
