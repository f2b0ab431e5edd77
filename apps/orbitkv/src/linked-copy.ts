/**
 * Separates a store from a copy that was made with hard links, as by `cp -al` or `rsync --link-dest`. Otherwise each would
 * append to the other's log. The files that never change stay shared.
 */

import { basename } from 'node:path'
import { readDurableWatermark } from '@orbitkv/log'
import {
  entriesOf,
  hasStore,
  lockPath,
  logDirectoryOf,
  manifestPath,
  readersFolder,
  segmentNumberOf,
  tableDirectoryOf,
} from '@orbitkv/log/layout'
import { type Disk, hasOtherNames, isRealDisk, lockOffLoop, replaceByCopy } from '@orbitkv/runtime'
import { openErrors } from './engines.ts'

export async function separateFromCopies(disk: Disk, path: string): Promise<void> {
  if (!isRealDisk(disk) || !hasStore(disk, path)) return
  const log = logDirectoryOf(path)
  const target = disk.readLink?.(lockPath(path)) && disk.readLink(manifestPath(path))
  if (target) throw openErrors.linked_copy({ path, target })
  const shared = [log, tableDirectoryOf(path), `${path}/${readersFolder}`]
    .flatMap((directory) => entriesOf(disk, directory).map((name) => `${directory}/${name}`))
    .concat(lockPath(path))
    .filter((file) => !/\.(sst|blob)$/.test(file) && hasOtherNames(file))
  if (shared.length === 0) return
  const lock = await lockOffLoop(disk, lockPath(path))
  try {
    const { segment: firstWritable } = readDurableWatermark(disk, log)
    for (const file of shared) {
      if ((segmentNumberOf(basename(file)) ?? firstWritable) >= firstWritable) await replaceByCopy(disk, file)
    }
  } finally {
    lock.release()
  }
}
