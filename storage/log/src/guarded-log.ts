/** What the guard of a store's files (file-guard.ts in @orbitkv/runtime) needs of the log, on every backend. */

import type { Disk, GuardedStore } from '@orbitkv/runtime'
import type { BatchLog } from './batch-log.ts'
import { commitMarkPath, manifestPath, segmentManifestPath, shardDirectoryOf } from './layout.ts'
import type { Log } from './log.ts'
import { ensureCommitMark } from './replication/commit-mark.ts'

/** `state` adds the backend's own files, and its `stopWrites` runs once the log has stopped. */
export function guardLog(
  { disk, path }: { readonly disk: Disk; readonly path: string },
  log: Log,
  batches: BatchLog,
  state: GuardedStore,
): GuardedStore {
  return {
    neededFiles: () => [
      ...Array.from(log.inOrder(), ({ file }) => ({ path: file.path })),
      { path: manifestPath(path), isSmall: true },
      ...(log.contents.generation > 0 ? [{ path: segmentManifestPath(shardDirectoryOf(path)), isSmall: true }] : []),
      ...(log.isReplica ? [{ path: commitMarkPath(log.directory) }] : []),
      ...state.neededFiles(),
    ],
    async stopWrites(cause) {
      try {
        // Below durability `always`, acknowledged writes may still be in memory or queued.
        batches.write()
      } finally {
        log.poisonWith(cause)
      }
      await batches.idle()
      // Without its mark, a replica would take all its batches for committed. Any lower bound is correct.
      if (log.isReplica) await ensureCommitMark(disk, log.directory, 0)
      await state.stopWrites(cause)
    },
  }
}
