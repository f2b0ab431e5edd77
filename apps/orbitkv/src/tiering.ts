/** Tiers of an embedded store: the `tiering` option of `open`, and `tiersOf`. Manual: docs/operating/tiering.md */

import { statSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { resolve } from 'node:path'
import { messageOf } from '@orbitkv/base'
import { ColdRecord, deleteChange, type Engine, type RecordView, tierCatalogName } from '@orbitkv/engine'
import type { S3Config } from '@orbitkv/objects'
import { type Disk, isRealDisk, resolvePath } from '@orbitkv/runtime'
import {
  defaultKeyspace,
  isCollectionKeyspace,
  namedKeyspaceMin,
  type Store as OpenStore,
  storeErrors,
} from '@orbitkv/store'
import type { ColdKey, StoreTiers, TieringConfig, TieringOptions } from '@orbitkv/tiering'
import { ownWarmDirectories } from '@orbitkv/tiering/warm'

export interface TierOptions extends Partial<TieringConfig> {
  /** Settings for `s3://` and `gs://` targets that the URL does not specify. */
  readonly s3?: Readonly<Partial<S3Config>>
}

type Environment = Pick<TieringOptions, 'path' | 'disk' | 'clock' | 'randomUint32' | 'isReadOnly'>

const deletesPerBatch = 256
const tiersByStore = new WeakMap<object, StoreTiers>()

/** The tiers of a store that was opened with `tiering`. */
export function tiersOf(store: object): StoreTiers {
  const tiers = tiersByStore.get(store)
  if (tiers !== undefined) return tiers
  throw storeErrors.bad_argument({
    name: 'store',
    expected: 'a store opened with the tiering option',
    found: 'another',
  })
}

/** Fixes where the tiers' directories are. Invalid options are left for `withTiering` to refuse. */
export function resolveTiers(disk: Disk, options: TierOptions | undefined): TierOptions | undefined {
  if (typeof options !== 'object' || options === null || !isRealDisk(disk)) return options
  const { warmDirectory, coldTarget } = options
  return {
    ...options,
    // The store links to its warm files. Those links keep any link on the way, so that the warm disk can be moved.
    ...(typeof warmDirectory === 'string' && warmDirectory !== '' && { warmDirectory: resolve(warmDirectory) }),
    ...(coldTarget !== undefined && { coldTarget: resolvePath(disk, coldTarget) }),
  }
}

/** Attaches tiering to an engine if it is requested or was used before, then creates the store. Used by open.ts. */
export async function withTiering<Store extends object>(
  engine: Engine,
  options: TierOptions | undefined,
  environment: Environment,
  makeStore: () => Store,
): Promise<Store> {
  const { disk, path, isReadOnly } = environment
  const wasTiered = (engine.tiers !== undefined || isReadOnly) && disk.exists(`${path}/${tierCatalogName}`)
  if (options === undefined && !wasTiered) return makeStore()
  if (options !== undefined && (typeof options !== 'object' || options === null)) {
    throw storeErrors.bad_argument({ name: 'tiering', expected: 'an object', found: String(options) })
  }
  const { attachTiering, tieringConfig } = await import('@orbitkv/tiering')
  const { s3 = {}, ...settings } = options ?? {}
  const config = tieringConfig.parse(settings)
  const directoryId = directoryIdOf(environment)
  const deleteKeys = (keys: readonly ColdKey[]): Promise<void> => deleteThrough((store as OpenStore).owner, keys)
  const tiers = await attachTiering(engine, { ...environment, directoryId, s3, config, mayGoCold, deleteKeys })
  const store: Store = makeStore()
  tiersByStore.set(store, tiers)
  return store
}

/** Removes the files that a closed store has in the warm tier. Call it before removing the store's data files. */
export async function removeWarmFiles(disk: Disk, path: string, warmDirectory?: string): Promise<void> {
  if (!disk.exists(`${path}/${tierCatalogName}`)) return
  for (const directory of ownWarmDirectories(disk, path, directoryIdOf({ disk, path }), warmDirectory)) {
    // A failing warm disk must not keep the store from being replaced.
    await rm(directory, { recursive: true, force: true }).catch((error: unknown) => {
      process.emitWarning(`cannot remove the unused warm files in ${directory}: ${messageOf(error)}`)
    })
  }
}

/**
 * Deletes keys whose values have been lost from cold storage. Elements of Redis collections are not deleted, because
 * the collection's header would no longer match them.
 */
async function deleteThrough(owner: OpenStore['owner'], lost: readonly ColdKey[]): Promise<void> {
  const keys = lost.filter(({ keyspace }) => !isCollectionKeyspace(keyspace))
  for (let at = 0; at < keys.length; at += deletesPerBatch) {
    owner.beginTurn()
    // Skip keys that were overwritten after they were found to be lost. Their new values are still local, because no
    // value moves to cold storage during a repair.
    const stillLost = keys
      .slice(at, at + deletesPerBatch)
      .filter(({ keyspace, key }) => owner.get(keyspace, key, 0, key.length) instanceof ColdRecord)
    if (stillLost.length === 0) continue
    owner.write(stillLost.map(({ keyspace, key }) => deleteChange(keyspace, key)))
    await new Promise<void>((resolve, reject) => owner.settle((error) => (error ? reject(error) : resolve()), 'always'))
  }
}

/**
 * Identifies a store's directory by its inode number and birth time, so that a copy gets a different id. The device
 * number is left out because it changes between mounts.
 */
function directoryIdOf({ disk, path }: Pick<Environment, 'disk' | 'path'>): string {
  if (!isRealDisk(disk)) return ''
  const { ino, birthtimeNs, ctimeNs } = statSync(path, { bigint: true })
  // A system without birth times reports the time of the last change instead.
  return `${ino}-${birthtimeNs === ctimeNs ? 0 : birthtimeNs}`
}

/**
 * Only user values may move to the cold tier. The store and its services read their own records synchronously from
 * timers, and keys with a type tag, such as Redis collection headers, hold metadata.
 */
function mayGoCold({ keyspace, tag }: RecordView): boolean {
  return tag === 0 && (keyspace === defaultKeyspace || isCollectionKeyspace(keyspace) || keyspace >= namedKeyspaceMin)
}
