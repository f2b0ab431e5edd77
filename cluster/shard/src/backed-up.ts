/** How far a shard's backups reach, for the services and reports that depend on it. */

import { serviceShardMin } from '@orbitkv/routing'
import type { Service, Shard } from './service.ts'

export interface BackedUp {
  /** The backup target has every write that had committed before this time. It is 0 while no backup is known. */
  readonly restorableUpTo: number
}

export function backupServiceName(shard: number): string {
  return shard < serviceShardMin ? 'backup' : `backup/${shard}`
}

/** Undefined unless this replica leads the shard and backs it up. */
export function restorableUpTo(shard: Shard): number | undefined {
  return (shard.service(backupServiceName(shard.id)) as (Service & BackedUp) | undefined)?.restorableUpTo
}
