/**
 * The WebSocket connections of a server: the handshake, and the limits that they share. Spec: docs/formats/client-wire-v1.md
 *
 * Invariant: a connection that sends no message, answers no ping and reads no backlog is closed after `requestMsMax`.
 */

import type { IncomingMessage } from 'node:http'
import type { Timer } from '@orbitkv/runtime'
import { authorizationPrefix, subprotocol, subprotocolV2, subprotocolV3, subprotocolV4 } from '@orbitkv/wire'
import type { Sender } from './access.ts'
import { httpErrors } from './errors.ts'
import type { Login } from './login.ts'
import { acceptanceOf, ServerSocket, type Upgraded } from './server-socket.ts'
import { type SessionOptions, SocketSession } from './socket-session.ts'

const sweepsPerTimeout = 4

/** The sender of an upgrade request. Throws `http.bad_request` unless it speaks this version. */
export function senderOf({ headers, socket }: Sender): Sender {
  const offered = protocolsIn(headers)
  if (!offered.includes(subprotocol)) {
    throw httpErrors.bad_request({ problem: `this server speaks the WebSocket subprotocol ${subprotocol}` })
  }
  const encoded = offered.find((name) => name.startsWith(authorizationPrefix))?.slice(authorizationPrefix.length)
  if (encoded === undefined) return { headers, socket }
  return { headers: { ...headers, authorization: Buffer.from(encoded, 'base64url').toString('latin1') }, socket }
}

function protocolsIn(headers: Sender['headers']): string[] {
  return (headers['sec-websocket-protocol'] ?? '').split(',').map((name) => name.trim())
}

export class Sockets {
  readonly #options: SessionOptions & { readonly requestMsMax: number }
  readonly #sessions = new Set<SocketSession>()
  #sweeper: Timer | undefined

  constructor(options: SessionOptions & { readonly requestMsMax: number }) {
    this.#options = options
  }

  get count(): number {
    return this.#sessions.size
  }

  /** Completes the handshake of an authenticated request. It calls `upgrade` unless it throws `http.bad_request`. */
  accept(request: IncomingMessage, login: Pick<Login, 'caller'>, upgrade: () => Upgraded | undefined): void {
    const acceptance = acceptanceOf(request)
    const offered = protocolsIn(request.headers)
    const protocol = [subprotocolV4, subprotocolV3, subprotocolV2].find((name) => offered.includes(name)) ?? subprotocol
    const upgraded = upgrade()
    if (upgraded === undefined) return
    const release = (): void => {
      this.#sessions.delete(session)
      upgraded.release()
    }
    const socket = new ServerSocket({ ...upgraded, release }, acceptance, protocol)
    const session = new SocketSession(socket, login, this.#options)
    this.#sessions.add(session)
    this.#scheduleSweep()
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
