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

export function unarchivedLogName(shard: number): string {
  return `${backupServiceName(shard)}/log`
}

/** Why this replica's node could not restore from its backup target, with the remedy. Followers report it too. */
export function backupProblem(shard: Shard): string | undefined {
  return (shard.service(unarchivedLogName(shard.id)) as (Service & { backupProblem?: string }) | undefined)
    ?.backupProblem
}
