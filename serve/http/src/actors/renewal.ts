/** Decides whether an HTTP request that carries subscriptions must reconnect, so that it passes the application's middleware again. */

import type { IncomingHttpHeaders } from 'node:http'
import { type ActorType, rulesOf, typeNameOf } from '@orbitkv/actors'
import { warnOnce } from '@orbitkv/base'

export type StreamHead = readonly [method: string, url: string, headers: IncomingHttpHeaders]

/** A `ticket` is kept by default, because credentials may be valid only once. */
type Login = 'required' | 'renewed' | 'kept' | 'ticket'

/** A request can only reconnect as a whole, so a ticket keeps it open unless a type is strict or has `reauthenticate: true`. */
export function mustReconnect(types: readonly ActorType[], streams: readonly StreamHead[]): boolean {
  const logins = new Set(streams.map((stream) => loginOf(types, stream)))
  const reconnects = logins.has('required') || (logins.has('renewed') && !logins.has('ticket'))
  if (reconnects && (logins.has('ticket') || logins.has('kept'))) {
    warnOnce(
      'actors.unauthenticated',
      'a stream must log in again because it shares its HTTP request; give one-time credentials as a function, or set reauthenticate to false on all its types',
    )
  } else if (logins.has('ticket')) {
    warnOnce(
      'actors.unauthenticated',
      'an HTTP stream with credentials does not pass the middleware again; set reauthenticate to true to check such streams, or to false to keep them',
    )
  }
  return reconnects
}

/** Whether a WebSocket, which may carry requests for any of these types, must repeat its handshake. */
export function repeatsHandshakes(types: readonly ActorType[]): boolean {
  return types.some((type) => rulesOf(Object(type)).logins !== 'once')
}

function loginOf(types: readonly ActorType[], [, url, headers]: StreamHead): Login {
  const type = Object(types.find((one) => url.startsWith(`/v1/actors/${typeNameOf(one)}/`)))
  const { logins } = rulesOf(type)
  if (logins !== 'guessed') return logins === 'once' ? 'kept' : 'required'
  return type.authenticate !== undefined && headers['orbit-credentials'] ? 'ticket' : 'renewed'
}
