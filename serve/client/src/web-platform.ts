/** Implements HTTP and WebSocket with the global `fetch` and `WebSocket` of browsers, Bun and edge runtimes. */

import { messageOf } from '@orbitkv/base'
import { portableClock as clock } from '@orbitkv/runtime/portable'
import { authorizationPrefix, subprotocol, subprotocolV4 } from '@orbitkv/wire'
import { toBase64, toBytes } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { HttpStack, Socket, SocketEvents, SocketOptions } from './platform.ts'
import type { ConnectOptions } from './types.ts'

export function openWebSocket(url: string, { authorization }: SocketOptions, events: SocketEvents): Socket {
  const protocols = [subprotocol, subprotocolV4]
  if (authorization !== undefined) {
    const base64 = toBase64(toBytes(authorization, 'token'))
    protocols.push(authorizationPrefix + base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', ''))
  }
  const socket = new WebSocket(url, protocols)
  socket.binaryType = 'arraybuffer'
  socket.onopen = () => events.onOpen(socket.protocol)
  socket.onmessage = ({ data }) => events.onMessage(new Uint8Array(data))
  socket.onerror = () => events.onClose(0, 'the WebSocket failed')
  socket.onclose = ({ code, reason }) => events.onClose(code, reason)
  return {
    send(message) {
      socket.send(message as Uint8Array<ArrayBuffer>)
      return false
    },
    hold() {},
    destroy: () => socket.close(),
  }
}

export function fetchHttp({ tls }: ConnectOptions): HttpStack {
  if (tls) throw clientErrors.unsupported({ what: 'the option tls', needs: 'Node' })
  const closed = new AbortController()
  return {
    async open(origin, { method, url, headers, body }, { silenceMs, stream = closed.signal }) {
      // fetch would resolve `.` and `..` segments, and so address another key.
      if (/^[^?]*\/\.\.?([/?]|$)/.test(url))
        throw clientErrors.unsupported({ what: 'the name . or ..', needs: 'a WebSocket' })
      const silence = new AbortController()
      const inTime = async <Value>(next: Promise<Value>): Promise<Value> => {
        const timer = clock.after(silenceMs, () => silence.abort(new Error(`no reply for ${silenceMs} ms`)))
        return next.finally(() => timer.cancel())
      }
      const signal = AbortSignal.any([silence.signal, stream])
      // Subscriptions stop sharing after a redirect, so it must not look like an outage.
      const redirect = url.endsWith('/streams') ? 'manual' : 'error'
      const response = await inTime(
        fetch(origin + url, {
          method,
          headers,
          body: (body ?? null) as string | Uint8Array<ArrayBuffer> | null,
          signal,
          redirect,
        }),
      ).catch((cause: unknown) => {
        // fetch does not report whether the request was sent. That matters only for a request that may write.
        throw clientErrors[method === 'GET' ? 'unreachable' : 'connection_lost'](
          { url: origin, reason: messageOf(cause) },
          cause,
        )
      })
      async function* chunks(): AsyncGenerator<Uint8Array> {
        for (const reader = response.body?.getReader(); reader !== undefined; ) {
          const { done, value } = await inTime(reader.read())
          if (done) return
          yield value
        }
      }
      return { status: response.status, session: response.headers.get('orbit-session') ?? undefined, chunks: chunks() }
    },
    close: () => closed.abort(),
  }
}
