/** Runs a private Redis server on loopback over a data directory for the duration of an import. */

import { Crossing, hostRedis, newRings, type RedisServer, redisConfig } from '@orbitkv/redis'
import { Router, SlotMap } from '@orbitkv/routing'
import { type Address, realNetwork } from '@orbitkv/runtime'
import { ShardHost } from '@orbitkv/shard'
import type { Store } from 'orbitkv'
import { redisSettings } from '../../../config/keys.ts'
import { version } from '../../../version.ts'
import type { Context } from '../../context.ts'

export async function withLocalServer<Result>(
  { clock, config }: Context,
  stores: readonly Store[],
  password: string,
  use: (address: Address) => Promise<Result>,
): Promise<Result> {
  const router = new Router({ slots: SlotMap.even(stores.length), locate: () => host }, clock)
  // Background errors can be ignored: a store that has failed also rejects the import's next write.
  const host: ShardHost = new ShardHost({ clock, router, onError: () => undefined })
  for (const [shard, store] of stores.entries()) host.attach(shard, store)
  const shards = [...stores.keys()]
  const crossing = new Crossing({
    worker: 0,
    shards: [shards],
    rings: newRings(1),
    doorbell: () => ({ ring: () => undefined, onRing: () => undefined }),
    later: setImmediate,
  })
  const topology = {
    shardCount: shards.length,
    workers: [{ shards, address: { host: '', port: 0 }, id: '0'.repeat(40) }],
  }
  const worker = { shard: 0, topology: () => topology, connect: (shard: number) => crossing.connect(shard) }
  let server: RedisServer | undefined
  try {
    server = await hostRedis(host, {
      version,
      network: realNetwork,
      clock,
      port: 0,
      limits: redisConfig.parse(redisSettings(config.get)),
      access: { password },
      ...(shards.length > 1 ? { worker } : {}),
    })
    for (const shard of shards) crossing.addServer(shard, server)
    await server.listen()
    return await use(server.address)
  } finally {
    await server?.close()
    server?.closeLanes()
    host.stop()
  }
}
