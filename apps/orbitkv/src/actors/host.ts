/** Opens a store and runs actors on it, for `openActors` and `mountActors`. */

import { resolve } from 'node:path'
import { actorErrors, type Embedded, embedActors, type Registry } from '@orbitkv/actors'
import { realClock } from '@orbitkv/runtime'
import type { OpenActorsOptions } from '../actors.ts'
import { openUnshared, share } from '../open.ts'
import type { Store } from '../store.ts'

export async function hostActors(
  path: string,
  options: OpenActorsOptions,
  registry?: Registry,
): Promise<Embedded<Store>> {
  const { store = {}, onError = warn, ...settings } = options ?? {}
  if (store.readOnly || store.replica) {
    throw actorErrors.bad_argument({ name: 'the store', expected: 'writable, and not a replica' })
  }
  const workingDirectory = store.share ? process.cwd() : ''
  const clock = store.clock ?? realClock
  const embedded = await embedActors(() => openUnshared(path, store), { ...settings, clock, onError }, registry)
  if (store.share) {
    const { ownerRoutes } = await import('@orbitkv/http/actors')
    await share(embedded.store, resolve(workingDirectory, path), store, {
      routes: ownerRoutes(embedded),
      close: embedded.close,
    })
  }
  return embedded
}

export function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : String(error))
}
