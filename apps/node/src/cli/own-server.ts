/** Lets a command inside a container reach that container's server, whose settings it shares. */

import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { checkServerIdentity, rootCertificates } from 'node:tls'
import { hasCode } from '@orbitkv/base'
import { isInImage } from '../config/image.ts'
import { readPem } from '../config/pem.ts'
import { isClusterNode } from '../directory/cluster.ts'
import { serverRecord } from '../directory/recorded.ts'
import { localUrl } from '../server/listener.ts'
import type { Context } from './context.ts'

type Settings = Pick<Context, 'config' | 'env'>

export interface OwnLogin {
  readonly password?: string
  readonly tls?: {
    readonly ca: string
    readonly cert: string
    readonly key: string
    readonly checkServerIdentity: typeof checkServerIdentity
  }
}

/**
 * The URL that the server has recorded. The settings give it only where there is no record, as on the memory backend.
 * Undefined outside the image, and if the server has no known port for this protocol.
 */
export function ownUrl({ config, env }: Settings, protocol: 'redis' | 'http'): string | undefined {
  // The nodes of `orbit cluster dev` choose their own ports.
  if (!isInImage(env) || existsSync(`${config.get('persistence.mmap.data_dir')}/coordinator`)) return undefined
  const isHttp = protocol === 'http'
  const record = config.get('persistence.backend') === 'memory' ? undefined : serverRecord(config)
  if (record?.redisUrl !== undefined) return isHttp ? record.httpUrl : record.redisUrl
  const isTls = config.get('redis.tls_only') || (isHttp && config.get('http.tls'))
  const port = config.get(isHttp ? 'http.port' : isTls ? 'redis.tls_port' : 'redis.port')
  const host = (isHttp && config.get('http.host')) || config.get('redis.host')
  return port > 0 ? localUrl(config, isTls ? `${protocol}s` : protocol, { host, port }) : undefined
}

/** The URL of the container's cluster node. A store in its directory is only what the cluster was created from. */
export function ownNodeUrl(context: Context, protocol: 'redis' | 'http'): string | undefined {
  const { args, config } = context
  const isNode = config.get('cluster.coordinator') !== '' && isClusterNode(config.get('persistence.mmap.data_dir'))
  return isNode && !args.typed('data') ? ownUrl(context, protocol) : undefined
}

/** The URL of the container's server, if `refusal` says that only that server can use the data. Otherwise throws `refusal`. */
export function ownUrlAfter(context: Context, refusal: unknown, protocol: 'redis' | 'http'): string {
  const isNode = context.config.get('cluster.coordinator') !== ''
  const codes = ['cli.folder_in_use', 'engine.not_supported', ...(isNode ? ['cli.no_store', 'engine.not_a_store'] : [])]
  const url = context.args.typed('data') ? undefined : ownUrl(context, protocol)
  if (url === undefined || !codes.some((code) => hasCode(refusal, code))) throw refusal
  return url
}

/** The server's own password and certificate. Only it and the nodes that it lists ever receive them. */
export function ownLogin(settings: Settings, url: string): OwnLogin {
  if (![ownUrl(settings, 'redis'), ownUrl(settings, 'http')].includes(url.replace(/\/$/, ''))) return {}
  const { config, env } = settings
  const password = config.get('redis.requirepass')
  const login = password === '' ? {} : { password }
  if (!/^(rediss|https):/.test(url) || config.get('redis.tls_cert_file') === '') return login
  const [cert, key] = [readPem(config.get('redis.tls_cert_file')), readPem(config.get('redis.tls_key_file'))]
  const authorities = [config.get('redis.tls_ca_cert_file'), env.NODE_EXTRA_CA_CERTS].flatMap((path) =>
    path ? readPem(path) : [],
  )
  const ca = [cert, ...authorities, ...rootCertificates].join('\n')
  // The server's own certificate identifies it, even if it does not name the local address.
  const check: typeof checkServerIdentity = (host, peer) =>
    peer.raw.equals(new X509Certificate(cert).raw) ? undefined : checkServerIdentity(host, peer)
  return { ...login, tls: { cert, key, ca, checkServerIdentity: check } }
}
