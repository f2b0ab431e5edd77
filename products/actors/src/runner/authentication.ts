/** Runs `authenticate` on the JSON text that the shard sends. */

import querystring from 'node:querystring'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, encodeValue } from '../api/json.ts'
import type { AuthenticationRequest } from '../api/types.ts'
import { failureOf, isOutage } from '../failure.ts'
import { labelOf } from '../protocol.ts'
import type { LoadedType } from './loaded-type.ts'

/** Resolves to the caller. */
export async function runAuthenticate(type: LoadedType, input: string): Promise<string> {
  const { headers, admittedAs, resumedAs, ...sender } = JSON.parse(input)
  return callerOf(type, requestFrom(sender, headers, admittedAs ?? resumedAs))
}

async function callerOf({ name, definition }: LoadedType, request: AuthenticationRequest): Promise<string> {
  try {
    const caller = await definition.authenticate?.(request)
    if (caller !== undefined && caller !== null && caller !== false && caller !== '')
      return encodeValue(caller, 'the caller')
    throw new Error(`authenticate returned ${JSON.stringify(caller)}; to admit a caller without a name, return {}`)
  } catch (error) {
    const actor = { type: name, id: request.id }
    if (isOutage(error)) throw actorErrors.auth_unavailable({ actor: labelOf(actor) }, error)
    throw failureOf(error, actor, 'authenticate')
  }
}

function requestFrom(
  sender: AuthenticationRequest,
  text: string | undefined,
  admittedAs: string | undefined,
): AuthenticationRequest {
  const headers: Record<string, string> | undefined = text && JSON.parse(text)
  // They are not enumerable, so that a hook that returns its argument does not put cookies into the stored caller.
  return Object.defineProperties(sender, {
    request: { get: () => headers && requestOf(headers) },
    cookies: { get: () => cookiesOf(headers?.cookie ?? '') },
    repetition: { value: admittedAs === undefined ? undefined : { caller: decodeValue(admittedAs) } },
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
