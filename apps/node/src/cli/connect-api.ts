/** Connects a command to a server's HTTP API. The credentials come from the environment, never from arguments. */

import { passwordVariable } from '@orbitkv/transfer/targets'
import { type Client, type ConnectOptions, connect } from 'orbitkv/client'
import { readPem, readPrivateKey } from '../config/pem.ts'
import type { Context } from './context.ts'
import { defaultUrl, urlOf } from './flags.ts'
import { ownLogin, ownUrl } from './own-server.ts'

type Call = Parameters<Client['api']['call']>[0]

export const apiUrlOf = (context: Context): string =>
  urlOf(context.args, 'http') ?? ownUrl(context, 'http') ?? defaultUrl

/** If `url` came from a server's list of nodes, `listedBy` is that server, whose login is valid on them too. */
export function connectApi(
  context: Context,
  options?: ConnectOptions,
  url = apiUrlOf(context),
  listedBy = url,
): Promise<Client> {
  const { ORBIT_CLIENT_CERT_FILE: certFile, ORBIT_CLIENT_KEY_FILE: keyFile, [passwordVariable]: password } = context.env
  const tls = certFile && { cert: readPem(certFile), key: readPrivateKey(keyFile || certFile) }
  // A password that is meant for TLS must not go out in plain text.
  const own = ownLogin(context, listedBy.startsWith('https:') && !url.startsWith('https:') ? url : listedBy)
  const check = own.tls && { checkServerIdentity: own.tls.checkServerIdentity }
  return connect(url, { ...own, ...(password && { password }), ...(tls && { tls: { ...tls, ...check } }), ...options })
}

/** Makes one call on the node that the command names, or on one that it lists at `url`, and on no other. */
export async function callNode<Reply>(context: Context, call: Call, timeout?: number, url?: string): Promise<Reply> {
  const client = await connectApi(
    context,
    { discover: false, ...(timeout && { timeout, attemptTimeout: timeout }) },
    url,
    apiUrlOf(context),
  )
  return client.api.call<Reply>(call).finally(() => client.close())
}
