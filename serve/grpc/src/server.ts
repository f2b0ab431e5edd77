/** The listener: gRPC over HTTP/2 and JSON over either HTTP version, on one port, with or without TLS. */

import { once } from 'node:events'
import net, { type AddressInfo, type Socket } from 'node:net'
import tls from 'node:tls'
import { type ClientProtocol, ClientTable } from '@orbitkv/access'
import { type Http2Binding, nativeHttp2 } from '@orbitkv/native'
import {
  AcceptGate,
  avoidCertificateLeak,
  type Clock,
  networkErrors,
  type Timer,
  type TlsOptions,
} from '@orbitkv/runtime'
import type { CallStream, Fields, Http2Connection } from './call-stream.ts'
import { GrpcCall } from './grpc-call.ts'
import { JsonCall } from './json-call.ts'
import { NativeConnection } from './native-connection.ts'
import { Http1Stream, ignore, serveNodeHttp2 } from './node-streams.ts'
import type { Call, CallObserver, Peer, Route } from './route.ts'
import type { Origin, ServerCall } from './server-call.ts'
import { SlotTable } from './slot-table.ts'
import { GrpcError, status } from './status.ts'
import { repairUrlAuthority } from './url-authority.ts'

// An `import` of node:http also loads Node's WebSocket client, which adds a tenth to the start of a server.
const http = process.getBuiltinModule('node:http')

/** `body` is sent as JSON, `text` as plain text. */
export type ProbeReply = { readonly status: number } & ({ readonly body: unknown } | { readonly text: string })
export type Probe = (query: URLSearchParams) => Promise<ProbeReply>

/** `native` is nghttp2 driven by the addon, and `node` is node:http2. */
export type Http2Implementation = 'native' | 'node'

export interface GrpcServerOptions {
  readonly host: string
  readonly port: number
  /** Lets several listeners bind the same address and split its connections. Needs `supportsSharedPorts`. */
  readonly isShared?: boolean
  readonly clock: Clock
  readonly routes: readonly Route[]
  /** The table that lists the connections and limits their buffers. Default: one of the server's own. */
  readonly clients?: ClientTable | undefined
  /** The protocol under which the table lists them. Default: `etcd`. */
  readonly protocol?: ClientProtocol
  /** Documents served to GET without authentication, by path. */
  readonly probes?: ReadonlyMap<string, Probe>
  /** Called at the start of each call of a route. */
  readonly observe?: (route: Route, call: Call) => CallObserver
  readonly onTlsRefusal?: (address: string, reason: string) => void
  readonly tls?: TlsOptions | undefined
  /** The largest request message. A JSON body may be twice as large. Default: 4 MiB. */
  readonly messageBytesMax?: number
  /** A call whose client takes nothing is reset after one to two such periods. Default: a minute. */
  readonly stallMs?: number
  /** For old etcd clients; see url-authority.ts. */
  readonly acceptsUrlAuthority?: boolean
  /** Default: `native`, which falls back to `node` where it is not available. */
  readonly http2?: Http2Implementation | undefined
}

const MiB = 1024 * 1024
const connectionsMax = 20_000
const handshakeMs = 10_000
const closeGraceMs = 1000
const closePollMs = 100
const grpcContentType = /^application\/grpc($|[+;])/

const stopping = (): GrpcError => new GrpcError(status.unavailable, 'the server is stopping')

