/** The ports on which a server listens, and the URL of a listening socket. */

import type { Address, Network } from '@orbitkv/runtime'
import { endpointOf } from '../config/endpoint.ts'
import type { ConfigPath } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import type { Listener, WorkerContext } from './component.ts'

/** A port that a server opens. 0 lets the system pick one. */
export interface Port extends Address {
  readonly listener: 'redis' | 'redisWorker' | 'redisTls' | 'peers' | 'http' | 'etcd' | 'orders' | 'metrics'
  /** What messages call it. */
  readonly name: string
  /** The settings that give its port and its host. */
  readonly key: ConfigPath
  readonly hostKey: ConfigPath
  readonly isTls: boolean
  /** Whether a client must show a certificate. */
  readonly needsCertificate: boolean
  /** Whether the server runs without it if its port is taken. */
  readonly isOptional?: boolean
}

/**
 * Every port of a server. The components open these, and the verdict judges them. `isSharded` says whether a server outside a
 * cluster has a sharded directory.
 */
export function portsOf(config: Configuration, isSharded: boolean): Port[] {
  const { get } = config
  const isCluster = get('cluster.coordinator') !== ''
  const isTlsOnly = get('redis.tls_only')
  const clear = { isTls: false, needsCertificate: false }
  const secured = (isTls: boolean) => ({ isTls, needsCertificate: isTls && get('redis.tls_auth_clients') === 'yes' })
  const at = (key: ConfigPath, port: number, own: 'redis.host' | 'http.host' | 'orders.host' = 'redis.host') => {
    const hostKey = get(own) === '' ? 'redis.host' : own
    return { key, port, hostKey, host: get(hostKey) } as const
  }
  const workers = Array.from({ length: get('server.workers') }, (_, index) => index)
  const ownKey = get('server.worker_port') > 0 ? 'server.worker_port' : isCluster ? 'cluster.port' : 'redis.port'
  const ownPort = (index: number): Port => ({
    listener: 'redisWorker',
    name: `Redis worker ${index}`,
    ...at(ownKey, ownRedisPort(config, index)),
    ...secured(isTlsOnly),
  })
  const hasPeerTls = get('cluster.tls_cert_file') !== ''
  const peerPort = (index: number): Port => ({
    listener: 'peers',
    name: `peers of worker ${index}`,
    key: 'cluster.port',
    port: peerPortOf(config, index),
    hostKey: 'cluster.host',
    host: get('cluster.host'),
    isTls: hasPeerTls,
    needsCertificate: hasPeerTls,
  })
  const hasEtcdTls = get('etcd.tls_cert_file') !== '' || isTlsOnly
  const metricsKey = 'monitoring.metrics_endpoint'
  const ports: (Port | false)[] = [
    !isTlsOnly && { listener: 'redis', name: 'Redis', ...at('redis.port', get('redis.port')), ...clear },
    ...(hasOwnRedisPorts(config, isSharded) ? workers.map(ownPort) : []),
    get('redis.tls_port') > 0 && {
      listener: 'redisTls',
      name: 'Redis with TLS',
      ...at('redis.tls_port', get('redis.tls_port')),
      ...secured(true),
    },
    ...(isCluster ? workers.map(peerPort) : []),
    get('http.port') >= 0 && {
      listener: 'http',
      name: 'HTTP',
      ...at('http.port', get('http.port'), 'http.host'),
      ...secured(get('http.tls') || isTlsOnly),
    },
    get('etcd.port') >= 0 && {
      listener: 'etcd',
      name: 'etcd API',
      key: 'etcd.port',
      port: get('etcd.port'),
      hostKey: 'etcd.host',
      host: get('etcd.host'),
      isTls: hasEtcdTls,
      needsCertificate: hasEtcdTls && get('etcd.tls_ca_cert_file') !== '',
    },
    get('orders.file') !== '' &&
      get('orders.port') >= 0 && {
        listener: 'orders',
        name: 'orders',
        ...at('orders.port', get('orders.port'), 'orders.host'),
        ...secured(get('orders.tls') || isTlsOnly),
      },
    get('monitoring.enabled') && {
      listener: 'metrics',
      name: 'metrics',
      key: metricsKey,
      hostKey: metricsKey,
      ...endpointOf(get(metricsKey)),
      ...clear,
      isOptional: config.effective(metricsKey).origin.kind === 'default',
    },
  ]
  return ports.filter((port) => port !== false)
}

/** The port of a listener that a server has at most once. Undefined if the listener is off. */
export function portOf(config: Configuration, listener: 'http' | 'etcd' | 'orders' | 'metrics'): Port | undefined {
  return portsOf(config, false).find((port) => port.listener === listener)
}

/** Whether each worker has a Redis port of its own, beside the shared one. */
export function hasOwnRedisPorts(config: Configuration, isSharded: boolean): boolean {
  return isSharded || config.get('cluster.coordinator') !== ''
}

export function listenerAt(scheme: string, { host, port }: Address): Listener & { readonly url: string } {
  return { host, port, url: `${scheme}://${host.includes(':') ? `[${host}]` : host}:${port}` }
}

/**
 * The kernel lets a shared listener join those of another server, and the two stores would split the clients. So the
 * first worker opens the port alone before it shares it. Two servers that start at the same instant can both pass.
 */
export async function checkPortIsFree(network: Network, address: Address): Promise<void> {
  if (address.port === 0) return
  const exclusive = await network.listen(address, (connection) => connection.destroy())
  await exclusive.close()
}

/** Returns the network on which a worker listens. The first worker checks each port before it shares it. */
export function withPortCheck(network: Network, { index }: WorkerContext): Network {
  if (index > 0) return network
  return {
    ...network,
    async listen(address, onConnection, options) {
      if (options?.isShared) await checkPortIsFree(network, address)
      return network.listen(address, onConnection, options)
    },
  }
}

/** The URL at which a command on the same machine reaches a listener. With TLS, its host must be one that a certificate names. */
export function localUrl(config: Configuration, scheme: string, { host, port }: Address): string | undefined {
  const local = scheme === 'rediss' || scheme === 'https' ? config.get('cluster.advertise') || 'localhost' : '127.0.0.1'
  return listenerAt(scheme, { host: host === '0.0.0.0' || host === '::' ? local : host, port }).url
}

/** The Redis port that belongs to one worker alone. */
export function ownRedisPort(config: Configuration, index: number): number {
  const shared = config.get('redis.port')
  const first = config.get('server.worker_port')
  if (first > 0) return first + index
  if (config.get('cluster.coordinator') === '') return shared === 0 ? 0 : shared + 1 + index
  // In a cluster, these ports follow the peer ports. If they followed the default `redis.port`, they would collide with
  // the peer ports on a node with more than ten workers.
  const peer = config.get('cluster.port')
  return peer === 0 ? 0 : peer + config.get('server.workers') + index
}

export function peerPortOf(config: Configuration, index: number): number {
  const first = config.get('cluster.port')
  return first === 0 ? 0 : first + index
}
