/** Renews a node's certificates for its peers and for the coordinator when their files change. */

import { X509Certificate } from 'node:crypto'
import type { TlsOptions } from '@orbitkv/runtime'
import { CertificateRenewal } from '../certificates.ts'
import type { WorkerContext } from '../component.ts'
import { type Connections, etcdTls, readTls, type TlsPrefix } from './connect.ts'

export function renewClusterCertificates(worker: WorkerContext, { network, coordinator }: Connections): void {
  const { config } = worker
  const renew = (prefix: TlsPrefix, use: (next: TlsOptions, first: TlsOptions) => void): void => {
    const first = readTls(config, prefix)
    if (first === undefined) return
    const source = {
      name: `certificates in ${prefix}_${first.certificate === '' ? 'ca_cert' : 'cert'}_file`,
      isNeededToJoin: true,
      paths: () => (['cert', 'key', 'ca_cert'] as const).map((name) => config.get(`${prefix}_${name}_file`)),
      read: () => readTls(config, prefix) ?? first,
      use: (next: TlsOptions) => use(next, first),
    }
    new CertificateRenewal(worker, source, first)
  }
  renew('cluster.coordinator', (next) => {
    if (certificatesIn(next.authorities).length === 0) throw new Error('the CA bundle has no PEM certificate')
    coordinator.useTls(etcdTls(next))
  })
  renew('cluster.tls', (next, first) => {
    // Open connections would hide until the next restart that the peers refuse the certificate.
    if (isSigned(first) && !isSigned(next)) throw new Error('no authority in cluster.tls_ca_cert_file has signed it')
    if ('use' in network) network.use(next)
  })
}

function isSigned({ certificate, authorities }: TlsOptions): boolean {
  const signers = certificatesIn(authorities)
  return certificatesIn(certificate).some((one) => signers.some(({ publicKey }) => one.verify(publicKey)))
}

function certificatesIn(pem = ''): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*-----END [^-]*-----/g) ?? []
  return blocks.map((block) => new X509Certificate(block))
}
