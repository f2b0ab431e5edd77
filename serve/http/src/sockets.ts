/**
 * The WebSocket connections of a server: the handshake, and the limits that they share. Spec: docs/formats/client-wire-v1.md
 *
 * Invariant: a connection that sends no message, answers no ping and reads no backlog is closed after `requestMsMax`.
 */

import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import type { Timer } from '@orbitkv/runtime'
import {
  authorizationPrefix,
  messageBytesMax,
  subprotocol,
  subprotocolV2,
  subprotocolV3,
  subprotocolV4,
  Unmasker,
} from '@orbitkv/wire'
import { WebSocketServer } from 'ws'
import type { Sender } from './access.ts'
import type { ConnectionSocket } from './connection-socket.ts'
import { httpErrors } from './errors.ts'
import type { Login } from './login.ts'
import { type SessionOptions, SocketSession } from './socket-session.ts'

const sweepsPerTimeout = 4
/** The header size of a masked ping or pong. */
const controlHeaderBytes = 6

/** The sender of an upgrade request. Throws `http.bad_request` unless it speaks this version. */
export function senderOf({ headers, socket }: Sender): Sender {
  const offered = (headers['sec-websocket-protocol'] ?? '').split(',').map((name) => name.trim())
  if (!offered.includes(subprotocol)) {
    throw httpErrors.bad_request({ problem: `this server speaks the WebSocket subprotocol ${subprotocol}` })
  }
  const encoded = offered.find((name) => name.startsWith(authorizationPrefix))?.slice(authorizationPrefix.length)
  if (encoded === undefined) return { headers, socket }
  return { headers: { ...headers, authorization: Buffer.from(encoded, 'base64url').toString('latin1') }, socket }
}

export class Sockets {
  readonly #options: SessionOptions & { readonly requestMsMax: number }
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: messageBytesMax,
    autoPong: false,
    handleProtocols: (offered) =>
      [subprotocolV4, subprotocolV3, subprotocolV2].find((name) => offered.has(name)) ?? subprotocol,
  })
  readonly #sessions = new Set<SocketSession>()
  #sweeper: Timer | undefined

  constructor(options: SessionOptions & { readonly requestMsMax: number }) {
    this.#options = options
  }

  get count(): number {
    return this.#sessions.size
  }

  /** Completes the handshake of an authenticated request. */
  accept(
    request: IncomingMessage,
    socket: Duplex & Pick<ConnectionSocket, 'client'>,
    login: Pick<Login, 'caller'>,
    head: Buffer = Buffer.alloc(0),
  ): void {
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      const { client } = socket
      client.upgrade('websocket')
      const session = new SocketSession(webSocket, socket, login, this.#options)
      /** The bytes of a message that has not fully arrived. Its first chunk is not held, since it is usually all of it. */
      let partialBytes = 0
      let heldBytes = 0
      const forget = (bytes: number): void => {
        partialBytes -= Math.min(bytes, partialBytes)
        if (heldBytes > partialBytes) client.holdInput(partialBytes - heldBytes)
        heldBytes = Math.min(heldBytes, partialBytes)
      }
      const forgetControlFrame = ({ length }: Buffer): void => forget(controlHeaderBytes + length)
      const unmasker = new Unmasker()
      socket.prependListener('data', (chunk: Buffer) => {
        unmasker.unmask(chunk)
        const { length } = chunk
        partialBytes += length
        if (partialBytes === length) return
        if (!client.holdInput(partialBytes - heldBytes)) return webSocket.terminate()
        heldBytes = partialBytes
        session.noteReceiving()
      })
      webSocket.on('ping', forgetControlFrame).on('pong', forgetControlFrame)
      webSocket.on('message', () => forget(partialBytes))
      webSocket.on('close', () => this.#sessions.delete(session))
      this.#sessions.add(session)
      this.#scheduleSweep()
    })
  }

  /** Closes each connection once its calls have their replies. */
  drain(): void {
    for (const session of this.#sessions) session.drain()
  }

  terminate(): void {
    for (const session of this.#sessions) session.terminate()
  }

  #scheduleSweep(): void {
    const { clock, requestMsMax } = this.#options
    this.#sweeper ??= clock.after(requestMsMax / sweepsPerTimeout, () => {
      this.#sweeper = undefined
      for (const session of this.#sessions) session.checkLiveness(sweepsPerTimeout)
      if (this.#sessions.size > 0) this.#scheduleSweep()
    })
  }
}
