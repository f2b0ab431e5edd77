/** Builds the argument of `authenticate` from the JSON text that the shard sends. */

import querystring from 'node:querystring'
import type { AuthenticationRequest } from '../api/types.ts'

export function authenticationRequestOf(input: string): AuthenticationRequest {
  const { headers: text, ...sender } = JSON.parse(input)
  const headers: Record<string, string> | undefined = text && JSON.parse(text)
  // They are not enumerable, so that a hook that returns its argument does not put cookies into the stored caller.
  return Object.defineProperties(sender, {
    request: { get: () => headers && requestOf(headers) },
    cookies: { get: () => cookiesOf(headers?.cookie ?? '') },
  })
}

function requestOf(headers: Record<string, string>): Request {
  const scheme = headers['x-forwarded-proto'] === 'https' ? 'https' : 'http'
  return new Request(URL.parse(headers.origin ?? `${scheme}://${headers.host}`) ?? 'http://localhost', { headers })
}

/** Of two cookies with one name, a browser sends the more specific one first. */
function cookiesOf(header: string): Record<string, string> {
  const cookies: Record<string, string> = Object.create(null)
  for (const pair of header.split(';')) {
    const [name, ...parts] = pair.split('=')
    const value = parts.join('=').trim()
    if (parts.length > 0) cookies[name.trim()] ??= querystring.unescape(value.replace(/^"(.*)"$/, '$1'))
  }
  return cookies
}
