/** The assignment of shards to the workers of a server, and where each worker listens. */

import { assert } from '@orbitkv/base'
import type { Address } from '@orbitkv/runtime'

export interface WorkerPlace {
  /** The server of the first shard accepts the worker's connections. */
  readonly shards: readonly number[]
  /** The port that only this worker listens on. */
  readonly address: Address
  /** 40 hexadecimal digits, the same after a restart. */
  readonly id: string
}

export interface Topology {
  readonly shardCount: number
  /** Only workers that have shards. */
  readonly workers: readonly WorkerPlace[]
}

/** The shards of each worker. They are consecutive, so that a worker has one range of slots. */
export function dealShards(shardCount: number, workerCount: number): number[][] {
  assert(workerCount <= shardCount, 'every worker has a shard')
  return Array.from({ length: workerCount }, (_, worker) => {
    const first = Math.ceil((worker * shardCount) / workerCount)
    const next = Math.ceil(((worker + 1) * shardCount) / workerCount)
    return Array.from({ length: next - first }, (_, i) => first + i)
  })
}
