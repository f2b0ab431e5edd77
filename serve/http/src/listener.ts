/**
 * Runs node:http on a runtime network. HTTP thereby shares the TLS implementation and its certificate reloading with Redis,
 * and runs in simulation. Node's own timeouts need its own sockets and the real clock, so they are enforced here.
 *
 * Invariant: a connection that waits for its peer, to send a request or to take a reply, is closed after a bounded time.
 */

import type { RequestListener, ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { ClientTable } from '@orbitkv/access'
import { hasCode, type OrbitError, second } from '@orbitkv/base'
import type { Address, Clock, Connection, ListenOptions, Network } from '@orbitkv/runtime'
import { every, inMicrotask } from '@orbitkv/runtime'
import { ConnectionSocket } from './connection-socket.ts'
import { errorBody, httpErrors } from './errors.ts'
import type { Upgraded } from './server-socket.ts'

// An `import` of node:http also loads Node's WebSocket client, which adds a tenth to the start of a server.
const { createServer, STATUS_CODES } = process.getBuiltinModule('node:http')

export interface ListenerOptions extends ListenOptions {
  readonly network: Pick<Network, 'listen'>
  readonly clock: Clock
  readonly address: Address
  /** The table that lists the connections and limits their buffers. Default: one of the listener's own. */
  readonly clients?: ClientTable | undefined
  readonly connectionsMax: number
  readonly headerBytesMax: number
  /** The longest wait for a request's headers, for its body, or for the peer to read more of a reply. */
  readonly requestMsMax: number
}

export interface HttpListener {
  readonly address: Address
  readonly connections: number
  /** The connections that it has closed at once because it was full. */
  readonly turnedAway: number
  /**
   * Takes the connection of a request away from HTTP; the caller then limits its waits. Undefined if it has closed. Node's own
   * `upgrade` event would also take the requests that merely offer another protocol, as `curl --http2` does.
   */
  detach(socket: Duplex): Upgraded | undefined
  /** Stops accepting, and gives the requests in progress this long to finish. */
  close(graceMs?: number): Promise<void>
}

const drainPollMs = 10
const pipelinedMax = 1024

/** Fails with `network.address_in_use` or `network.address_refused`. */
export async function listenHttp(options: ListenerOptions, handle: RequestListener): Promise<HttpListener> {
  const { network, clock, headerBytesMax, requestMsMax, isShared = false, isInternal = false } = options
  const clients = options.clients ?? new ClientTable({ clock })
  const peers = new Map<Duplex, Peer>()
  const detached = new Set<Connection>()
  const count = (): number => peers.size + detached.size
  const server = createServer({ maxHeaderSize: headerBytesMax, requireHostHeader: false }, (request, response) => {
    const peer = peers.get(request.socket)
    peer?.begin(response)
    // Pipelined requests run one after another: that keeps their order, and one reply per connection in memory.
    if (response.socket !== null) handle(request, response)
    else peer?.enqueue(response, () => handle(request, response))
  })
  server.keepAliveTimeout = 0
  // Otherwise a peer that shuts down its sending side after the request would get no reply.
  Object.assign(server, { httpAllowHalfOpen: true })
  server.on('clientError', (error, socket) => {
    const refusal = hasCode(error, 'HPE_HEADER_OVERFLOW')
      ? httpErrors.headers_too_large({ max: headerBytesMax })
      : httpErrors.bad_request({ problem: error.message })
    peers.get(socket)?.refuse(refusal)
  })

  const accept = (connection: Connection): void => {
    if (count() >= options.connectionsMax) {
      clients.turnedAway.http++
      connection.destroy()
      return
    }
    const socket = new ConnectionSocket(
      connection,
      clients.open('http', connection.remote, () => connection.destroy()),
    )
    peers.set(socket, new Peer(socket))
    socket.on('close', () => peers.delete(socket))
    server.emit('connection', socket)
  }
  const listener = await network.listen(options.address, accept, { isShared, isInternal })

  const sweepMs = Math.min(second, requestMsMax / 4)
  const timer = every(clock, sweepMs, () => {
    for (const peer of peers.values()) peer.age(sweepMs, requestMsMax)
  })

  const close = async (graceMs: number): Promise<void> => {
    await listener.close()
    for (const endMs = clock.monotonic() + graceMs; clock.monotonic() < endMs; await clock.sleep(drainPollMs)) {
      for (const [socket, peer] of peers) if (peer.isIdle) socket.destroy()
      if (count() === 0) break
    }
    timer.cancel()
    for (const socket of [...peers.keys(), ...detached]) socket.destroy()
  }
  let closing: Promise<void> | undefined
  return {
    address: listener.address,
    get connections() {
      return count()
    },
    get turnedAway() {
      return clients.turnedAway.http
    },
    detach(socket) {
      if (!(socket instanceof ConnectionSocket) || socket.destroyed) return undefined
      const { client } = socket
      const connection = socket.detach()
      peers.delete(socket)
      detached.add(connection)
      const release = (): void => {
        detached.delete(connection)
        client.close()
      }
      return { connection, client, release }
    },
    close: (graceMs = 0) => (closing ??= close(graceMs)),
  }
}

/** Tracks how long one connection has kept the server waiting. */
class Peer {
  readonly #socket: ConnectionSocket
  #response: ServerResponse | undefined
  #queued = 0
  #waitedMs = 0
  #pendingBytes = 0
  #hasPartialHeaders = false

  constructor(socket: ConnectionSocket) {
    this.#socket = socket
    socket.on('data', () => {
      this.#hasPartialHeaders = this.#response?.req.complete !== false
    })
  }

  get isIdle(): boolean {
    return this.#response?.writableEnded !== false && this.#socket.writableLength === 0
  }

  begin(response: ServerResponse): void {
    this.#response = response
    this.#waitedMs = 0
    this.#hasPartialHeaders = false
  }

  enqueue(response: ServerResponse, run: () => void): void {
    if (++this.#queued > pipelinedMax) this.#socket.destroy()
    response.once('socket', () => {
      this.#queued--
      // Deferred, because Node is still assigning the socket and would finish a synchronous reply twice.
      inMicrotask(run)
    })
  }

  age(elapsedMs: number, waitMsMax: number): void {
    const { pendingBytes, writableEnded } = this.#socket
    const isReceiving = this.#hasPartialHeaders || this.#response?.req.complete === false
    const isWaiting = pendingBytes > 0 ? pendingBytes === this.#pendingBytes : isReceiving || this.isIdle
    this.#pendingBytes = pendingBytes
    this.#waitedMs = isWaiting ? this.#waitedMs + elapsedMs : 0
    if (this.#waitedMs < waitMsMax) return
    if (isReceiving && !writableEnded) this.refuse(httpErrors.request_timeout())
    else this.#socket.destroy()
  }

  /** Ends the connection, with an error reply unless the peer could mistake it for that of an earlier request. */
  refuse(error: OrbitError): void {
    const response = this.#response
    if (this.#socket.writableEnded) return
    const canReply = response?.req.complete === false ? !response.headersSent : this.isIdle
    if (!canReply) {
      this.#socket.destroy()
      return
    }
    const body = errorBody(error)
    const text = JSON.stringify({ error: body })
    const head = `HTTP/1.1 ${body.status} ${STATUS_CODES[body.status]}\r\nconnection: close\r\ncontent-type: application/json`
    // The rest of the request may still arrive, and must not run.
    this.#socket.removeAllListeners('data')
    this.#socket.end(`${head}\r\ncontent-length: ${Buffer.byteLength(text)}\r\n\r\n${text}`)
  }
}
