/**
 * The credentials that a command uses for a server's HTTP API. They come from the environment, never from arguments.
 */

import type { ConnectOptions } from 'orbitkv/client'
import { readPem } from '../config/pem.ts'
import { passwordVariable } from '../transfer/targets/resp.ts'
import type { Context } from './context.ts'

export function connectOptions({ env }: Context): ConnectOptions {
  const { [passwordVariable]: password, ORBIT_CLIENT_CERT_FILE: certFile, ORBIT_CLIENT_KEY_FILE: keyFile } = env
  return {
    ...(password && { password }),
    ...(certFile && { tls: { cert: readPem(certFile), key: readPem(keyFile || certFile) } }),
  }
}
