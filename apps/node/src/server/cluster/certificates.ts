/** Renews a node's certificates for its peers and for the coordinator when their files change. */

import type { TlsOptions } from '@orbitkv/runtime'
import type { Configuration } from '../../config/load.ts'
import { parseBundle } from '../../config/pem.ts'
import { CertificateRenewal } from '../certificates.ts'
import type { WorkerContext } from '../component.ts'
import { type Connections, etcdTls, readTls, type TlsPrefix } from './connect.ts'

/** Each node both accepts and opens connections. */
const peerUsages = { serverAuth: '1.3.6.1.5.5.7.3.1', clientAuth: '1.3.6.1.5.5.7.3.2' }

export function renewClusterCertificates(worker: WorkerContext, { network, coordinator }: Connections): void {
  const { config } = worker
  const renew = (prefix: TlsPrefix, use: (next: TlsOptions) => void): void => {
    const first = readTls(config, prefix)
    if (first === undefined) return
    const source = {
      name: `certificates in ${prefix}_${first.certificate === '' ? 'ca_cert' : 'cert'}_file`,
      isNeededToJoin: true,
      paths: () => (['cert', 'key', 'ca_cert'] as const).map((name) => config.get(`${prefix}_${name}_file`)),
      read: () => readTls(config, prefix) ?? first,
      use,
    }
    new CertificateRenewal(worker, source, first)
  }
  renew('cluster.coordinator', (next) => coordinator.useTls(etcdTls(next)))
  const faultsAtStart = peerFaults(config)
  for (const fault of worker.index === 0 ? faultsAtStart : [])
    worker.logger.log('warn', `other nodes may refuse cluster.tls_cert_file: ${fault}`)
  renew('cluster.tls', (next) => {
    // Open connections would hide until the next restart that the peers refuse the certificate.
    const fault = peerFaults(config, next).find((one) => !faultsAtStart.includes(one))
    if (fault !== undefined) throw new Error(fault)
    if ('use' in network) network.use(next)
  })
}

/** Why nodes with the same authorities would refuse this node's certificate. */
export function peerFaults(
  config: Configuration,
  tls: TlsOptions | undefined = readTls(config, 'cluster.tls'),
): string[] {
  const [own] = parseBundle(tls?.certificate ?? '').certificates
  if (tls === undefined || own === undefined) return []
  const faults = isSigned(tls) ? [] : ['no authority in cluster.tls_ca_cert_file has signed it']
  for (const [usage, id] of Object.entries(peerUsages))
    if (own.keyUsage?.includes(id) === false) faults.push(`its extended key usage lacks ${usage}`)
  const host = config.get('cluster.advertise') || config.get('cluster.host')
  if (process.getBuiltinModule('node:tls').checkServerIdentity(host, own.toLegacyObject()) !== undefined)
    faults.push(`it does not name ${host}, which this node advertises`)
  return faults
}

function isSigned({ certificate, authorities = '' }: TlsOptions): boolean {
  const signers = parseBundle(authorities).certificates
  return parseBundle(certificate).certificates.some((one) => signers.some(({ publicKey }) => one.verify(publicKey)))
}
