/**
 * What the life test needs of a protocol or product. To add one, implement `Workload` and list it in index.ts.
 *
 * Every write works under its own id, and touches nothing of another. So one read shows which writes a cluster
 * holds, and the model needs to know nothing of the protocol.
 */

import type { Random } from '@orbitkv/base'
import type { Router } from '@orbitkv/routing'
import type { Clock } from '@orbitkv/runtime'
import type { ServiceDefinition } from '@orbitkv/shard'
import type { RedisClient } from '../../cluster/simulated-redis.ts'

/** Hash tags whose slots are spread evenly. They serve as key prefixes, actor ids and instruments. */
export const tags = ['B', 'C', 'D', 'A'] as const

/** A client's connection to one node. */
export interface Connection {
  readonly router: Router
  readonly clock: Clock
  connectRedis(): Promise<RedisClient>
  /** Records that the write is within this revision of a shard. Each reply of the router is recorded already. */
  saw(shard: number, revision: number): void
}

/** Whether a cluster holds all of a write, or only a part of it. */
export type Holdings = Map<string, 'whole' | 'part'>

/** What a client knows of an acknowledged write. */
export interface Receipt {
  /** The names that the write was given, such as `revision 7 of shard 0`. No other write may ever get one of them. */
  readonly positions: readonly string[]
  /** Starts to follow the changes after the write. It must fail once the write is lost, or the client would not notice. */
  readonly resume?: (connection: Connection) => Promise<unknown>
}

export interface Workload {
  readonly name: string
  /** The number of different tags that each write gets. A workload with a shard of its own names it instead. */
  readonly place: { readonly tags: number } | { readonly shard: number }
  readonly services: readonly ServiceDefinition[]
  /** Resolves once the write is acknowledged. */
  write(connection: Connection, id: string, tags: readonly string[]): Promise<Receipt>
  read(connection: Connection): Promise<Holdings>
}

/** Called once for each life, before simulated time starts. */
export type CreateWorkload = (world: { readonly random: Random; readonly clock: Clock }) => Workload | Promise<Workload>

export function wholly(ids: readonly string[]): Holdings {
  return new Map(ids.map((id) => [id, 'whole']))
}
