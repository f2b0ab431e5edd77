/** Builds the options with which nodes and commands connect to the coordinator and to peers. */

import type { ClientOptions } from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { connectEtcd, type EtcdClient, type EtcdOptions } from '@orbitkv/coordination'
import {
  type Address,
  type Clock,
  createTlsNetwork,
  type Network,
  networkErrors,
  realNetwork,
  realRandomUint32,
  type TlsNetwork,
  type TlsOptions,
} from '@orbitkv/runtime'
import type { ConfigPath } from '../../config/keys.ts'
import type { Configuration } from '../../config/load.ts'
import { readOperatorFile, whyUnreadable } from '../../config/operator-file.ts'
import { passphraseFault } from '../../config/pem.ts'

export type TlsPrefix = 'cluster.tls' | 'cluster.coordinator'

export interface Connections extends ClientOptions {
  readonly network: Network | TlsNetwork
  readonly coordinator: EtcdClient
}

export async function clientOptions(config: Configuration, clock: Clock, endpoints: string): Promise<Connections> {
  const username = config.get('cluster.coordinator_user')
  const coordinatorTls = readTls(config, 'cluster.coordinator')
  const peerTls = readTls(config, 'cluster.tls')
  return {
    clock,
    network: peerTls === undefined ? realNetwork : createTlsNetwork(peerTls),
    randomUint32: realRandomUint32,
    secret: config.get('cluster.secret'),
    previousSecret: config.get('cluster.previous_secret') || undefined,
    electionTimeoutMs: config.get('cluster.election_timeout'),
    coordinator: await connectEtcd({
      endpoints: endpoints.split(','),
      name: config.get('cluster.name'),
      clock,
      auth: username === '' ? undefined : { username, password: config.get('cluster.coordinator_password') },
      tls: coordinatorTls && etcdTls(coordinatorTls),
    }),
  }
}

export function configuredPeers(
  config: Configuration,
  key: 'cluster.peers' | 'region.primary' = 'cluster.peers',
): Address[] {
  const peers = config.get(key).matchAll(/\[?([^,\]]+)\]?:(\d+)(?:,|$)/g)
  return Array.from(peers, ([, host, port]) => ({ host, port: Number(port) }))
}

/** Undefined if no file is configured. Without a certificate of its own, `certificate` and `key` are empty. */
export function readTls(config: Configuration, prefix: TlsPrefix): TlsOptions | undefined {
  const [certificate, key = '', authorities] = (['cert', 'key', 'ca_cert'] as const).map((name) =>
    readPem(config, `${prefix}_${name}_file`)?.toString(),
  )
  if (certificate === undefined && authorities === undefined) return undefined
  const reason = passphraseFault(config.get(`${prefix}_key_file`), key)
  if (reason !== undefined) throw networkErrors.tls_unusable({ reason })
  return { certificate: certificate ?? '', key, authorities: authorities ?? '', clients: 'required' }
}

export function etcdTls({ certificate, key, authorities = '' }: TlsOptions): EtcdOptions['tls'] {
  const own = certificate !== '' && { certChain: Buffer.from(certificate), privateKey: Buffer.from(key) }
  return { rootCertificate: Buffer.from(authorities), ...own }
}

function readPem(config: Configuration, key: ConfigPath & `${string}_file`): Buffer | undefined {
  const path = config.get(key)
  try {
    return path === '' ? undefined : readOperatorFile(path)
  } catch (error) {
    throw nodeErrors.unreadable_file({ path, key, reason: whyUnreadable(error) }, error)
  }
}
