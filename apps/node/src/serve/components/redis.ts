/** The Redis protocol on this worker's shards. */

import type { MessagePort } from 'node:worker_threads'
import { mergeFamilies } from '@orbitkv/metrics'
import {
  ClientCount,
  Crossing,
  type Doorbell,
  newRings,
  type RedisOptions,
  type RedisServer,
  type Rings,
  redisConfig,
  startRedis,
  type Topology,
} from '@orbitkv/redis'
import type { Store } from '@orbitkv/store'
import { redisSettings } from '../../config/keys.ts'
import { version } from '../../version.ts'
import { accessOf, accessRegistry } from '../access.ts'
import type { Component, Listeners, WorkerContext, WorkerShare } from '../component.ts'
import { listenerAt } from '../listener.ts'
import { openTlsPort } from '../tls.ts'
import { type PeerPorts, portMesh } from '../workers/ports.ts'

interface RedisShare {
  readonly rings: Rings
  readonly clientCount: SharedArrayBuffer
  readonly doorbells: PeerPorts
}

export function share(workerCount: number): WorkerShare<RedisShare>[] {
  const rings = newRings(workerCount)
  const clientCount = new ClientCount().memory
  return portMesh(workerCount).map((doorbells) => ({
    data: { rings, clientCount, doorbells },
    transfer: doorbells.filter((port) => port !== undefined),
  }))
}

/** The worker's servers; the first accepts its connections. Use through `worker.shared`. */
export function redisServers(): RedisServer[] {
  return []
}

export async function start(worker: WorkerContext, data: RedisShare): Promise<Component> {
  const { config, layout } = worker
  const servers = worker.shared(redisServers)
  const tls = openTlsPort(config, worker.clock, worker.logger)
  worker.onStop(() => tls?.stop())
  const crossing = new Crossing({
    worker: worker.index,
    shards: layout.shardsByWorker,
    rings: data.rings,
    doorbell: (other) => doorbellOf(data.doorbells[other]!),
    later: setImmediate,
  })
  const clientCount = new ClientCount(data.clientCount)
  let topology = topologyOf(worker, [])
  for (const shard of layout.shardsByWorker[worker.index]!) {
    const routing = { shard, topology: () => topology, connect: (to: number) => crossing.connect(to), clientCount }
    const server = await startRedis({
      ...redisOptions(worker, worker.host.shard(shard)!.store),
      ...(servers.length === 0 ? { registry: worker.shared(accessRegistry) } : {}),
      ...(tls === undefined ? {} : { tls: tls.door }),
      ...(layout.kind === 'single' ? {} : { port: ownPort(worker), worker: routing }),
    })
    worker.onStop(() => server.close(0))
    servers.push(server)
    crossing.addServer(shard, server)
  }
  const main = servers[0]!
  worker.onStop(() => main.closeLanes())
  return {
    async listen(first) {
      if (layout.kind !== 'single') await main.listen(first?.redis?.port ?? config.number('redis.port'))
      const scheme = config.get('redis.tls_only') === true ? 'rediss' : 'redis'
      return {
        redis: listenerAt(scheme, main.sharedAddress ?? main.address),
        redisWorker: main.address,
        ...(main.tlsAddress === undefined ? {} : { redisTls: main.tlsAddress }),
      }
    },
    joined(listeners) {
      topology = topologyOf(worker, listeners)
    },
    drain: (deadlineMs) => main.close(deadlineMs),
    connections: () => main.connections,
    metrics(machine) {
      // All shards share the free disk space, so only one reports it.
      const others = { ...machine, storageFreeBytes: 0 }
      return mergeFamilies(servers.map((server, i) => server.families(worker.index + i === 0 ? machine : others)))
    },
  }
}

function redisOptions({ config, network, clock, logger }: WorkerContext, store: Store): RedisOptions {
  return {
    owner: store.owner,
    cache: store,
    network,
    clock,
    host: config.text('redis.host'),
    port: config.number('redis.port'),
    limits: redisConfig.parse(redisSettings((path) => config.get(path))),
    access: accessOf(config),
    info: () => ({ version, store: store.stats() }),
    snapshot: (at) => store.snapshot({ at }),
    watch: (keyspace, watched, ready) => store.watcher(keyspace, watched, ready),
    log: logger.log,
    debugStore: store,
    // Signals reach the process from a worker thread too.
    shutdown: () => void process.kill(process.pid, 'SIGTERM'),
  }
}

function ownPort({ config, index }: WorkerContext): number {
  const shared = config.number('redis.port')
  const first = config.number('server.worker_port')
  if (first > 0) return first + index
  return shared === 0 ? 0 : shared + 1 + index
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
