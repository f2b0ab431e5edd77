/** The stores in a data directory: one at the top or one for each shard, and those of services such as etcd. */

import { etcdShard, SlotMap } from '@orbitkv/routing'
import { realDisk } from '@orbitkv/runtime'
import { etcdDirectory } from '../config/etcd-keys.ts'
import type { Configuration } from '../config/load.ts'
import { cliErrors } from '../errors.ts'
import { assertNoShardLost, assertNoShardUnlisted, hasShards, readShardsFile, shardName } from './sharded.ts'

export { total } from '@orbitkv/base'

export interface StoreLocation {
  readonly shard: number
  /** The store's subdirectory in the data directory; empty if the store is the data directory itself. */
  readonly directory: string
}

export interface DataDirectory {
  readonly path: string
  /** The stores for ordinary keys come first, followed by those of services such as etcd. */
  readonly stores: readonly StoreLocation[]
  readonly sharded?: { readonly nodeId: string; readonly slots: SlotMap }
}

const serviceStores: readonly StoreLocation[] = [{ shard: etcdShard, directory: etcdDirectory }]

/**
 * Lists the stores in the configured data directory. With `isDamaged`, a shard whose manifest file is missing is listed
 * instead of causing an error. Errors: `server.shard_missing`, `cli.bad_shards_file`.
 */
export async function readDirectory(config: Configuration, { isDamaged = false } = {}): Promise<DataDirectory> {
  if (config.get('persistence.backend') === 'memory') throw cliErrors.memory_backend()
  const disk = realDisk()
  const path = config.get('persistence.mmap.data_dir')
  const services = serviceStores.filter(({ directory }) => disk.exists(`${path}/${directory}`))
  if (!hasShards(disk, path)) return { path, stores: [{ shard: 0, directory: '' }, ...services] }
  const { shards, nodeId, slots = SlotMap.even(shards) } = readShardsFile(disk, path)
  if (isDamaged) assertNoShardUnlisted(disk, path, slots.shards)
  else await assertNoShardLost(disk, path, slots.shards)
  const stores = slots.shards.map((shard) => ({ shard, directory: shardName(shard) }))
  return { path, stores: [...stores, ...services], sharded: { nodeId, slots } }
}

export function pathOf(root: string, { directory }: Pick<StoreLocation, 'directory'>): string {
  return directory === '' ? root : `${root}/${directory}`
}
