/**
 * Opens a WebSocket on Node with the `ws` package. Node's built-in WebSocket takes no TLS options, and would keep an
 * idle program from exiting.
 */

import type { Socket as NetSocket } from 'node:net'
import { subprotocol } from '@orbitkv/wire'
import { type ClientOptions, WebSocket } from 'ws'
import type { Socket, SocketEvents, SocketOptions } from './platform.ts'

/**
 * Masking keeps a proxy that does not know WebSockets from mistaking a value for an HTTP request. No such proxy sees a
 * connection that is encrypted or stays on this machine. There the key is zero, for which `ws` skips the work on both sides.
 */
export function needsMasking(url: string): boolean {
  const { protocol, hostname } = new URL(url)
  return !['wss:', 'https:'].includes(protocol) && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname)
}

export function openNodeSocket(url: string, { authorization, tls }: SocketOptions, events: SocketEvents): Socket {
  const headers = authorization === undefined ? {} : { authorization }
  const socket = new WebSocket(url, subprotocol, {
    ...(tls as ClientOptions),
    headers,
    perMessageDeflate: false,
    maxPayload: 0,
    ...(!needsMasking(url) && { generateMask: (key) => void key.fill(0) }),
  })
  let stream: NetSocket | undefined
  let failure = ''
  socket.on('upgrade', (response) => {
    stream = response.socket
  })
  socket.on('open', events.onOpen)
  socket.on('message', (message: Buffer) => events.onMessage(message))
  socket.on('error', (error) => {
    failure = error.message
  })
  socket.on('close', (code, reason) => events.onClose(code, failure || reason.toString()))
  return {
    send: (message) => socket.send(message),
    hold: (isHeld) => void (isHeld ? stream?.ref() : stream?.unref()),
    destroy: () => socket.terminate(),
  }
}
