/** The credentials of client commands: the password for --url, and a TLS client certificate. */

import { createSecureContext } from 'node:tls'
import { type Credentials, passwordVariable } from '@orbitkv/transfer/targets'
import type { Env } from '../config/load.ts'
import { passphraseFault, readPem, unreadablePem } from '../config/pem.ts'
import { cliErrors } from '../errors.ts'
import type { Context } from './context.ts'
import { ownLogin } from './own-server.ts'

/** Reads the credentials for the --url server from the environment. Throws `cli.tls_file` for an unusable PEM file. */
export function credentialsOf(context: Context, url: string): Credentials {
  const own = ownLogin(context, url)
  const password = context.env[passwordVariable] || own.password
  const tls = own.tls && { identity: createSecureContext(own.tls), checkServerIdentity: own.tls.checkServerIdentity }
  return { ...(password && { password }), ...tls, ...identityOf(context.env) }
}

/** Loads the TLS client certificate that the environment names, if any. Throws `cli.tls_file` if it is unusable. */
export function identityOf({
  ORBIT_CLIENT_CERT_FILE: certFile = '',
  ORBIT_CLIENT_KEY_FILE: keyFile = '',
}: Env): Pick<Credentials, 'identity'> {
  if (certFile === '') return {}
  const cert = readPem(certFile)
  // Without a key file, the certificate file must also hold the private key.
  const key = keyFile === '' ? cert : readPem(keyFile)
  const reason = passphraseFault(keyFile || certFile, key)
  if (reason !== undefined) throw cliErrors.tls_file({ path: keyFile || certFile, reason })
  try {
    return { identity: createSecureContext({ cert, key }) }
  } catch (error) {
    throw unreadablePem(certFile, error)
  }
}
