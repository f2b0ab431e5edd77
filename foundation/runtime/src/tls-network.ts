/**
 * The network interface over node:tls.
 *
 * A connection is handed out only after its handshake has finished and any client certificate has been verified.
 * Pending handshakes are limited in number and time. A net.Server accepts sockets and passes them to a tls.Server that
 * does not listen; `use` replaces that server, so new certificates apply to new connections and open ones stay open.
 */

import type net from 'node:net'
import type tls from 'node:tls'
import { isError } from '@orbitkv/base'
import { AcceptGate } from './accept-gate.ts'
import { networkErrors } from './errors.ts'
import type { Address, Connection, Listener, ListenOptions, Network } from './network.ts'
import {
  acceptOptions,
  backlogConnections,
  closeServer,
  connectError,
  keepAliveDelayMs,
  listenError,
  loadNet,
  PublicConnection,
  supportsSharedPorts,
} from './real-network.ts'

/** Whether clients must present a certificate. `optional` allows a client without one, but rejects an invalid one. */
export type ClientCertificates = 'none' | 'optional' | 'required'

/** Reports a failed handshake. The reason contains no key material. */
export type HandshakeFailed = (remote: Address, reason: string) => void

const handshakeMsMax = 10_000
const handshakesMax = 1024
export const tooManyHandshakes: string = 'too many handshakes are in progress'

export interface TlsOptions {
  /** The certificate and its chain, in PEM. */
  readonly certificate: string
  /** The private key, in PEM. */
  readonly key: string
  /** The CAs trusted to sign the peer's certificate, in PEM. Defaults to the system's list; an empty text trusts nobody. */
  readonly authorities?: string
  readonly clients: ClientCertificates
}

export interface TlsNetwork extends Network {
  /** Replaces the key and certificates. On `network.tls_unusable`, the previous ones stay in use. */
  use(options: TlsOptions): void
}

/** Creates a TLS network. Throws `network.tls_unusable` if the key or certificates are invalid. */
export function createTlsNetwork(options: TlsOptions, onFailure: HandshakeFailed = () => {}): TlsNetwork {
  let used = checked(options)
  const listeners = new Set<TlsListener>()
  return {
    use(next) {
      used = checked(next)
      for (const listener of listeners) listener.use(used)
    },
    async listen(address, onConnection, listenOptions = {}) {
      const listener = new TlsListener(onConnection, onFailure)
      listener.use(used)
      await listener.listen(address, listenOptions)
      listeners.add(listener)
      return {
        address: listener.address,
        close: () => {
          listeners.delete(listener)
          return listener.close()
        },
      }
    },
    connect: (address) => connect(address, used),
  }
}

/** Throws if the key is invalid or does not match the certificate. */
function checked(options: TlsOptions): TlsOptions {
  try {
    loadTls().createSecureContext(contextOf(options))
    // OpenSSL only compares keys of the same type. An EC key with an RSA certificate would fail at the first handshake.
    const { createPrivateKey, X509Certificate } = process.getBuiltinModule('node:crypto')
    if (!new X509Certificate(options.certificate).checkPrivateKey(createPrivateKey(options.key))) {
      throw new Error('the key does not match the certificate')
    }
    return options
  } catch (error) {
    throw networkErrors.tls_unusable({ reason: reasonOf(error) }, error)
  }
}

function contextOf({ certificate, key, authorities }: TlsOptions): tls.SecureContextOptions {
  // Node's flags (--tls-min-v1.3) may raise the minimum version, but not lower it.
  const minVersion = loadTls().DEFAULT_MIN_VERSION === 'TLSv1.3' ? 'TLSv1.3' : 'TLSv1.2'
  // Node takes an empty text for no option at all, and would trust its default authorities.
  return { cert: certificate, key, minVersion, ...(authorities === undefined ? {} : { ca: authorities || [] }) }
}

class TlsListener implements Listener {
  address: Address = { host: '', port: 0 }
  readonly #onConnection: (connection: Connection) => void
  readonly #onFailure: HandshakeFailed
  readonly #server: net.Server
  /** Sockets with a handshake in progress, by peer address. */
  readonly #handshakes = new Map<string, net.Socket>()
  #tls: tls.Server | undefined
  #gate: AcceptGate | undefined

  constructor(onConnection: (connection: Connection) => void, onFailure: HandshakeFailed) {
    this.#onConnection = onConnection
    this.#onFailure = onFailure
    // With half-open allowed, a client that disconnects mid-handshake would hold its slot until the timeout.
    const options = { ...acceptOptions, allowHalfOpen: false }
    this.#server = loadNet().createServer(options, (socket) => this.#accept(socket))
  }

