/** The port and the URL of a listening socket. */

import type { Address, Network } from '@orbitkv/runtime'
import type { Configuration } from '../config/load.ts'
import type { Listener, WorkerContext } from './component.ts'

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
