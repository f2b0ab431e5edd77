/** The address of the source Redis server. Its display form never includes the password. */

import querystring from 'node:querystring'
import { urlWithoutSecrets } from '@orbitkv/base'
import { cliErrors } from '../errors.ts'
import type { DialAddress } from '../targets/resp.ts'

export interface SourceAddress extends DialAddress {
  /** The user name, or an empty string if none is given. */
  readonly user: string
  readonly password: string
  readonly database: number
  /** Whether the URL names the database, and so deselects the others. */
  readonly namesDatabase: boolean
}

const portDefault = 6379

/** Parses a `redis://` or `rediss://` URL. `password` is used if the URL has none. Throws `cli.source_address`. */
export function parseSourceAddress(text: string, password: string | undefined): SourceAddress {
  const refuse = (problem: string) => cliErrors.source_address({ source: urlWithoutSecrets(text), problem })
  if (!URL.canParse(text)) throw refuse('it cannot be parsed')
  const url = new URL(text)
  if (url.protocol !== 'redis:' && url.protocol !== 'rediss:') throw refuse(`${url.protocol}// is not redis://`)
  if (url.hostname === '') throw refuse('it has no host')
  if (`${url.pathname}${url.search}${url.hash}`.includes('@')) {
    throw refuse('a /, ? or # in the user name or password must be percent-encoded')
  }
  const path = /^\/?(\d{0,5})$/.exec(url.pathname)
  if (path === null) throw refuse(`${url.pathname} is not a database number`)
  const database = Number(path[1] || '0')
  const port = url.port === '' ? portDefault : Number(url.port)
  const host = url.hostname.replace(/^\[(.*)\]$/, '$1')
  return {
    url: `${url.protocol}//${url.hostname}:${port}${database === 0 ? '' : `/${database}`}`,
    host,
    port,
    isSecure: url.protocol === 'rediss:',
    user: querystring.unescape(url.username),
    password: url.password === '' ? (password ?? '') : querystring.unescape(url.password),
    database,
    namesDatabase: path[1] !== '',
  }
}
