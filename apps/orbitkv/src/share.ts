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
  const jobs = {
    backup: ({ target, ...options }: BackupOptions & { target: string }) => store.backup(target, options),
    verify: () => store.verify(),
    async stats() {
      const stats = store.stats()
      return { ...stats, keysLive: countUserKeys(store), recordsLive: stats.keysLive }
    },
    async compact() {
      const before = dataBytesOf(store.stats())
      await store.compact()
      return { before, after: dataBytesOf(store.stats()) }
    },
  }
  store.beforeClosing(await shareStore(store, { directory, clock, jobs, routes }))
}
