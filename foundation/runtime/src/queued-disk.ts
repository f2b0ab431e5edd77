/**
 * The disk of a server. It leaves the changes of files to one queue for each file system, so that a frozen volume holds
 * neither the event loop nor the other volumes. The queues are threads (write-threads.ts) or simulated ones
 * (simulated/server-disk.ts). Rationale: docs/decisions/log.md
 *
 * Invariant: the caller sees its changes as if they had been made at once. Whatever depends on a queued one waits for it.
 */

import { basename, dirname } from 'node:path'
import type { Disk } from './disk.ts'
import { diskErrors } from './errors.ts'
import { after, isQueued, type Job, type Jobs, QueuedFile, type WriteQueue, waitFor } from './queued-file.ts'

const pathsBeforePruning = 64

/** Returns the methods of `disk` that must know of the queues, for `overrideDisk`. */
export function queueChanges(disk: Disk, queueOf: (directory: string) => WriteQueue): Partial<Disk> {
  const jobsByPath = new Map<string, Jobs>()
  const isCreating = (path: string): boolean => isQueued(jobsByPath.get(path)?.creation)
  const lastIn = (directory: string): Job | undefined => queueOf(directory).last
  const runAfter = (job: Job | undefined, run: () => Promise<void>): Promise<void> => after(job)?.then(run) ?? run()

  function noteJobs(path: string, jobs: Jobs): void {
    if (jobsByPath.size >= pathsBeforePruning && !jobsByPath.has(path)) {
      for (const [other, { last }] of jobsByPath) if (!isQueued(last)) jobsByPath.delete(other)
    }
    jobsByPath.set(path, jobs)
  }

  return {
    open(path, mode) {
      const jobs = jobsByPath.get(path)
      waitFor(mode === 'write' ? jobs?.creation : jobs?.last)
      if (mode === 'read') return disk.open(path, mode)
      return new QueuedFile(path, queueOf(dirname(path)).open(path, mode), jobs?.last, noteJobs)
    },
    exists: (path) => isCreating(path) || disk.exists(path),
    list(directory) {
      const creating = [...jobsByPath.keys()].filter((path) => dirname(path) === directory && isCreating(path))
      return [...new Set([...creating.map((path) => basename(path)), ...disk.list(directory)])].sort()
    },
    lock(path, mode) {
      // Whoever creates the file is about to lock it.
      if (isCreating(path)) throw diskErrors.locked({ path })
      return disk.lock(path, mode)
    },
    remove(path) {
      waitFor(lastIn(dirname(path)))
      disk.remove(path)
    },
    rename(from, to) {
      waitFor(lastIn(dirname(from)))
      disk.rename(from, to)
    },
    discard: (path) => runAfter(jobsByPath.get(path)?.last, () => disk.discard(path)),
    replace: (from, to) => runAfter(lastIn(dirname(from)), () => disk.replace(from, to)),
    syncDirectory: (path) => runAfter(lastIn(path), () => disk.syncDirectory(path)),
  }
}
