/** The two ways to start a Redis server: on one store, or on the shards of a shard host. */

import type { Service, ServiceDefinition, Shard, ShardHost } from '@orbitkv/shard'
import type { Participant } from '@orbitkv/transactions'
import type { ExternalKeyEvent } from '../notifications/notifications.ts'
import { luaModule } from '../scripts/lua-module.ts'
import { ClusterPlacement } from '../workers/cluster-placement.ts'
import { type Placement, workerPlacement } from '../workers/placement.ts'
import { type RedisRequest, serviceName, type Work } from '../workers/shard-messages.ts'
import { CrossShardService } from './cross-shard-service.ts'
import type { HostedRedisOptions, RedisOptions, RedisServer } from './options.ts'
import type { ShardSource } from './redis-shard.ts'
import { Server } from './server.ts'

/**
 * Serves one store, and listens. Fails with `redis.not_loopback`, `config.invalid`,
 * `access.bad_file`, `network.address_in_use` or `network.address_refused`.
 */
export async function startRedis(options: RedisOptions): Promise<RedisServer> {
  const { owner, info } = options
  const server = new Server(options, info().version, await luaModule(), undefined)
  const stats = () => info().store
  server.attach({
    ...options,
    id: 0,
    epoch: 0,
    isLeader: true,
    stats,
    publishedRevision: () => owner.revision,
  })
  await server.listen()
  return server
}

interface RedisService extends Service<RedisRequest>, Participant<Work> {
  notify(events: readonly ExternalKeyEvent[]): void
}

const services = new WeakMap<ShardHost, ServiceDefinition<RedisService>>()

/**
 * Serves the shards of a shard host, and follows them as they change between leader and follower. The caller must call
 * `listen`. Transactions across shards require the host's `transactionService`.
 */
export async function hostRedis(host: ShardHost, options: HostedRedisOptions): Promise<RedisServer> {
  const { worker, cluster, clock } = options
  const lua = await luaModule()
  const placement: Placement | undefined =
    cluster === undefined
      ? worker && workerPlacement(worker, host.router)
      : new ClusterPlacement(cluster, host.router, clock, () => server)
  const server: Server = new Server(options, options.version, lua, placement)
  host.onSlowCall = (description, ms) => server.timings.slowTurns.noteRequest(ms, description)
  server.scripts.onBusy = (remainingMs) => host.onBusy(remainingMs)
  const service: ServiceDefinition<RedisService> = {
    name: serviceName,
    onFollowers: true,
    start(hosted) {
      const shard = server.attach(sourceOf(hosted))
      const crossShard = new CrossShardService(hosted, shard, server.parts)
      const stop = (): void => {
        crossShard.endWaits()
        server.detach(shard)
      }
      return {
        call: (request, call) => crossShard.call(request, call),
        // Each shard's vote refuses the commands that write.
        isWrite: () => false,
        vote: (work) => crossShard.vote(work),
        apply: (work, records) => crossShard.apply(work, records),
        sweep: () => crossShard.sweep(),
        notify: (events) => shard.notify(events),
        async drain() {
          stop()
          // Ignore a failure of this commit: each pending reply has already requested its own commit and reports its
          // own error.
          await Promise.all([hosted.commit().catch(() => {}), server.handOverScans(shard)])
        },
        stop,
      }
    },
  }
  services.set(host, service)
  host.register(service)
  return server
}

/** Sends keyspace notifications for committed writes that another protocol made to the default keyspace. */
export function notifyKeyEvents(host: ShardHost, shard: number, events: readonly ExternalKeyEvent[]): void {
  const service = services.get(host)
  if (service !== undefined) host.service(shard, service)?.notify(events)
}

function sourceOf(hosted: Shard): ShardSource {
  const { id, epoch, role, store } = hosted
  return {
    hosted,
    id,
    epoch,
    isLeader: role === 'leader',
    owner: store.owner,
    cache: store,
    debugStore: store,
    stats: () => store.stats(),
    publishedRevision: () => store.publishedRevision,
    snapshot: (at) => store.snapshot({ at }),
    watch: (keyspace, options, ready) => store.watcher(keyspace, options, ready),
  }
}
