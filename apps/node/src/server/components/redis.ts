/** The Redis protocol on this worker's shards. */

import type { MessagePort } from 'node:worker_threads'
import {
  ClientCount,
  Crossing,
  type Doorbell,
  type HostedRedisOptions,
  hostRedis,
  newRings,
  newRunId,
  type RedisServer,
  type Rings,
  redisCluster,
  redisConfig,
  type Topology,
} from '@orbitkv/redis'
import { supportsSharedPorts } from '@orbitkv/runtime'
import { redisSettings } from '../../config/keys.ts'
import { version } from '../../version.ts'
import { accessRegistry } from '../access.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, Listeners, WorkerContext, WorkerShare } from '../component.ts'
import { jobs } from '../jobs.ts'
import { hasOwnRedisPorts, listenerAt, ownRedisPort, withPortCheck } from '../listener.ts'
import { requestStop } from '../stop-request.ts'
import { sharedTls } from '../tls.ts'
import { type PeerPorts, portMesh } from '../workers/ports.ts'

interface RedisShare {
  readonly runId: string
  readonly rings: Rings
  readonly clientCount: SharedArrayBuffer
  readonly doorbells: PeerPorts
}

export function share(workerCount: number): WorkerShare<RedisShare>[] {
  const runId = newRunId()
  const rings = newRings(workerCount)
  const clientCount = new ClientCount().memory
  return portMesh(workerCount).map((doorbells) => ({
    data: { runId, rings, clientCount, doorbells },
    transfer: doorbells.filter((port) => port !== undefined),
  }))
}

/** Holds the worker's Redis server once it has started. Components get it with `worker.shared(redisHandle)`. */
export function redisHandle(): { server?: RedisServer } {
  return {}
}

export async function start(worker: WorkerContext, data: RedisShare): Promise<Component> {
  const { config, layout, index } = worker
  const node = clusterOf(worker)
  let topology = topologyOf(worker, [])
  const isSharded = layout.kind === 'sharded'
  const hasOwnPort = hasOwnRedisPorts(config, isSharded)
  const server = isSharded
    ? await startSharded(worker, data, () => topology)
    : await hostRedis(worker.host, {
        ...redisOptions(worker, data),
        ...(hasOwnPort && { port: ownRedisPort(config, index) }),
        ...(node && { cluster: redisCluster(node, new ClientCount(data.clientCount)) }),
      })
  worker.shared(redisHandle).server = server
  worker.onStop(() => server.close(0))
  worker.onStop(() => server.closeLanes())
  return {
    async listen(first) {
      const sharedPort = first?.redis?.port ?? config.get('redis.port')
      await server.listen(hasOwnPort && usesSharedPorts(worker) ? sharedPort : undefined)
      const scheme = config.get('redis.tls_only') ? 'rediss' : 'redis'
      return {
        redis: listenerAt(scheme, server.sharedAddress ?? server.address),
        redisWorker: server.address,
        ...(server.tlsAddress === undefined ? {} : { redisTls: server.tlsAddress }),
      }
    },
    joined(listeners) {
      topology = topologyOf(worker, listeners)
    },
    drain: (deadlineMs) => server.close(deadlineMs),
    connections: () => server.connections,
    // All workers share the free disk space, so only one reports it.
    metrics: (machine) => server.families(index === 0 ? machine : { ...machine, storageFreeBytes: 0 }),
  }
}

async function startSharded(worker: WorkerContext, data: RedisShare, topology: () => Topology): Promise<RedisServer> {
  const { shardsByWorker } = worker.layout
  const shards = shardsByWorker[worker.index]!
  const crossing = new Crossing({
    worker: worker.index,
    shards: shardsByWorker,
    rings: data.rings,
    doorbell: (other) => doorbellOf(data.doorbells[other]!),
    later: setImmediate,
  })
  const clientCount = new ClientCount(data.clientCount)
  const server = await hostRedis(worker.host, {
    ...redisOptions(worker, data),
    port: ownRedisPort(worker.config, worker.index),
    worker: { shard: shards[0]!, topology, connect: (to) => crossing.connect(to), clientCount },
  })
  for (const shard of shards) crossing.addServer(shard, server)
  return server
}

function redisOptions(worker: WorkerContext, { runId }: RedisShare): HostedRedisOptions {
  const { config, clock, logger } = worker
  const tls = config.get('redis.tls_port') === 0 ? undefined : worker.shared(sharedTls)
  return {
    version,
    runId,
    hasOnlyOwnPort: !usesSharedPorts(worker),
    network: withPortCheck(worker.network, worker),
    clock,
    host: config.get('redis.host'),
    port: config.get('redis.port'),
    limits: redisConfig.parse(redisSettings(config.get)),
    registry: worker.shared(accessRegistry),
    ...(tls === undefined ? {} : { tls: usesSharedPorts(worker) ? tls : { ...tls, port: 0 } }),
    log: logger.log,
    backup: (args) => worker.shared(jobs).backupCommand(args),
    verify: (args) => worker.shared(jobs).verifyCommand(args),
    services: [
      ...(config.get('etcd.port') >= 0 ? ['etcd'] : []),
      ...(config.get('actors.module') !== '' ? ['actors'] : []),
      ...(config.get('orders.file') !== '' ? ['orders'] : []),
    ],
    shutdown: requestStop,
  }
}

function usesSharedPorts({ index }: WorkerContext): boolean {
  return supportsSharedPorts || index === 0
}

function topologyOf({ layout, router }: WorkerContext, listeners: readonly Listeners[]): Topology {
  return {
    shardCount: router.slots.shards.length,
    workers: layout.shardsByWorker.map((shards, index) => ({
      shards,
      address: listeners[index]?.redisWorker ?? { host: '', port: 0 },
      id: `${layout.nodeId}${index.toString(16).padStart(8, '0')}`,
    })),
  }
}

function doorbellOf(port: MessagePort): Doorbell {
  const doorbell: Doorbell = { ring: () => port.postMessage(0), onRing: () => {} }
  port.on('message', () => doorbell.onRing())
  return doorbell
}
