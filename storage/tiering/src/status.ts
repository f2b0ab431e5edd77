/** The size of each tier of a store. It reads only file sizes and the catalog, so the store may be open elsewhere. */

import { unlessCode } from '@orbitkv/base'
import { type Disk, fileBytes } from '@orbitkv/runtime'
import { applyCopyMarks, type Catalog, objectsOf, readCatalog } from './catalog.ts'
import { assertWarmMounted, storeFiles } from './warm.ts'

export interface TierStatus {
  readonly hotBytes: number
  readonly warmBytes: number
  /** The total size of the objects that this store owns or borrows. */
  readonly coldBytes: number
  readonly coldObjects: number
  /** The part of `coldBytes` that only backups or replicas may need. */
  readonly retainedBytes: number
}

export function readTierStatus(disk: Disk, path: string): TierStatus {
  assertWarmMounted(disk, path)
  const catalog = readCatalog(disk, path)
  if (catalog !== undefined) applyCopyMarks(disk, path, catalog)
  return statusOf(disk, path, catalog)
}

export function statusOf(disk: Disk, path: string, catalog: Catalog | undefined): TierStatus {
  const status = { hotBytes: 0, warmBytes: 0, coldBytes: 0, coldObjects: 0, retainedBytes: 0 }
  for (const file of storeFiles(disk, path)) {
    // Compaction may have just removed it.
    unlessCode('disk.not_found', () => {
      status[disk.readLink?.(file) === undefined ? 'hotBytes' : 'warmBytes'] += fileBytes(disk, file)
    })
  }
  for (const [, { bytes, unreferencedAt, copiedAt, keptAt, isClaimed }] of catalog === undefined
    ? []
    : objectsOf(catalog)) {
    status.coldBytes += bytes
    status.coldObjects++
    if (unreferencedAt !== undefined && (copiedAt ?? keptAt ?? isClaimed) !== undefined) status.retainedBytes += bytes
  }
  return status
}
