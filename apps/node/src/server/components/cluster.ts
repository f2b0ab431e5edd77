/**
 * The component that provides a cluster node's shards, used instead of shards.ts. It joins the cluster, which then
 * assigns replicas to this worker.
 */

import { readdir, rm } from 'node:fs/promises'
import {
  ClusterNode,
  defaultShardCount,
  fewerReplicasText,
  GuardedClock,
  type NodeOptions,
  WorkerState,
} from '@orbitkv/cluster'
import { installSnapshot } from '@orbitkv/log'
import { Region } from '@orbitkv/regions'
import { shardBackups } from '@orbitkv/restore'
import { endpointName, shardCountMax } from '@orbitkv/routing'
import { memoryBytes, onProgress, realRandomUint32 } from '@orbitkv/runtime'
import { open, removeWarmFiles, repairStore } from 'orbitkv'
import { storeOptions } from '../../config/store-options.ts'
import { Repository } from '../../directory/backup/repository.ts'
import { clusterPath, nodeIdOf } from '../../directory/cluster.ts'
import { optionsFromRecord } from '../../directory/recorded.ts'
import { accessRegistry } from '../access.ts'
import { renewClusterCertificates } from '../cluster/certificates.ts'
import { clientOptions, configuredPeers } from '../cluster/connect.ts'
import { clusterHandle, clusterOf } from '../cluster/handle.ts'
import { clusterMetrics } from '../cluster/metrics.ts'
import { fewReplicaWarnings, keptReplicaWarnings } from '../cluster/replica-warnings.ts'
import { findSeed } from '../cluster/seed.ts'
import type { Component, WorkerContext, WorkerShare } from '../component.ts'
import { httpExtensions } from '../http-extensions.ts'
import { peerPortOf } from '../listener.ts'
import { nodeWarnings } from '../monitoring/warnings.ts'
import { regionMetrics } from '../region/metrics.ts'
import { assertDeclaredAgree } from '../users/coordinator.ts'
import { checkNewCluster } from '../verdict/target.ts'
import { restartTest } from '../verdict/watch.ts'
import { shareOfMachine } from './shards.ts'

export function share(workerCount: number): WorkerShare<SharedArrayBuffer>[] {
  const { memory } = new WorkerState(workerCount)
  return Array.from({ length: workerCount }, () => ({ data: memory }))
}

export async function start(worker: WorkerContext, memory: SharedArrayBuffer): Promise<Component> {
  const options = await nodeOptions(worker, new WorkerState(worker.workerCount, memory))
  const node = new ClusterNode(options)
  worker.onStop(() => node.stop())
  const busyMsMax = worker.config.get('cluster.stuck_timeout')
  worker.onStop(onProgress(() => node.reportProgress(busyMsMax)))
  worker.shared(clusterHandle).node = node
  const region = new Region(node, { ...options, primary: configuredPeers(worker.config, 'region.primary') })
  worker.onStop(() => region.stop())
  worker.shared(clusterHandle).region = region
  await region.join(worker.signal)
  extendHttp(worker, node)
  if (worker.index === 0) {
    logJoin(worker, node)
    watchReplicas(worker, node, options.path)
  }
  return {
    async joined(listeners) {
      const own = listeners.map(({ redisWorker }, index) => [endpointName('redisWorker', index), redisWorker])
      if (worker.index === 0) await node.advertise({ ...listeners[0], ...Object.fromEntries(own) })
      node.serve()
      region.start()
    },
    leave: (deadlineMs) => node.leave(deadlineMs),
    metrics: () => [...clusterMetrics(node), ...regionMetrics(region)],
  }
}

function logJoin({ config, logger }: WorkerContext, node: ClusterNode): void {
  const { size, replicas } = node.client.config
  const nodes = node.topology().nodes.length
  logger.tell('info', 'joined the cluster', { cluster: node.id, node: node.nodeId, nodes, size, replicas })
  const wanted = config.get('cluster.replicas')
  const isAsked = nodes > replicas || config.effective('cluster.replicas').origin.kind !== 'default'
  if (isAsked && wanted > replicas) logger.log('warn', fewerReplicasText(replicas, wanted))
}

function watchReplicas(worker: WorkerContext, { client }: ClusterNode, path: string): void {
  worker.shared(nodeWarnings).sources.push(async () => {
    const nodes = [...client.metadata.all('nodes').values()].filter(({ state, lost }) => state === 'active' && !lost)
    const counts = { kept: client.config.replicas, wanted: worker.config.get('cluster.replicas'), nodes: nodes.length }
    return [...fewReplicaWarnings(counts), ...(await keptReplicaWarnings(path))]
  })
}

