/** Determines a server's shards, and the worker of each, from the configuration and the data directory. */

import { readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { second } from '@orbitkv/base'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { shardsFileName, unlessCorrupt } from '@orbitkv/engine'
import { backendOf } from '@orbitkv/log'
import { hasStore, lockPath } from '@orbitkv/log/layout'
import { dealShards } from '@orbitkv/routing'
import {
  type Clock,
  type Disk,
  everyAsync,
  isFileLost,
  makeDurableDirectory,
  OwnedDirectory,
  replaceFile,
  type Timer,
} from '@orbitkv/runtime'
import { backends } from 'orbitkv/config'
import { Configuration } from '../config/load.ts'
import { assertNotClusterNode, clusterPath, nodeIdOf } from '../directory/cluster.ts'
import {
  hasShards,
  markShardsCreated,
  openShardFolder,
  type ShardFolder,
  shardPath,
  shardsInMemory,
} from '../directory/sharded.ts'
import type { Layout, NodeOptions } from './component.ts'

export interface DataDirectory {
  readonly layout: Layout
  /** Called once every shard exists, before the first write. */
  markCreated(): Promise<void>
  release(): void
}

/** The layout of an unsharded server. It takes no lock, because the store locks its own directory. */
const singleStore: DataDirectory = unlocked({ kind: 'single', shardsByWorker: [[0]], nodeId: '' })

export async function openDataDirectory({ config, clock }: NodeOptions, disk: Disk): Promise<DataDirectory> {
  const path = config.get('persistence.mmap.data_dir')
  if (config.get('cluster.coordinator') !== '') return openNodeDirectory(disk, path, config.get('server.workers'))
  const wanted = { workers: config.get('server.workers'), shards: config.get('server.shards'), now: clock.now() }
  const wantsShards = wanted.workers > 1 || wanted.shards > 1
  if (config.get('persistence.backend') === 'memory') {
    return wantsShards ? unlocked(shardedLayout(shardsInMemory(wanted), wanted.workers)) : singleStore
  }
  assertNotClusterNode(path)
  if (!wantsShards && !hasShards(disk, path)) return singleStore
  const folder = await openShardFolder(disk, path, wanted)
  const keeping = keepInPlace(disk, clock, `${path}/${shardsFileName}`)
  return {
    layout: shardedLayout(folder, wanted.workers),
    markCreated: () => markShardsCreated(disk, path),
    release() {
      keeping.cancel()
      folder.lock.release()
    },
  }
}

/** Puts a file back that never changes, unless its directory has been replaced too. A failed attempt is repeated. */
function keepInPlace(disk: Disk, clock: Clock, path: string): Timer {
  const bytes = readFileSync(path)
  const directory = new OwnedDirectory(disk, dirname(path))
  directory.guard(dirname(path))
  const restore = async (): Promise<void> => {
    if (await isFileLost(disk, path, bytes)) await replaceFile(directory.disk, path, bytes)
  }
  return everyAsync(clock, 2 * second, () => restore().catch(() => {}))
}

/**
 * Creates and locks a cluster node's directory. Throws `disk.locked` if it is in use, including by a standalone server
 * whose stores would become the cluster's initial data.
 */
async function openNodeDirectory(disk: Disk, root: string, workerCount: number): Promise<DataDirectory> {
  if ((await import('@orbitkv/backup')).isBeingRestored(disk, root)) throw nodeErrors.restore_unfinished({ path: root })
  if (hasShards(disk, root) || hasStore(disk, root)) disk.lock(lockPath(root)).release()
  await makeDurableDirectory(disk, clusterPath(root))
  // The last process may have replaced node.json and then failed to sync the directory.
  await disk.syncDirectory(clusterPath(root))
  const lock = disk.lock(lockPath(clusterPath(root)))
  const shardsByWorker = Array.from({ length: workerCount }, () => [])
  return { ...unlocked({ kind: 'cluster', shardsByWorker, nodeId: '' }), release: () => lock.release() }
}

function shardedLayout({ shards, nodeId }: ShardFolder, workerCount: number): Layout {
  return { kind: 'sharded', shardsByWorker: dealShards(shards, workerCount), nodeId }
}

function unlocked(layout: Layout): DataDirectory {
  return { layout, markCreated: async () => {}, release: () => {} }
}

/** Unless its id is configured, a node keeps the one that its directory has. */
export function withStoredNodeId(config: Configuration): Configuration {
  if (config.get('node.id') !== '' || config.get('cluster.coordinator') === '') return config
  const values = new Map(config.values).set('node.id', { ...config.effective('node.id'), value: nodeIdOf(config) })
  return new Configuration(config.file, config.faults, config.notes, values)
}

/** Unless a backend is configured, a server uses the one that its directory has. */
export function withStoredBackend(config: Configuration, disk: Disk): Configuration {
  const key = 'persistence.backend'
  const setting = config.effective(key)
  const path = config.get('persistence.mmap.data_dir')
  const store = [path, shardPath(path, 0)].find((one) => hasStore(disk, one))
  if (setting.origin.kind !== 'default' || store === undefined) return config
  const value = backends.find((name) => name === unlessCorrupt(() => backendOf(disk, store))) ?? setting.value
  return new Configuration(
    config.file,
    config.faults,
    config.notes,
    new Map(config.values).set(key, { ...setting, value }),
  )
}
