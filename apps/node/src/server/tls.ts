/** The TLS listener of Redis and HTTP. Its certificates are reloaded when their files change, and on CONFIG SET. */

import type { TlsListener } from '@orbitkv/access'
import { type ClientCertificates, createTlsNetwork, type TlsOptions, tooManyHandshakes } from '@orbitkv/runtime'
import { readPem, readPrivateKey } from '../config/pem.ts'
import { cliErrors } from '../errors.ts'
import { accessRegistry } from './access.ts'
import { CertificateRenewal, type CertificateSource } from './certificates.ts'
import type { WorkerContext } from './component.ts'
import { withPortCheck } from './listener.ts'

const certificatesByWord: Readonly<Record<string, ClientCertificates>> = {
  no: 'none',
  optional: 'optional',
  yes: 'required',
}

type Settings = Readonly<Record<'tls-cert-file' | 'tls-key-file' | 'tls-ca-cert-file' | 'tls-auth-clients', string>>

/**
 * Creates the worker's TLS network. Redis and HTTP both get it with `worker.shared(sharedTls)`, so that new
 * certificates reach both. Errors: `cli.tls_file`, `network.tls_unusable`.
 */
export function sharedTls(worker: WorkerContext): TlsListener {
  const { config, logger } = worker
  const port = config.get('redis.tls_port')
  let settings: Settings = {
    'tls-cert-file': config.get('redis.tls_cert_file'),
    'tls-key-file': config.get('redis.tls_key_file'),
    'tls-ca-cert-file': config.get('redis.tls_ca_cert_file'),
    'tls-auth-clients': config.get('redis.tls_auth_clients'),
  }
  const first = optionsOf(settings)
  const network = createTlsNetwork(first, ({ host }, reason) => {
    if (reason === tooManyHandshakes) worker.shared(accessRegistry).clients.turnedAway.tls++
    logger.tell('debug', 'a TLS handshake failed', { host, reason })
  })
  const source: CertificateSource = {
    name: 'TLS certificates',
    paths: () => [settings['tls-cert-file'], settings['tls-key-file'], settings['tls-ca-cert-file']],
    read: () => optionsOf(settings),
    use: (options) => network.use(options),
  }
  const renewal = new CertificateRenewal(worker, source, first)
  const prepare: TlsListener['prepare'] = (changed) => {
    const next = { ...settings, ...changed }
    const options = optionsOf(next)
    renewal.check(options)
    return () => {
      settings = next
      renewal.use(options)
    }
  }
  const isOnly = config.get('redis.tls_only')
  return { network: withPortCheck(network, worker), port, isOnly, settings: () => settings, prepare }
}

function optionsOf(settings: Settings): TlsOptions {
  const authorities = settings['tls-ca-cert-file']
  const word = settings['tls-auth-clients']
  const clients = certificatesByWord[word]
  if (clients === undefined) throw cliErrors.tls_clients({ word })
  // Client certificates require a CA bundle. Without one, any certificate from a public CA would be accepted.
  if (clients !== 'none' && authorities === '') throw cliErrors.tls_authorities({ word })
  return {
    certificate: readPem(settings['tls-cert-file']),
    key: readPrivateKey(settings['tls-key-file']),
    ...(authorities === '' ? {} : { authorities: readPem(authorities) }),
    clients,
  }
}
