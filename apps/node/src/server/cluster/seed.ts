/**
 * Finds the standalone stores in a data directory, which become the initial data of a new cluster. They are copied, and
 * remain usable.
 */

import type { Seed } from '@orbitkv/cluster'
import { hasStore } from '@orbitkv/log/layout'
import { SlotMap } from '@orbitkv/routing'
import { realDisk } from '@orbitkv/runtime'
import { exportStore } from 'orbitkv'
import { hasShards } from '../../directory/sharded.ts'
import { pathOf, readDirectory } from '../../directory/stores.ts'
import type { WorkerContext } from '../component.ts'

export async function findSeed(worker: WorkerContext, root: string): Promise<(Seed & { slots: SlotMap }) | undefined> {
  const disk = realDisk()
  if (!hasShards(disk, root) && !hasStore(disk, root)) return undefined
  const { stores, sharded } = await readDirectory(worker.config)
  const slots = sharded?.slots ?? SlotMap.even(1)
  const paths = new Map(stores.slice(0, slots.shards.length).map((store) => [store.shard, pathOf(root, store)]))
  for (const { id, directory } of worker.serviceShards) {
    if (hasStore(disk, `${root}/${directory}`)) paths.set(id, `${root}/${directory}`)
  }
  return { slots, shards: [...paths.keys()], read: (shard) => exportStore(paths.get(shard)!, { disk }) }
}
