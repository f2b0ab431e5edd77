/** The shards of a server outside a cluster: opens this worker's stores and routes calls to the other workers. */

import { type Endpoint, SlotMap } from '@orbitkv/routing'
import { comfortBytes } from '@orbitkv/runtime'
import { EngineStore } from '@orbitkv/store'
import { type OpenOptions, open } from 'orbitkv'
import { storeOptions } from '../../config/store-options.ts'
import { optionsFromRecord } from '../../directory/recorded.ts'
import { shardPath } from '../../directory/sharded.ts'
import type { Component, WorkerContext } from '../component.ts'
import { type PeerPorts, shardChannelOver } from '../workers/ports.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

export async function start(worker: WorkerContext, ports: PeerPorts): Promise<Component> {
  const { config, layout } = worker
  const directory = config.get('persistence.mmap.data_dir')
  connectWorkers(worker, ports)
  const options = shareOfMachine(
    { ...storeOptions(config), ...optionsFromRecord(config) },
    worker.router.slots.shards.length,
  )
  for (const id of layout.shardsByWorker[worker.index]!) {
    await openShard(worker, id, layout.kind === 'single' ? directory : shardPath(directory, id), options)
  }
  for (const shard of worker.index === 0 ? worker.serviceShards : []) {
    await openShard(worker, shard.id, `${directory}/${shard.directory}`, { ...options, ...shard.options })
  }
  return {}
}

function connectWorkers(worker: WorkerContext, ports: PeerPorts): void {
  const { host, layout } = worker
  const endpoints = layout.shardsByWorker.map((_, index): Endpoint => {
    const port = ports[index]
    if (port === undefined) return host
    worker.onStop(() => port.close())
    return shardChannelOver(port, (call) => host.call(call))
  })
  const byShard = layout.shardsByWorker.flatMap((shards, index) => shards.map(() => endpoints[index]))
  // Shards without hash slots, such as the etcd shard, are on worker 0.
  worker.router.locator = { slots: SlotMap.even(byShard.length), locate: (shard) => byShard[shard] ?? endpoints[0] }
}

async function openShard(worker: WorkerContext, id: number, path: string, options: OpenOptions): Promise<void> {
  const disk = options.backend === 'memory' ? {} : { disk: worker.disk }
  const store = await open(path, { ...options, ...disk, clock: worker.clock, progress: worker.recovering })
  worker.onStop(() => {
    worker.host.detach(id)
    return store.close()
  })
  if (store instanceof EngineStore) store.warmUp()
  worker.host.attach(id, store)
}

/** Divides the node's memory and disk limits among its shards. */
export function shareOfMachine(options: OpenOptions, shardCount: number): OpenOptions {
  if (shardCount === 1) return options
  const { storedBytesMax, indexBytesMax, residentBytesMax, cacheBytesMax } = options
  const imageBytesMax = Math.min(options.imageBytesMax ?? Number.POSITIVE_INFINITY, comfortBytes())
  const limits = Object.entries({ storedBytesMax, indexBytesMax, residentBytesMax, cacheBytesMax, imageBytesMax })
  const shares = limits.flatMap(([name, bytes]) =>
    bytes === undefined ? [] : [[name, Math.floor(bytes / shardCount)]],
  )
  return { ...options, ...Object.fromEntries(shares), memoryShares: shardCount }
}
