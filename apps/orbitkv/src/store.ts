/** The type of an embedded store. Its deprecated members are those that only servers and tests use; they keep working. */

import type { Store as ServerStore } from '@orbitkv/store'
import type { Backup, BackupOptions } from './backup.ts'

/** An embedded store, as returned by `open`. */
export interface Store extends ServerStore {
  /**
   * Backs up the store to a directory or to an `s3://`, `gs://` or `azure://` target, while reads and writes continue. The
   * backup includes every write acknowledged before it started. Fails with `backup.*` or `objects.*` errors; a failure never
   * harms earlier backups.
   */
  backup(target: string, options?: BackupOptions): Promise<Backup>

  /** @deprecated This is internal to replication. Run a cluster to replicate a store. */
  readonly role: ServerStore['role']
  /** @deprecated This is internal to replication. */
  readonly log: ServerStore['log']
  /** @deprecated This is internal to replication. */
  lead(...args: Parameters<ServerStore['lead']>): number
  /** @deprecated This is internal to replication. */
  follow(): void
  /** @deprecated This is internal to replication. */
  contentHash(revision: number): Promise<string>
  /** @deprecated This is internal to servers. Use `transact` to read and write atomically. */
  readonly owner: ServerStore['owner']
  /** @deprecated This is internal to servers. Use `watch`. */
  watcher(...args: Parameters<ServerStore['watcher']>): ReturnType<ServerStore['watcher']>
  /** @deprecated This is internal to servers. Use `stats`. */
  observeSyncs(observe: (ms: number) => void): void
  /** @deprecated This is internal to backups. Use `backup`. */
  holdFiles(): ReturnType<ServerStore['holdFiles']>
  /** @deprecated This is internal to the Redis server. */
  readonly mayHoldCollections: boolean
  /** @deprecated This is a switch for OrbitKV's own tests. */
  removesExpired: boolean
}