export class GrpcServer {
  readonly #options: GrpcServerOptions
  readonly #messageBytesMax: number
  readonly #binding: Http2Binding | undefined
  readonly #routes = new Map<string, Route>()
  readonly #jsonRoutes = new Map<string, Route>()
  readonly #listener: net.Server
  readonly #http1 = http.createServer((request, response) => {
    const origin = this.#origins.get(request.socket)!
    this.#serveJson(origin, new Http1Stream(request, response, origin))
  })
  readonly #clients: ClientTable
  readonly #origins = new WeakMap<Socket, Origin>()
  readonly #sockets = new Set<Socket>()
  readonly #connections = new Set<Http2Connection>()
  readonly #calls = new SlotTable<ServerCall>()
  readonly #closing = new AbortController()
  #stallTimer: Timer | undefined
  #gate: AcceptGate | undefined
  #port = 0

  /** Errors: `network.address_in_use`, `network.address_refused`, `network.tls_unusable`. */
  static async listen(options: GrpcServerOptions): Promise<GrpcServer> {
    const server = new GrpcServer(options)
    const { host, port, isShared: reusePort = false } = options
    if (options.tls) server.useCertificates(options.tls)
    await once(server.#listener.listen({ port, host, reusePort }), 'listening').catch(
      (error: NodeJS.ErrnoException) => {
        if (error.code === 'EADDRINUSE') throw networkErrors.address_in_use({ host, port }, error)
        throw networkErrors.address_refused({ host, port, reason: error.code }, error)
      },
    )
    server.#listener.on('error', ignore)
    server.#port = (server.#listener.address() as AddressInfo).port
    server.#gate = new AcceptGate(server.#listener)
    // Starts Node's header and request timeouts, which a server that is handed its connections would not have.
    server.#http1.emit('listening')
    server.#checkStalls()
    return server
  }

  private constructor(options: GrpcServerOptions) {
    this.#options = options
    this.#clients = options.clients ?? new ClientTable({ clock: options.clock })
    this.#messageBytesMax = options.messageBytesMax ?? 4 * MiB
    this.#binding = options.http2 === 'node' ? undefined : nativeHttp2()
    for (const route of options.routes) {
      this.#routes.set(route.method.path, route)
      for (const path of route.method.jsonPaths ?? []) this.#jsonRoutes.set(path, route)
    }
    const accept = (socket: Socket): void => this.#detectProtocol(socket)
    this.#listener = options.tls ? tls.createServer(tlsServerOptions(options.tls), accept) : net.createServer(accept)
    if (options.tls && options.tls.clients !== 'none') avoidCertificateLeak(this.#listener as tls.Server)
    this.#listener.maxConnections = connectionsMax
    this.#listener.on('drop', () => this.#clients.turnedAway[options.protocol ?? 'etcd']++)
    this.#listener.on('tlsClientError', (error: NodeJS.ErrnoException, socket: tls.TLSSocket) => {
      const reason = socket.authorizationError ?? (error.code?.startsWith('ERR_SSL_') ? error.code : undefined)
      if (reason) options.onTlsRefusal?.(socket.remoteAddress ?? '', String(reason))
      socket.destroy()
    })
    this.#listener.on('connection', (socket: Socket) => {
      this.#gate?.accepted((socket as unknown as { _handle?: object })._handle)
      this.#sockets.add(socket.setNoDelay(true).setKeepAlive(true, 30_000))
      socket.on('close', () => this.#sockets.delete(socket))
    })
  }

  get port(): number {
    return this.#port
  }

  /** The implementation that serves HTTP/2. */
  get http2(): Http2Implementation {
    return this.#binding === undefined ? 'node' : 'native'
  }

  /** Aborted by `close`. */
  get closed(): AbortSignal {
    return this.#closing.signal
  }

  get openCalls(): number {
    return this.#calls.size
  }

  /** For new connections to a TLS listener. After `network.tls_unusable` the previous certificates stay in use. */
  useCertificates({ certificate, key, authorities }: TlsOptions): void {
    const listener = this.#listener as tls.Server
    try {
      // An empty list, not the system's: a certificate from a public authority must not identify a client.
      listener.setSecureContext({ cert: certificate, key, ca: authorities || [] })
    } catch (error) {
      throw networkErrors.tls_unusable({ reason: (error as Error).message }, error)
    }
  }

  /**
   * Stops accepting calls. Watches and other calls that wait lose their connection after a second, which clients retry.
   * Calls whose answer is owed have until `deadlineMs`.
   */
  async close(deadlineMs: number = closeGraceMs): Promise<void> {
    const { clock } = this.#options
    const endMs = clock.monotonic() + deadlineMs
    this.#closing.abort()
    this.#stallTimer?.cancel()
    this.#gate?.close()
    const closed = new Promise((resolve) => this.#listener.close(resolve))
    this.#http1.close()
    const drained = Promise.all(Array.from(this.#connections, (connection) => connection.drain()))
    for (const call of this.#calls) call.onServerClose?.(stopping())
    const disconnect = (): void => {
      const isOwed = clock.monotonic() < endMs && [...this.#calls].some((call) => call.isOwed)
      if (isOwed) timer = clock.after(closePollMs, disconnect)
      else this.#disconnect()
    }
    let timer = clock.after(closeGraceMs, disconnect)
    await Promise.race([drained, closed])
    const idleTimer = this.#calls.size === 0 ? clock.after(10, () => this.#disconnect()) : undefined
    await closed
    timer.cancel()
    idleTimer?.cancel()
    for (const call of this.#calls) call.markEnded()
  }

  #disconnect(): void {
    // A gRPC client reports a lost connection as UNAVAILABLE by itself. A JSON client has to be told.
    for (const call of this.#calls) if (call instanceof JsonCall && call.route?.kind === 'stream') call.fail(stopping())
    for (const socket of this.#sockets) socket.destroy()
  }

  /** The HTTP/2 preface starts with PRI, which is not an HTTP/1 method. */
  #detectProtocol(socket: Socket): void {
    const remote = { host: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 }
    const client = this.#clients.open(this.#options.protocol ?? 'etcd', remote, () => socket.destroy())
    this.#origins.set(socket, { socket, peer: peerOf(socket), client, calls: this.#calls, sends: 0 })
    socket.on('close', () => client.close())
    const timer = this.#options.clock.after(handshakeMs, () => socket.destroy())
    const peek = (): void => {
      const start: Buffer | null = socket.read(3)
      if (start === null) return
      socket.off('readable', peek).unshift(start)
      const isHttp2 = start.toString('latin1') === 'PRI'
      const serve = (): void => {
        timer.cancel()
        if (isHttp2) this.#serveHttp2(socket)
        else this.#http1.emit('connection', socket)
      }
      if (isHttp2 && this.#options.acceptsUrlAuthority) repairUrlAuthority(socket, this.#options.clock, timer, serve)
      else serve()
    }
    socket.on('error', ignore).on('readable', peek)
  }

  #serveHttp2(socket: Socket): void {
    const origin = this.#origins.get(socket)!
    const serve = (stream: CallStream): void => {
      const path = stream.header(':path') ?? ''
      const isGrpc = grpcContentType.test(stream.header('content-type') ?? '')
      if (isGrpc && stream.header(':method') === 'POST') this.#serveGrpc(origin, stream)
      else if (isGrpc) this.#refuse(origin, stream, 405, 'a gRPC call must be a POST', { allow: 'POST' })
      else if (this.#routes.has(path) && !this.#jsonRoutes.has(path))
        this.#refuse(origin, stream, 415, 'the content type of a gRPC call must be application/grpc')
      else this.#serveJson(origin, stream)
    }
    const { clock } = this.#options
    const connection = this.#binding
      ? new NativeConnection(this.#binding, socket, origin.client, clock, serve)
      : serveNodeHttp2(socket, origin, clock, serve)
    this.#connections.add(connection)
    socket.on('close', () => this.#connections.delete(connection))
  }

  #refuse(origin: Origin, stream: CallStream, httpStatus: number, text: string, headers?: Fields): void {
    const call = new GrpcCall(origin, stream, this.#options.clock)
    call.fail(new GrpcError(status.internal, text), { ':status': httpStatus, ...headers })
  }

  #serveGrpc(origin: Origin, stream: CallStream): void {
    const call = new GrpcCall(origin, stream, this.#options.clock)
    const path = stream.header(':path')
    const route = this.#routes.get(path ?? '')
    try {
      if (route === undefined) throw new GrpcError(status.unimplemented, `unknown method ${path}`)
      // A call that was on its way at the first GOAWAY is served, unless it would wait.
      if (this.closed.aborted && (route.kind === 'stream' || route.method.isBlocking)) throw stopping()
      call.route = route
      call.observer = this.#options.observe?.(route, call)
      call.run(route, this.#messageBytesMax)
    } catch (error) {
      call.fail(error)
    }
  }

  #serveJson(origin: Origin, stream: CallStream): void {
    const call = new JsonCall(origin, stream, this.#options.clock)
    const url = stream.header(':path') ?? ''
    const method = stream.header(':method')
    const path = url.split('?', 1)[0]!
    const probe = this.#options.probes?.get(path)
    const route = this.#jsonRoutes.get(path)
    const fail = (error: unknown): void => call.fail(error)
    if (this.closed.aborted) fail(stopping())
    else if (probe && method === 'GET') {
      probe(new URLSearchParams(url.slice(path.length))).then((reply) => {
        if ('text' in reply) call.endWithText(reply.status, reply.text)
        else call.end(reply.status, reply.body)
      }, fail)
    } else if (route && method === 'POST') {
      call.route = route
      call.observer = this.#options.observe?.(route, call)
      call.run(route, 2 * this.#messageBytesMax).catch(fail)
    } else if (probe || route) call.end(405, { error: `use ${probe ? 'GET' : 'POST'}` })
    else fail(new GrpcError(status.notFound, 'Not Found'))
  }

  #checkStalls(): void {
    for (const call of this.#calls) call.checkStall()
    for (const socket of this.#sockets) if (isReset(socket)) socket.destroy()
    this.#stallTimer = this.#options.clock.after(this.#options.stallMs ?? 60_000, () => this.#checkStalls())
  }
}

/**
 * node:http2 never notices a TLS connection that is reset in the middle of a read, and its streams stay open. This asks
 * the system, because `remoteAddress` is cached.
 */
function isReset(socket: Socket): boolean {
  const handle = (socket as unknown as { _handle?: { getpeername?(address: object): number } })._handle
  return (handle?.getpeername?.({}) ?? 0) < 0
}

function tlsServerOptions({ clients }: TlsOptions): tls.TlsOptions {
  return {
    requestCert: clients !== 'none',
    rejectUnauthorized: clients === 'required',
    ALPNProtocols: ['h2', 'http/1.1'],
    handshakeTimeout: handshakeMs,
  }
}

function peerOf(socket: Socket): Peer {
  const certificate = socket instanceof tls.TLSSocket && socket.authorized ? socket.getPeerCertificate() : undefined
  // Some versions of Node call a resumed session authorized although it never had a certificate.
  const isVerified = certificate?.raw !== undefined
  const name = certificate?.subject?.CN
  const certificateName = typeof name === 'string' ? name : undefined
  return { address: socket.remoteAddress ?? '', isVerified, certificateName, localAddress: socket.localAddress }
}
