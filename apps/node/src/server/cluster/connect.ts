/** Builds the options with which nodes and commands connect to the coordinator and to peers. */

import type { ClientOptions } from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { connectEtcd } from '@orbitkv/coordination'
import {
  type Address,
  type Clock,
  createTlsNetwork,
  type Network,
  realNetwork,
  realRandomUint32,
} from '@orbitkv/runtime'
import type { ConfigPath } from '../../config/keys.ts'
import type { Configuration } from '../../config/load.ts'
import { readOperatorFile, whyUnreadable } from '../../config/operator-file.ts'

export async function clientOptions(config: Configuration, clock: Clock, endpoints: string): Promise<ClientOptions> {
  const username = config.get('cluster.coordinator_user')
  const rootCertificate = readPem(config, 'cluster.coordinator_ca_cert_file')
  const certChain = readPem(config, 'cluster.coordinator_cert_file')
  const privateKey = readPem(config, 'cluster.coordinator_key_file')
  return {
    clock,
    network: peerNetwork(config),
    randomUint32: realRandomUint32,
    secret: config.get('cluster.secret'),
    previousSecret: config.get('cluster.previous_secret') || undefined,
    electionTimeoutMs: config.get('cluster.election_timeout'),
    coordinator: await connectEtcd({
      endpoints: endpoints.split(','),
      name: config.get('cluster.name'),
      clock,
      auth: username === '' ? undefined : { username, password: config.get('cluster.coordinator_password') },
      tls: rootCertificate && { rootCertificate, ...(certChain && privateKey && { certChain, privateKey }) },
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

function peerNetwork(config: Configuration): Network {
  const [certificate, key = '', authorities = ''] = (['cert', 'key', 'ca_cert'] as const).map((name) =>
    readPem(config, `cluster.tls_${name}_file`)?.toString(),
  )
  return certificate === undefined
    ? realNetwork
    : createTlsNetwork({ certificate, key, authorities, clients: 'required' })
}

function readPem(config: Configuration, key: ConfigPath & `${string}_file`): Buffer | undefined {
  const path = config.get(key)
  try {
    return path === '' ? undefined : readOperatorFile(path)
  } catch (error) {
    throw nodeErrors.unreadable_file({ path, key, reason: whyUnreadable(error) }, error)
  }
}
