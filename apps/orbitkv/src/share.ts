/** Serves an open store on the socket in its directory. `open` loads this file only for the option `share`. */

import { type SharingOptions, shareStore } from '@orbitkv/http/shared-store'
import type { Clock } from '@orbitkv/runtime'
import { countUserKeys, dataBytesOf } from '@orbitkv/store'
import type { BackupOptions, EmbeddedStore } from './backup.ts'

export async function share(
  store: EmbeddedStore,
  directory: string,
  clock: Clock,
  routes: SharingOptions['routes'],
): Promise<void> {
  async function compact(keepHistory: boolean): Promise<{ before: number; after: number }> {
    const before = dataBytesOf(store.stats())
    await store.compact({ keepHistory })
    return { before, after: dataBytesOf(store.stats()) }
  }
  const jobs = {
    backup: ({ target, ...options }: BackupOptions & { target: string }) => store.backup(target, options),
    verify: () => store.verify(),
    async stats() {
      const stats = store.stats()
      return { ...stats, keysLive: countUserKeys(store), recordsLive: stats.keysLive }
    },
    compact: () => compact(false),
    compactKeepingHistory: () => compact(true),
  }
  store.beforeClosing(await shareStore(store, { directory, clock, jobs, routes }))
}