function extendHttp(worker: WorkerContext, node: ClusterNode): void {
  const http = worker.shared(httpExtensions)
  http.nodes = () =>
    node.topology().nodes.flatMap(({ id, endpoints }) => (endpoints.http ? { id, ...endpoints.http } : []))
}

async function nodeOptions(worker: WorkerContext, state: WorkerState): Promise<NodeOptions> {
  const { config, clock, host, logger, index, workerCount } = worker
  const root = config.get('persistence.mmap.data_dir')
  const seed = await findSeed(worker, root)
  const size = config.get('cluster.size')
  const shards =
    seed?.slots.shards.length ?? (config.get('cluster.shards') || defaultShardCount(size, shardCountMax, workerCount))
  const replicas = Math.min(size, config.get('cluster.replicas'))
  const storeClock = new GuardedClock(clock, config.get('cluster.clock_offset_max'))
  const storage = replicaStorage(worker, storeClock, Math.ceil((shards * replicas) / size))
  const machine = { disk: storage.disk, clock: storeClock, randomUint32: realRandomUint32, remove: storage.remove }
  const connections = await clientOptions(config, clock, config.get('cluster.coordinator'))
  renewClusterCertificates(worker, connections)
  return {
    ...connections,
    restartProblem: worker.shared(restartTest),
    warnings: () => worker.shared(nodeWarnings).texts,
    lacksUsers: () => worker.shared(accessRegistry).users.isIncomplete,
    standbyProblem: (shard) => worker.shared(clusterHandle).region?.standbyProblem(shard),
    replicasWanted: config.get('cluster.replicas'),
    nodeId: nodeIdOf(config),
    zone: config.get('node.zone'),
    worker: { index, state },
    listen: { host: config.get('cluster.host'), port: peerPortOf(config, index) },
    advertisedHost: config.get('cluster.advertise') || config.get('cluster.host'),
    peers: configuredPeers(config),
    initial: { size, shards, replicas },
    checkCreation: () => checkNewCluster(worker, seed !== undefined),
    checkJoin: () => assertDeclaredAgree(clusterOf(worker)!, worker.shared(accessRegistry)),
    resources: {
      descriptors: worker.disk.openFilesLeft(),
      memoryBytes: memoryBytes(),
      // Its directory, lock and log, and on mmap the watermark for readers.
      descriptorsPerReplica: config.get('persistence.backend') === 'mmap' ? 4 : 3,
    },
    serviceShards: worker.serviceShards.map(({ id }) => id),
    seed,
    path: clusterPath(root),
    storage,
    backups: config.get('backup.target') ? shardBackups(() => Repository.open(worker, '--to'), machine) : undefined,
    diskMonitor: worker.diskMonitor,
    storeClock,
    host,
    joinTimeoutMs: config.get('cluster.join_timeout'),
    replaceAfterMs: config.get('cluster.replace_after'),
    moveBytesPerSecond: config.get('cluster.move_bytes_per_second'),
    split: {
      operationsPerSecond: config.get('cluster.split_operations_per_second'),
      bytes: config.get('cluster.split_bytes'),
    },
    readLeases: { auto: undefined, on: true, off: false }[config.get('cluster.read_leases')],
    report: logger.tell,
    onFatal: worker.fail,
  }
}

function replicaStorage(
  { config, disk, serviceShards }: WorkerContext,
  clock: GuardedClock,
  replicasPerNode: number,
): NodeOptions['storage'] {
  // The node divides the quota itself, as shards come and go.
  const { storedBytesMax = 0, ...others } = { ...storeOptions(config), ...optionsFromRecord(config) }
  const options = { ...shareOfMachine(others, replicasPerNode), storedBytesMax }
  const reserveDirectory = options.reserveDirectory || clusterPath(config.get('persistence.mmap.data_dir'))
  const warmDirectory = config.get('data_tiering.warm_directory')
  return {
    disk,
    open(shard, path, createIfMissing) {
      const own = { reserveDirectory, ...serviceShards.find(({ id }) => id === shard)?.options }
      return open(path, { ...options, ...own, durability: 'always', replica: true, createIfMissing, clock, disk })
    },
    install: (path, chunks) => installSnapshot(disk, path, chunks),
    salvage: (path, request) => repairStore(path, { ...request, disk }),
    async remove(path) {
      // The path is either a store's directory, or a replica's directory with stores inside it.
      const entries = disk.exists(path) ? await readdir(path, { withFileTypes: true }) : []
      const children = entries.filter((entry) => entry.isDirectory()).map(({ name }) => `${path}/${name}`)
      for (const store of [path, ...children]) await removeWarmFiles(disk, store, warmDirectory)
      await rm(path, { recursive: true, force: true })
    },
  }
}
