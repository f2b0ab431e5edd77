/** Finds the combinations of valid settings with which a start fails, whatever the data directory holds. */

import { endpointOf } from '../config/endpoint.ts'
import type { ConfigPath } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import { cliErrors } from '../errors.ts'
import { ownRedisPort } from './listener.ts'

export interface Refusal {
  /** The setting that causes it. */
  readonly key: ConfigPath
  readonly error: Error
}

type Port = readonly [key: ConfigPath, host: string, port: number, name?: string]

const portMax = 65_535

/** `isSharded` says whether a server outside a cluster would have several shards. */
export function settingsRefusal(config: Configuration, isSharded: boolean): Refusal | undefined {
  return portRefusal(portsOf(config, isSharded)) ?? tlsRefusal(config)
}

function portRefusal(ports: readonly Port[]): Refusal | undefined {
  for (const [index, [key, host, port, name = key]] of ports.entries()) {
    if (port > portMax) return { key, error: new Error(`${name} would be ${port}, but the last port is ${portMax}`) }
    const other = ports.slice(0, index).find((one) => one[2] === port && sharesAddress(one[1], host))
    if (other === undefined) continue
    return { key, error: new Error(`${other[3] ?? other[0]} and ${name} both use port ${port}; change one of them`) }
  }
  return undefined
}

function sharesAddress(one: string, other: string): boolean {
  const covers = (wide: string, host: string): boolean => wide === '::' || (wide === '0.0.0.0' && !host.includes(':'))
  return one === other || covers(one, other) || covers(other, one)
}

/** The fixed ports on which a server must listen. */
function portsOf(config: Configuration, isSharded: boolean): Port[] {
  const { get } = config
  const host = get('redis.host')
  const isCluster = get('cluster.coordinator') !== ''
  const workers = Array.from({ length: get('server.workers') }, (_, index) => index)
  const hasOwnPorts = isCluster
    ? workers.length > 1 || get('redis.compatible') || get('redis.scope_by_port')
    : isSharded
  const ownKey = get('server.worker_port') > 0 ? 'server.worker_port' : isCluster ? 'cluster.port' : 'redis.port'
  const ownPorts = (hasOwnPorts ? workers : []).map(
    (index): Port => [ownKey, host, ownRedisPort(config, index), `the Redis port of worker ${index}`],
  )
  const peerPorts = (isCluster && get('cluster.port') > 0 ? workers : []).map(
    (index): Port => ['cluster.port', get('cluster.host'), get('cluster.port') + index],
  )
  const metrics = endpointOf(get('monitoring.metrics_endpoint'))
  // A server runs without its metrics if their default port is taken.
  const needsMetrics =
    get('monitoring.enabled') && config.effective('monitoring.metrics_endpoint').origin.kind !== 'default'
  const ports: Port[] = [
    ['redis.port', host, get('redis.tls_only') ? 0 : get('redis.port')],
    ...(get('redis.tls_only') ? [] : ownPorts),
    ['redis.tls_port', host, get('redis.tls_port')],
    ...peerPorts,
    ['http.port', get('http.host') || host, get('http.port')],
    ['etcd.port', get('etcd.host'), get('etcd.port')],
    ['orders.port', get('orders.host') || host, get('orders.file') === '' ? 0 : get('orders.port')],
    ['monitoring.metrics_endpoint', metrics.host, needsMetrics ? metrics.port : 0],
  ]
  return ports.filter(([, , port]) => port > 0)
}

function tlsRefusal({ get }: Configuration): Refusal | undefined {
  const word = get('redis.tls_auth_clients')
  if (get('http.port') >= 0 && get('http.tls') && word !== 'no' && get('redis.tls_ca_cert_file') === '')
    return { key: 'http.tls', error: cliErrors.tls_authorities({ word }) }
  const servesOrders = get('orders.file') !== '' && get('orders.port') >= 0
  if (servesOrders && get('orders.tls') && (get('redis.tls_cert_file') === '' || get('redis.tls_key_file') === ''))
    return { key: 'orders.tls', error: new Error('orders.tls needs redis.tls_cert_file and redis.tls_key_file') }
  return undefined
}
