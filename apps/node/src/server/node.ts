/** Starts a single-store server in the calling thread, for programs that embed it. */

import type { MetricsPage } from '@orbitkv/metrics'
import type { RedisServer } from '@orbitkv/redis'
import type { Store } from 'orbitkv'
import type { Listeners, NodeOptions } from './component.ts'
import { redisHandle } from './components/redis.ts'
import { singleStore } from './data-directory.ts'
import { startServer } from './server.ts'
import type { LocalWorker } from './workers/worker.ts'

export type { NodeOptions }

export interface Node {
  readonly store: Store
  readonly redis: RedisServer
  readonly listeners: Listeners
  readonly metrics: MetricsPage | undefined
  /** Lets running requests finish for at most `deadlineMs`, then closes the store. */
  close(deadlineMs: number): Promise<void>
}

/** Opens the store and starts serving it. Throws the errors of `open` and of `startRedis`. */
export async function startNode(options: NodeOptions): Promise<Node> {
  const { workers, listenersByWorker, metrics, close } = await startServer(options, singleStore)
  const { context } = workers[0] as LocalWorker
  const store = context.host.shard(0)!.store as Store
  return { store, redis: context.shared(redisHandle).server!, listeners: listenersByWorker[0]!, metrics, close }
}
