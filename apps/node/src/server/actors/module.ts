/** Validates the actor module without a server, and watches its files for changes. */

import { type FSWatcher, watch } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TypeInfo } from '@orbitkv/actors/types'
import { IsolatedCode } from '@orbitkv/isolation'
import { type Clock, realClock, type Timer } from '@orbitkv/runtime'

/** The debounce delay: an editor or a checkout writes several files in a row. */
const settleMs = 100

/**
 * Loads the module in a child process, as a server does. Rejects with `actors.bad_module` or `actors.bad_definition`.
 */
export async function checkActorModule(path: string): Promise<TypeInfo[]> {
  const options = { path: resolve(path), heapBytesMax: 0, processesMax: 1, clock: realClock, onIncident: () => {} }
  const code = new IsolatedCode({ ...options, serverUrl: import.meta.url })
  try {
    await code.load()
    return code.describe()
  } finally {
    await code.stop()
  }
}

/**
 * Calls `reload`, which must not reject, when a file of the module or another source file in the same directory
 * changes. It watches directories, since editors replace files. Returns a function that stops watching. If a directory
 * cannot be watched, it throws at the start, and calls `onError` after a reload.
 */
export function watchModule(
  code: Pick<IsolatedCode, 'files'>,
  clock: Clock,
  reload: () => Promise<void>,
  onError: (error: unknown) => void,
): () => void {
  const watchers = new Map<string, FSWatcher>()
  const files = new Set<string>()
  let timer: Timer | undefined
  let isStopped = false

  function onChange(path: string): void {
    if (!files.has(path) && !/\.[cm]?[jt]s$/.test(path)) return
    timer?.cancel()
    timer = clock.after(settleMs, () => void reload().then(follow).catch(onError))
  }

  function follow(): void {
    for (const file of isStopped ? [] : code.files.map((url) => fileURLToPath(url))) {
      const folder = dirname(file)
      files.add(file)
      if (watchers.has(folder)) continue
      try {
        const watcher = watch(folder, (_, name) => onChange(join(folder, name ?? '')))
        watchers.set(
          folder,
          watcher.on('error', () => watchers.delete(folder)),
        )
      } catch (error) {
        // The directory was removed after the module was loaded.
        if (Object(error).code !== 'ENOENT') throw error
      }
    }
  }

  follow()
  return () => {
    isStopped = true
    timer?.cancel()
    for (const watcher of watchers.values()) watcher.close()
  }
}
