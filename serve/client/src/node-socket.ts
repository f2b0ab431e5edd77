/**
 * Opens a WebSocket on Node with the `ws` package. Node's built-in WebSocket takes no TLS options, and would keep an
 * idle program from exiting.
 */

import type { Socket as NetSocket } from 'node:net'
import { realRandomUint32 } from '@orbitkv/runtime/portable'
import { maskedFrame, subprotocol, subprotocolV2 } from '@orbitkv/wire'
import { type ClientOptions, WebSocket } from 'ws'
import type { Dialer, Socket, SocketEvents, SocketOptions } from './platform.ts'

export function openNodeSocket(
  url: string,
  { authorization, tls }: SocketOptions,
  events: SocketEvents,
  dialer?: Dialer,
): Socket {
  const headers = authorization === undefined ? {} : { authorization }
  const socket = new WebSocket(url, [subprotocol, subprotocolV2], {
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
