/** Runs `authenticate` on the JSON text that the shard sends. */

import querystring from 'node:querystring'
import { hasCode, warnOnce } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { encodeJson } from '../api/json.ts'
import type { AuthenticationRequest } from '../api/types.ts'
import { failureOf, isOutage } from '../failure.ts'
import { labelOf } from '../protocol.ts'
import type { LoadedType } from './loaded-type.ts'

/** Resolves to the caller. An open stream keeps its `ticketHolder` if the hook judges it by its credentials. */
export async function runAuthenticate(type: LoadedType, input: string): Promise<string> {
  const { headers, ticketHolder, ...sender } = JSON.parse(input)
  const request = withHeaders(sender, headers)
  if (ticketHolder === undefined) return callerOf(type, request)
  // Credentials that the hook ignores must not let a stream outlast its cookie.
  const { credentials } = request
  let isTicket = false
  Object.defineProperty(request, 'credentials', {
    get() {
      isTicket = true
      return credentials
    },
  })
  const checked = callerOf(type, request)
  // An outage says nothing about the credentials.
  const caller = await checked.catch((error) => (hasCode(error, 'actors.auth_unavailable') ? ticketHolder : undefined))
  if (!isTicket) return checked
  if (type.identify(caller) !== type.identify(ticketHolder)) {
    const problem = `a stream of actor type ${type.name} stays open although its credentials no longer give its caller`
    warnOnce(
      'actors.unauthenticated',
      `${problem}; set reauthenticate to true to end such streams, or to false to keep them`,
    )
  }
  return ticketHolder
}

async function callerOf({ name, definition }: LoadedType, request: AuthenticationRequest): Promise<string> {
  try {
    return encodeJson(await definition.authenticate?.(request), 'the caller')
  } catch (error) {
    const actor = { type: name, id: request.id }
    if (isOutage(error)) throw actorErrors.auth_unavailable({ actor: labelOf(actor) }, error)
    throw failureOf(error, actor, 'authenticate')
  }
}

function withHeaders(sender: AuthenticationRequest, text: string | undefined): AuthenticationRequest {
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
