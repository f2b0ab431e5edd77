/** Changes that a write-once bucket may refuse for now, and that their callers can do without. */

import { hasCode } from '@orbitkv/base'
import type { ChangeOptions, ObjectStore } from './types.ts'

/** Deletes an object. Resolves to false if the bucket still retains it. */
export async function tryDelete(objects: ObjectStore, key: string, options?: ChangeOptions): Promise<boolean> {
  try {
    await objects.delete(key, { heedsLock: true, ...options })
    return true
  } catch (error) {
    if (hasCode(error, 'objects.retained')) return false
    throw error
  }
}

/** Creates or replaces an object. Resolves to false if it exists, and the bucket or the credentials forbid replacing it. */
export async function tryReplace(
  objects: ObjectStore,
  key: string,
  body: Uint8Array,
  options?: ChangeOptions,
): Promise<boolean> {
  try {
    await objects.put(key, body, { heedsLock: true, ...options })
    return true
  } catch (error) {
    if (hasCode(error, 'objects.retained')) return false
    if (hasCode(error, 'objects.denied') && (await objects.head(key, options)) !== undefined) return false
    throw error
  }
}
