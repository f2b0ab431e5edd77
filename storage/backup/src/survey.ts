/** Finds whose backups a target holds, for when no record names its owner, as in a target of release 0.10.0 or earlier. */

import { isArchived } from '@orbitkv/objects'
import type { Manifest } from './manifest.ts'
import { isKeyError } from './read-results.ts'
import type { BackupRepository } from './repository.ts'
import { setsPrefix } from './sets.ts'

/** Opens the directory of a shard in the same target. */
export type RepositoryAt = (directory: string) => BackupRepository

/** A single store, or the stores of one sharded directory or cluster. */
export interface FoundSet {
  readonly id: string
  /** When its newest backup ended. It is infinite if that cannot be read, so that no other set counts as newer. */
  finishedAt: number
  /** Why its backups do not open with this key. */
  keyError?: Error
}

/**
 * The sets that have backups, the newest first. It reads no member record, since a wrong key may have overwritten those. If the
 * target has only the set `expected`, it reads a single manifest.
 */
export async function findSets(top: BackupRepository, at?: RepositoryAt, expected?: string): Promise<FoundSet[]> {
  const setOfStore = new Map<string, string>()
  for (const key of await top.keys(setsPrefix)) {
    const [, set, storeId] = /^sets\/(.+)-\d+-([0-9a-f]{32})$/.exec(key) ?? []
    if (set !== undefined) setOfStore.set(storeId, set)
  }
  const singles = await top.stores()
  const isAlone = [...singles, ...setOfStore.values()].every((id) => id === expected)
  const sets = new Map<string, FoundSet>()
  const note = async (id: string, vault: BackupRepository, storeId: string): Promise<void> => {
    const found = await endOf(vault, storeId)
    if (found !== undefined && found.finishedAt >= (sets.get(id)?.finishedAt ?? -1)) sets.set(id, { id, ...found })
  }
  for (const storeId of singles) await note(storeId, top, storeId)
  for (const directory of setOfStore.size === 0 ? [] : await top.shardDirectories()) {
    if (at === undefined || (isAlone && sets.size > 0)) break
    const vault = at(directory)
    for (const storeId of await vault.stores())
      if (setOfStore.has(storeId)) await note(setOfStore.get(storeId)!, vault, storeId)
  }
  for (const id of at === undefined ? setOfStore.values() : [])
    if (!sets.has(id)) sets.set(id, { id, finishedAt: Number.POSITIVE_INFINITY })
  return [...sets.values()].sort((a, b) => b.finishedAt - a.finishedAt || 0)
}

async function endOf(vault: BackupRepository, storeId: string): Promise<Omit<FoundSet, 'id'> | undefined> {
  const keys = await vault.manifestKeys(storeId)
  if (keys.length === 0) return undefined
  try {
    const newest = await newestReadable(vault, storeId, keys)
    // What a lifecycle rule has archived is older than all that can be read.
    const isOld = newest === undefined && (await vault.readManifest(keys.at(-1)!).then(() => false, isArchived))
    return { finishedAt: newest?.finishedAt ?? (isOld ? 0 : Number.POSITIVE_INFINITY) }
  } catch (error) {
    if (!isKeyError(error)) throw error
    return { finishedAt: Number.POSITIVE_INFINITY, keyError: error }
  }
}

/** Throws if the key is wrong. */
export async function newestReadable(
  vault: BackupRepository,
  storeId: string,
  keys?: readonly string[],
): Promise<Manifest | undefined> {
  for (const key of (keys ?? (await vault.manifestKeys(storeId))).toReversed()) {
    const manifest = await vault.usableManifest(storeId, key)
    if (manifest !== undefined) return manifest
  }
  return undefined
}
