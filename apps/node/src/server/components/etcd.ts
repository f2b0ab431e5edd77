/** The etcd v3 API component: a dedicated shard, the service that runs on it, and a listener on every worker. */

import type { MessagePort } from 'node:worker_threads'
import { MiB } from '@orbitkv/base'
import { EtcdMetrics, etcdService, etcdStoreOptions, listenEtcd, storeFamilies } from '@orbitkv/etcd'
import type { Family } from '@orbitkv/metrics'
import { etcdShard } from '@orbitkv/routing'
import { type Clock, supportsSharedPorts, type TlsOptions } from '@orbitkv/runtime'
import { etcdDirectory } from '../../config/etcd-keys.ts'
import type { Configuration } from '../../config/load.ts'
import { readTlsFiles } from '../../config/pem.ts'
import { storeOptions } from '../../config/store-options.ts'
import { accessRegistry } from '../access.ts'
import { CertificateRenewal, type CertificateSource } from '../certificates.ts'
import { clusterOf } from '../cluster/handle.ts'
import type { Component, ServiceShard, WorkerContext } from '../component.ts'
import { etcdCluster } from '../etcd-cluster.ts'
import { http2Metrics } from '../http2-metrics.ts'
import { checkPortIsFree, listenerAt, portOf } from '../listener.ts'
import { machineResources } from '../metrics.ts'
import { channelOver, type PeerPorts } from '../workers/ports.ts'
import { limitYoungGeneration } from '../young-generation.ts'

export { sharePortMesh as share } from '../workers/ports.ts'

type Server = Awaited<ReturnType<typeof listenEtcd>>

const countsWaitMs = 2000
const anyAddress = /^(0\.0\.0\.0|::)$/
const sizeKeys = ['store.segment_bytes', 'store.zero_ahead_bytes'] as const

/**
 * The etcd shard's log segment size. It is below the default because the shard holds little data, and the active
 * segment and the preallocated next one both use process memory.
 */
const segmentBytes = 16 * MiB

export function serviceShards(config: Configuration): ServiceShard[] {
  const isSized = sizeKeys.some((key) => config.effective(key).origin.kind !== 'default')
  return [
    { id: etcdShard, directory: etcdDirectory, options: { ...etcdStoreOptions, ...(!isSized && { segmentBytes }) } },
  ]
}

export function start(worker: WorkerContext, ports: PeerPorts = []): Component {
  const { config, router, clock } = worker
  const registry = worker.shared(accessRegistry)
  const retentionMs = config.get('etcd.retention_ms')
  worker.host.register(etcdService({ registry, retentionMs, quotaBytes: (used) => quotaBytes(config, used) }))
  const shardMetrics = (): Family[] => {
    const shard = worker.host.shard(etcdShard)
    return shard === undefined ? [] : storeFamilies(shard.store)
  }
  const isShared = worker.workerCount > 1 && supportsSharedPorts
  const others = ports.flatMap((port) => (port ? [exchangeCounts(port, clock, () => metrics.listenerFamilies())] : []))
  const metrics: EtcdMetrics = new EtcdMetrics(clock, () => Promise.all(others.map((ask) => ask())))
  if (worker.index > 0 && !isShared) return { metrics: shardMetrics }
  let server: Server | undefined
  worker.onStop(() => server?.close())
  return {
    async listen(first) {
      const { host, port: wantedPort, isTls } = portOf(config, 'etcd')!
      const port = first?.etcd?.port ?? wantedPort
      if (isShared && first === undefined) await checkPortIsFree(worker.network, { host, port })
      const tls = isTls ? readTls(config) : undefined
      const scheme = tls ? 'https' : 'http'
      const node = clusterOf(worker)
      /** Returns the client URLs to advertise. `reachableHost` is used if the server listens on a wildcard address. */
      const urlsAt = (reachableHost = host): string[] => {
        const { url } = listenerAt(scheme, { host: anyAddress.test(host) ? reachableHost : host, port: server!.port })
        return (config.get('etcd.advertise_urls') || url).split(/\s*,\s*/)
      }
      server = await listenEtcd({
        host,
        port,
        isShared,
        router,
        clock,
        tls,
        http2: config.get('server.http2'),
        registry,
        metrics,
        log: worker.logger.log,
        limits: {
          requestBytesMax: config.get('etcd.request_bytes_max'),
          txnOperationsMax: config.get('etcd.txn_operations_max'),
          progressIntervalMs: config.get('etcd.progress_interval_ms'),
        },
        cluster: node && etcdCluster(node, scheme),
        clientUrls: ({ localAddress }) => urlsAt(localAddress?.replace(/^::ffff:/, '')),
      })
      if (tls) reloadCertificates(worker, server, tls)
      if (worker.workerCount === 1) limitYoungGeneration(clock, server.closed)
      return {
        etcd: {
          ...listenerAt(scheme, { host, port: server.port }),
          ...(node && { urls: urlsAt(node.advertisedHost) }),
        },
      }
    },
    drain: async (deadlineMs) => server?.close(deadlineMs),
    metrics: () => [...shardMetrics(), ...metrics.nodeFamilies(), ...http2Metrics(server)],
  }
}

/** Returns a function that asks another worker for its counts. If that worker is blocked, its last answer stands. */
function exchangeCounts(port: MessagePort, clock: Clock, own: () => Family[]): () => Promise<Family[]> {
  const channel = channelOver<undefined, Family[]>(port, own)
  let last: Family[] = []
  return () =>
    new Promise((resolve) => {
      const timer = clock.after(countsWaitMs, () => resolve(last))
      const onAnswer = (counts: Family[]): void => {
        timer.cancel()
        last = counts
        resolve(counts)
      }
      channel.call(undefined).then(onAnswer, () => {})
    })
}

function quotaBytes(config: Configuration, usedBytes: number): number {
  const limit = storeOptions(config).storedBytesMax || Number.POSITIVE_INFINITY
  if (config.get('persistence.backend') === 'memory')
    return Math.min(limit, machineResources(undefined).memoryTotalBytes)
  return Math.min(limit, usedBytes + machineResources(config.get('persistence.mmap.data_dir')).storageFreeBytes)
}

/** Under `redis.tls_only`, the Redis certificate stands in for a missing one. */
function tlsPaths({ get }: Configuration): string[] {
  const prefix = get('etcd.tls_cert_file') === '' ? 'redis.tls' : 'etcd.tls'
  return [get(`${prefix}_cert_file`), get(`${prefix}_key_file`), get('etcd.tls_ca_cert_file')]
}

function readTls(config: Configuration): TlsOptions {
  const [certificate, key, authorities] = readTlsFiles(tlsPaths(config))
  return { certificate, key, authorities, clients: config.get('etcd.tls_ca_cert_file') === '' ? 'none' : 'required' }
}

function reloadCertificates(worker: WorkerContext, server: Server, current: TlsOptions): void {
  const source: CertificateSource = {
    name: 'etcd TLS certificates',
    paths: () => tlsPaths(worker.config),
    read: () => readTls(worker.config),
    use: (options) => server.useCertificates(options),
  }
  new CertificateRenewal(worker, source, current)
}
