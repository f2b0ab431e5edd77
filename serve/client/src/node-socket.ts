/**
 * Opens a WebSocket on Node. Node's built-in one takes no TLS options, would keep an idle program from exiting, and passes
 * each message through a stream.
 */

import { createHash } from 'node:crypto'
import net from 'node:net'
import { realRandomUint32 } from '@orbitkv/runtime/portable'
import {
  closeCodes,
  frameOf,
  handshakeSuffix,
  headBytesMax,
  opcodes,
  subprotocol,
  subprotocolV4,
  WebSocketReader,
} from '@orbitkv/wire'
import type { Dialer, Socket, SocketEvents, SocketOptions } from './platform.ts'

/** All sockets read into this buffer, and each reader copies what it keeps. */
let readBuffer: Uint8Array | undefined

export function openNodeSocket(url: string, options: SocketOptions, events: SocketEvents, dialer?: Dialer): Socket {
  const target = new URL(url)
  const key = Buffer.from(Uint32Array.from({ length: 4 }, () => realRandomUint32()).buffer).toString('base64')
  const request = handshakeOf(target, key, options)
  /** The reply to the handshake so far. It is undefined once the socket is open. */
  let head: string | undefined = ''
  let code: number = closeCodes.abnormal
  let reason = ''
  // RFC 6455 demands a random mask on TCP. A dialer opens a Unix socket.
  const send = (opcode: number, payload: Uint8Array): boolean =>
    socket.write(frameOf(opcode, payload, dialer === undefined ? realRandomUint32() : 0))
  const onFault = (_code: number, problem: string): void => void socket.destroy(new Error(problem))
  const onFrame = (opcode: number, payload: Uint8Array): void => {
    if (opcode === opcodes.binary) events.onMessage(payload)
    else if (opcode === opcodes.ping) send(opcodes.pong, payload)
    else if (opcode === opcodes.text) onFault(closeCodes.protocolError, 'a message is text')
    else if (opcode === opcodes.close) {
      code = payload.length < 2 ? closeCodes.noCode : (payload[0] << 8) | payload[1]
      reason = Buffer.from(payload.subarray(2)).toString()
      send(opcodes.close, payload.subarray(0, 2))
      socket.destroySoon()
    }
  }
  const reader = new WebSocketReader({ onFrame, onFault }, false, Infinity)

  function readHead(bytes: Uint8Array): void {
    const text = head + Buffer.from(bytes).toString('latin1')
    const end = text.indexOf('\r\n\r\n') + 4
    head = text
    if (end < 4 && text.length < headBytesMax) return
    const protocol = protocolIn(text.slice(0, end), key)
    if (protocol === undefined) return void onFault(closeCodes.protocolError, 'the upgrade was refused')
    head = undefined
    events.onOpen(protocol)
    reader.read(bytes, bytes.length - (text.length - end), bytes.length)
  }

  readBuffer ??= new Uint8Array(128 * 1024)
  const onread: net.OnReadOpts = {
    buffer: readBuffer,
    callback(count, bytes) {
      if (head === undefined) reader.read(bytes, 0, count)
      else readHead(bytes.subarray(0, count))
      return true
    },
  }
  const socket = (dialer?.createConnection({ onread }) as net.Socket | undefined) ?? dial(target, options, onread)
  socket.on('error', (error: NodeJS.ErrnoException) => {
    reason ||= error.message || String(error.code)
  })
  socket.on('close', () => events.onClose(code, reason))
  socket.write(request, 'latin1')
  return {
    send(message) {
      send(opcodes.binary, message)
      return true
    },
    hold: (isHeld) => void (isHeld ? socket.ref() : socket.unref()),
    destroy: () => void socket.destroy(),
  }
}

function dial({ protocol, hostname, port }: URL, { tls }: SocketOptions, onread: net.OnReadOpts): net.Socket {
  const host = hostname.replace(/^\[|\]$/g, '')
  if (protocol === 'ws:') return net.connect({ host, port: Number(port || 80), noDelay: true, onread })
  const options = {
    servername: net.isIP(host) ? '' : host,
    ...(tls as object),
    host,
    port: Number(port || 443),
    onread,
  }
  return process.getBuiltinModule('node:tls').connect(options).setNoDelay()
}

function handshakeOf({ host, pathname }: URL, key: string, { authorization }: SocketOptions): string {
  if (authorization !== undefined)
    process.getBuiltinModule('node:http').validateHeaderValue('authorization', authorization)
  const lines = [
    `GET ${pathname} HTTP/1.1`,
    `Host: ${host}`,
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    `Sec-WebSocket-Key: ${key}`,
    `Sec-WebSocket-Protocol: ${subprotocol}, ${subprotocolV4}`,
    ...(authorization === undefined ? [] : [`Authorization: ${authorization}`]),
  ]
  return `${lines.join('\r\n')}\r\n\r\n`
}

/** The subprotocol that the server has chosen, or undefined unless it has accepted the handshake. */
function protocolIn(head: string, key: string): string | undefined {
  const header = (name: string): string | undefined => new RegExp(`^${name}:[ \\t]*(\\S+)`, 'im').exec(head)?.[1]
  const accept = createHash('sha1').update(`${key}${handshakeSuffix}`).digest('base64')
  const isAccepted = head.startsWith('HTTP/1.1 101') && header('sec-websocket-accept') === accept
  return isAccepted ? header('sec-websocket-protocol') : undefined
}
