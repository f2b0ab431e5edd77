/**
 * Opens a WebSocket on Node with the `ws` package. Node's built-in WebSocket takes no TLS options, and would keep an
 * idle program from exiting.
 */

import type { Socket as NetSocket } from 'node:net'
import { messageOf, warnOnce } from '@orbitkv/base'
import { realRandomUint32 } from '@orbitkv/runtime/portable'
import { maskedFrame, subprotocol, subprotocolV3, subprotocolV4 } from '@orbitkv/wire'
import type { ClientOptions, WebSocket as WsSocket } from 'ws'
import type { Dialer, Socket, SocketEvents, SocketOptions } from './platform.ts'

let loading: Promise<typeof WsSocket> | undefined

/** Loads `ws` at its first use. It cannot load inside an ES module bundle that has no `require`, and the client then uses HTTP. */
export function openNodeSocket(url: string, options: SocketOptions, events: SocketEvents, dialer?: Dialer): Socket {
  let socket: Socket | undefined
  let isDestroyed = false
  loading ??= import('ws').then(
    (ws) => ws.WebSocket,
    (error: unknown) => {
      const problem = `the client uses HTTP, which is slower, because the package ws did not load (${messageOf(error)})`
      warnOnce('ORBIT_NO_WEBSOCKET', `${problem}; if the client is in a bundle, leave ws out of it`)
      throw error
    },
  )
  loading
    .then((WebSocket) => {
      if (!isDestroyed) socket = openWith(WebSocket, url, options, events, dialer)
    })
    .catch((error: unknown) => events.onClose(0, messageOf(error)))
  return {
    send: (message) => socket?.send(message) === true,
    hold: (isHeld) => socket?.hold(isHeld),
    destroy() {
      isDestroyed = true
      socket?.destroy()
    },
  }
}

function openWith(
  WebSocket: typeof WsSocket,
  url: string,
  { authorization, tls }: SocketOptions,
  events: SocketEvents,
  dialer?: Dialer,
): Socket {
  const headers = authorization === undefined ? {} : { authorization }
  const socket = new WebSocket(url, [subprotocol, subprotocolV3, subprotocolV4], {
    ...(tls as ClientOptions),
    ...(dialer as ClientOptions),
    headers,
    perMessageDeflate: false,
    maxPayload: 0,
    // RFC 6455 demands a random mask on TCP. A dialer opens a Unix socket. Both ends skip a mask of zeros.
    ...(dialer && { generateMask: (mask: Buffer) => void mask.fill(0) }),
  })
  let stream: NetSocket | undefined
  let failure = ''
  socket.on('upgrade', (response) => {
    stream = response.socket
  })
  socket.on('open', () => events.onOpen(socket.protocol))
  socket.on('message', (message: Buffer) => events.onMessage(message))
  socket.on('error', (error) => {
    failure = error.message
  })
  socket.on('close', (code, reason) => events.onClose(code, failure || reason.toString()))
  return {
    send(message) {
      // `ws` writes each of its own frames at once, so this one cannot land inside another.
      if (dialer === undefined && socket.readyState === socket.OPEN)
        stream?.write(maskedFrame(message, realRandomUint32(), Buffer.allocUnsafe))
      else socket.send(message)
      return socket.bufferedAmount === 0
    },
    hold: (isHeld) => void (isHeld ? stream?.ref() : stream?.unref()),
    destroy: () => socket.terminate(),
  }
}
