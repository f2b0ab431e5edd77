/** Offers the standalone stores in a data directory as the origin of a new cluster. They are copied, and stay usable. */

import type { Seed } from '@orbitkv/cluster'
import { realDisk } from '@orbitkv/runtime'
import { exportStore } from 'orbitkv'
import type { WorkerContext } from '../serve/component.ts'
import { hasShards, openShardFolder, shardPath } from '../serve/workers/shard-folder.ts'

/** `slotShards` counts the shards that own slots. Throws `disk.locked` while a server has the stores open. */
export async function findSeed(
  worker: WorkerContext,
  root: string,
): Promise<(Seed & { slotShards: number }) | undefined> {
  const disk = realDisk()
  const paths = new Map<number, string>()
  if (hasShards(disk, root)) {
    const { shards, lock } = await openShardFolder(disk, root, { workers: 1, shards: 0, now: worker.clock.now() })
    lock.release()
    for (let shard = 0; shard < shards; shard++) paths.set(shard, shardPath(root, shard))
  } else if (disk.exists(`${root}/orbit.json`)) {
    disk.lock(`${root}/lock`).release()
    paths.set(0, root)
  } else return undefined
  const slotShards = paths.size
  for (const { id, directory } of worker.serviceShards) {
    if (disk.exists(`${root}/${directory}/orbit.json`)) paths.set(id, `${root}/${directory}`)
  }
  return { slotShards, shards: [...paths.keys()], read: (shard) => exportStore(paths.get(shard)!, { disk }) }
}
