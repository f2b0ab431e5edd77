/** Tells whether a file on a real disk is shared with a copy of its directory, and ends that. */

import fs from 'node:fs'
import type { Disk } from './disk.ts'
import { diskFailure, systemCall } from './disk-failure.ts'
import { commitFile } from './durable-file.ts'
import { inheritOwner } from './ownership.ts'
import { syncHandle } from './sync-handle.ts'

export function hasOtherNames(path: string): boolean {
  const status = systemCall('look-up', path, () => fs.lstatSync(path, { throwIfNoEntry: false }))
  return status?.isFile() === true && status.nlink > 1
}

/** Atomically replaces a file by a copy that has no other name. */
export async function replaceByCopy(disk: Disk, path: string): Promise<void> {
  const staged = `${path}.own`
  try {
    await fs.promises.rm(staged, { force: true })
    await fs.promises.copyFile(path, staged, fs.constants.COPYFILE_EXCL | fs.constants.COPYFILE_FICLONE)
    inheritOwner(staged)
    const copy = await fs.promises.open(staged, 'r+')
    await syncHandle(copy).finally(() => copy.close())
  } catch (error) {
    throw diskFailure(error, 'copying', path)
  }
  await commitFile(disk, path, staged)
}