  use(options: TlsOptions): void {
    const { clients } = options
    const server = loadTls().createServer({
      ...contextOf(options),
      handshakeTimeout: handshakeMsMax,
      requestCert: clients !== 'none',
      rejectUnauthorized: clients === 'required',
    })
    if (clients !== 'none') avoidCertificateLeak(server)
    server.on('secureConnection', (socket) => this.#secured(socket, clients))
    server.on('tlsClientError', (error, socket) => {
      this.#onFailure(remoteOf(socket), reasonOf(error))
      socket.destroy()
    })
    this.#tls = server
  }

  listen(address: Address, options: ListenOptions): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#server.once('error', (error) => reject(listenError(error, address)))
      const { host, port } = address
      this.#server.listen(
        { host, port, backlog: backlogConnections, reusePort: options.isShared === true && supportsSharedPorts },
        () => {
          this.#server.removeAllListeners('error')
          this.#server.on('error', (error) => process.emitWarning(`a connection was not accepted: ${error.message}`))
          this.#gate = new AcceptGate(this.#server, options)
          const bound = this.#server.address() as net.AddressInfo
          this.address = { host: bound.address, port: bound.port }
          resolve()
        },
      )
    })
  }

  close(): Promise<void> {
    this.#gate?.close()
    for (const socket of this.#handshakes.values()) socket.destroy()
    return new Promise((closed) => closeServer(this.#server, closed))
  }

  #accept(socket: net.Socket): void {
    this.#gate?.accepted((socket as unknown as { _handle?: object })._handle)
    if (this.#handshakes.size >= handshakesMax) {
      this.#onFailure(remoteOf(socket), tooManyHandshakes)
      socket.destroy()
      return
    }
    const name = nameOf(socket)
    this.#handshakes.set(name, socket)
    socket.once('close', () => this.#forget(name, socket))
    // Handles errors until the TLS socket installs its own listener.
    socket.on('error', (error) => this.#onFailure(remoteOf(socket), reasonOf(error)))
    this.#tls?.emit('connection', socket)
  }

  #forget(name: string, socket: net.Socket): void {
    if (this.#handshakes.get(name) === socket) this.#handshakes.delete(name)
  }

  #secured(socket: tls.TLSSocket, clients: ClientCertificates): void {
    this.#handshakes.delete(nameOf(socket))
    socket.allowHalfOpen = acceptOptions.allowHalfOpen
    const hasCertificate = Object.keys(socket.getPeerCertificate()).length > 0
    if (clients === 'optional' && hasCertificate && !socket.authorized) {
      this.#onFailure(remoteOf(socket), reasonOf(socket.authorizationError))
      socket.destroy()
    } else this.#onConnection(new PublicConnection(socket))
  }
}

interface TlsHandle {
  getPeerCertificate(isDetailed: boolean): object | undefined
  getPeerX509Certificate(): unknown
}

/**
 * After each handshake, a server of Node 24.21 checks with `getPeerX509Certificate` that the client has a certificate, and that
 * call never frees it. This answers the check with the older call, which does. Only `keylog` shows a socket that early.
 */
export function avoidCertificateLeak(server: tls.Server): void {
  server.on('keylog', (_, socket) => {
    const handle = (socket as unknown as { _handle: TlsHandle | null })._handle
    if (handle !== null) handle.getPeerX509Certificate = hasPeerCertificate
  })
}

function hasPeerCertificate(this: TlsHandle): boolean {
  return Object.keys(this.getPeerCertificate(false) ?? {}).length > 0
}

function connect({ host, port }: Address, options: TlsOptions): Promise<Connection> {
  return new Promise((resolve, reject) => {
    const target = { host, port, allowHalfOpen: true }
    const socket = loadTls().connect({ ...contextOf(options), ...target })
    const failed = (error: Error): void => reject(connectError(error, { host, port }))
    socket.once('error', failed)
    socket.once('secureConnect', () => {
      socket.off('error', failed)
      socket.setNoDelay(true)
      socket.setKeepAlive(true, keepAliveDelayMs)
      resolve(new PublicConnection(socket))
    })
  })
}

function remoteOf(socket: net.Socket): Address {
  return { host: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 }
}

function nameOf(socket: net.Socket): string {
  return `${socket.remoteAddress}:${socket.remotePort}`
}

function reasonOf(error: unknown): string {
  if (!isError(error)) return String(error)
  return (error as NodeJS.ErrnoException).code ?? error.message
}

/** Loads node:tls on first use, so that an embedded store starts without it. */
function loadTls(): typeof tls {
  return process.getBuiltinModule('node:tls')
}
