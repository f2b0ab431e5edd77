/** The cold objects that a restore has left in the store's directory, because it did not know the store's cold tier. */

import { hasCode } from '@orbitkv/base'
import { entriesOf } from '@orbitkv/log/layout'
import type { ObjectStore, OpenObjectsOptions } from '@orbitkv/objects'
import type { Disk } from '@orbitkv/runtime'
import { type ColdStorage, objectKey } from './cold-storage.ts'

/** A directory of objects, laid out like a cold tier. */
export function restoredColdPath(path: string): string {
  return `${path}/cold.restored`
}

export function hasRestoredObjects(disk: Disk, path: string): boolean {
  return entriesOf(disk, `${restoredColdPath(path)}/cold`).some((name) => name.endsWith('.object'))
}

/** Whether a cold tier lacks an object, or has one that is cut short. `bytes` is 0 if the size is unknown. */
export async function lacksObject(tier: ObjectStore, object: string, bytes: number): Promise<boolean> {
  try {
    const found = await tier.head(objectKey(object))
    return found === undefined || (bytes > 0 && found.bytes !== bytes)
  } catch (error) {
    if (hasCode(error, 'objects.corrupt')) return true
    throw error
  }
}

/** Moves the objects to the cold tier. All are uploaded before the first is removed, since readers use either place alone. */
export async function uploadRestoredObjects(
  path: string,
  storage: ColdStorage,
  options: OpenObjectsOptions,
): Promise<void> {
  const { FolderObjects } = await import('@orbitkv/objects')
  const restored = new FolderObjects(restoredColdPath(path), options)
  const prefix = objectKey('')
  const keys: string[] = []
  for await (const key of restored.list(prefix)) keys.push(key)
  for (const key of keys) {
    const object = key.slice(prefix.length)
    const { bytes } = (await restored.head(key))!
    if (await lacksObject(await storage.open(), object, bytes)) await storage.put(object, await restored.get(key))
  }
  for (const key of keys) await restored.delete(key)
}
