/**
 * The TLS listener's certificates. They are loaded from files, and reloaded when the files change or on CONFIG SET.
 *
 * Invariant: invalid files leave the previous certificates in use, and are logged once per change. The files are
 * polled, because not every file system sends change notifications.
 */

import { statSync } from 'node:fs'
import type { TlsListener } from '@orbitkv/access'
import { second } from '@orbitkv/base'
import { type ClientCertificates, createTlsNetwork, type Timer, type TlsOptions } from '@orbitkv/runtime'
import { readPem } from '../config/pem.ts'
import { cliErrors } from '../errors.ts'
import type { WorkerContext } from './component.ts'

const pollMs = 2 * second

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
  const { config, clock, logger } = worker
  const port = config.get('redis.tls_port')
  let settings: Settings = {
    'tls-cert-file': config.get('redis.tls_cert_file'),
    'tls-key-file': config.get('redis.tls_key_file'),
    'tls-ca-cert-file': config.get('redis.tls_ca_cert_file'),
    'tls-auth-clients': config.get('redis.tls_auth_clients'),
  }
  const network = createTlsNetwork(optionsOf(settings), ({ host }, reason) =>
    logger.tell('debug', 'a TLS handshake failed', { host, reason }),
  )
  let seen = fingerprintOf(settings)
  const prepare: TlsListener['prepare'] = (changed) => {
    const next = { ...settings, ...changed }
    const options = optionsOf(next)
    // Validate the new files before changing anything. This throws if the key does not match its certificate.
    createTlsNetwork(options)
    return () => {
      network.use(options)
      settings = next
      seen = fingerprintOf(next)
    }
  }
  const poll = (): void => {
    const now = fingerprintOf(settings)
    if (now !== seen) {
      seen = now
      try {
        prepare({})()
        logger.tell('info', 'reloaded the TLS certificates')
      } catch (error) {
        logger.log('warn', 'cannot reload the TLS certificates; the previous ones stay in use', error)
      }
    }
    timer = clock.after(pollMs, poll)
  }
  let timer: Timer = clock.after(pollMs, poll)
  worker.onStop(() => timer.cancel())
  return { network, port, isOnly: config.get('redis.tls_only'), settings: () => settings, prepare }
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
    key: readPem(settings['tls-key-file']),
    ...(authorities === '' ? {} : { authorities: readPem(authorities) }),
    clients,
  }
}

/** A fingerprint of the files' metadata. A missing file also counts as a change. */
function fingerprintOf(settings: Settings): string {
  const paths = [settings['tls-cert-file'], settings['tls-key-file'], settings['tls-ca-cert-file']]
  return paths
    .filter((path) => path !== '')
    .map((path) => {
      const stats = statSync(path, { throwIfNoEntry: false })
      return stats === undefined ? 'gone' : `${stats.mtimeMs} ${stats.ino} ${stats.size}`
    })
    .join(', ')
}
