/**
 * The network interface over TCP.
 *
 * Invariants: the bytes passed to `onData` are reused after the call. `onClose` is called exactly once for every
 * connection, whichever side closed it, and nothing is delivered after it.
 *
 * This code dominates a server's speed, so there are three paths. All have the same contract and pass the same suite:
 * - `native`: the addon reads and writes the sockets that a net.Server accepts (native-connections.ts). Linux only.
 * - `tuned`: all sockets read into one buffer and write the caller's bytes without copying. Reads use the documented
 *   `onread` option of net.Socket. Accepted sockets can only get it by taking over their handle
 *   (`server._handle.onconnection` and the `handle` option), which is undocumented.
 * - `public`: 'data' events and copied writes, using documented API only.
 *
 * The default, `automatic`, probes the tuned path over loopback at the process's first `listen`, and falls back to the
 * public one if anything is unexpected. If the probe succeeds and the addon supports it, the native path is used.
 * Outgoing connections are tuned or public. Rationale: docs/decisions/connections.md.
 */

import fs from 'node:fs'
import type net from 'node:net'
import { native } from '@orbitkv/native'
import { AcceptGate } from './accept-gate.ts'
import { networkErrors } from './errors.ts'
import { afterDelivery, linger, NativeConnection, openNativeSockets } from './native-connections.ts'
import type { Address, Connection, Listener, ListenOptions, Network } from './network.ts'

export type NetworkPath = 'automatic' | 'native' | 'tuned' | 'public'

export interface RealNetworkOptions {
  readonly path?: NetworkPath
}

/** Whether several listeners can share a port (`ListenOptions.isShared`). Node refuses `reusePort` on macOS and Windows. */
export const supportsSharedPorts: boolean = ['linux', 'freebsd', 'sunos', 'aix'].includes(process.platform)

/** The size of the read buffer that all sockets share. */
const readBytesMax = 64 * 1024
/** The listen backlog, the same as Redis's default. The kernel may cap it. */
export const backlogConnections = 511
/** The idle time before TCP keep-alive probes start. */
export const keepAliveDelayMs = 300_000

/** Socket options for accepted connections. Half-open is allowed so that pending replies can be sent before closing. */
export const acceptOptions = {
  allowHalfOpen: true,
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: keepAliveDelayMs,
}

// A plain Uint8Array, as callers expect: `slice` on a Buffer would not copy.
const readBuffer = new Uint8Array(readBytesMax)
const noBytes = Buffer.alloc(0)

export function createRealNetwork(options: RealNetworkOptions = {}): Network {
  const path = options.path ?? 'automatic'
  return {
    async listen(address, onConnection, listenOptions = {}) {
      const isTuned = path === 'tuned' || (path !== 'public' && (await tunedPathWorks()))
      const isNative = isTuned && path !== 'tuned' && openNativeSockets()
      const make = isNative ? nativeConnection : tunedConnection
      return listen(address, isTuned ? make : undefined, onConnection, listenOptions)
    },
    afterDelivery,
    connect: (address) => connect(address, path !== 'public'),
  }
}

/** The default network. */
export const realNetwork: Network = createRealNetwork()

function listen(
  address: Address,
  make: MakeConnection | undefined,
  onConnection: (connection: Connection) => void,
  options: ListenOptions,
): Promise<Listener> {
  return new Promise((resolve, reject) => {
    const server = loadNet().createServer(acceptOptions)
    server.on('error', (error) => reject(listenError(error, address)))
    const { host, port } = address
    const reusePort = options.isShared === true && supportsSharedPorts
    server.listen({ host, port, backlog: backlogConnections, reusePort }, () => {
      server.removeAllListeners('error')
      server.on('error', (error) => process.emitWarning(`a connection was not accepted: ${error.message}`))
      const accepted = (handle: object | null | undefined) => gate.accepted(handle)
      const adopt = (): boolean => make !== undefined && adoptHandles(server, make, onConnection, accepted)
      const gate = new AcceptGate(server, options, adopt)
      if (!adopt()) {
        server.on('connection', (socket) => {
          accepted((socket as unknown as { _handle?: object })._handle)
          onConnection(new PublicConnection(socket))
        })
      }
      const bound = server.address() as net.AddressInfo
      resolve({
        address: { host: bound.address, port: bound.port },
        close: () => {
          gate.close()
          return new Promise((closed) => closeServer(server, closed))
        },
      })
    })
  })
}

/** Calls `closed` once the server stops listening. The callback of `server.close` would also wait for open connections. */
export function closeServer(server: net.Server, closed: () => void): void {
  server.close()
  setImmediate(closed)
}

function connect(address: Address, isTuned: boolean): Promise<Connection> {
  return new Promise((resolve, reject) => {
    const target = { host: address.host, port: address.port, noDelay: true, allowHalfOpen: true }
    let connection: SocketConnection | undefined
    const socket = isTuned
      ? loadNet().connect({
          ...target,
          onread: { buffer: readBuffer, callback: (length) => deliver(connection, length) },
        })
      : loadNet().connect(target)
    const failed = (error: Error): void => reject(connectError(error, address))
    socket.once('error', failed)
    socket.once('connect', () => {
      socket.off('error', failed)
      socket.setKeepAlive(true, keepAliveDelayMs)
      connection = isTuned ? new TunedConnection(socket) : new PublicConnection(socket)
      resolve(connection)
    })
  })
}

export function connectError(error: NodeJS.ErrnoException, { host, port }: Address): Error {
  const details = { host, port, reason: error.code ?? error.message }
  return error.code === 'ECONNREFUSED' ? networkErrors.refused(details, error) : networkErrors.failed(details, error)
}

/** The connection lifecycle shared by the tuned and public paths. */
abstract class SocketConnection implements Connection {
  onData: (bytes: Uint8Array, start: number, end: number) => void = () => {}
  onClose: (error?: Error) => void = () => {}
  onDrain: () => void = () => {}
  onEnd?: () => void
  readonly remote: Address
  readonly local: Address
  protected readonly socket: net.Socket
  #error: Error | undefined
  #hasEnded = false
  #linger: NodeJS.Timeout | undefined

  constructor(socket: net.Socket) {
    this.socket = socket
    const { local, remote } = addressesOf(socket)
    this.remote = remote
    this.local = local
    socket.on('error', (error) => {
      this.#error = error
    })
    socket.on('end', () => this.#peerEnded())
    socket.on('close', () => this.#closed())
  }

  get pendingBytes(): number {
    return this.socket.writableLength
  }

  abstract send(bytes: Uint8Array, start: number, end: number): boolean

  pause(): void {
    this.socket.pause()
  }

  resume(): void {
    if (!this.#hasEnded) this.socket.resume()
  }

  end(): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.onData = () => {}
    this.socket.end()
    // Keep reading until the peer's EOF. Closing with unread data would send a reset.
    this.socket.resume()
    this.socket.once('finish', () => this.#closeLater())
  }

  destroy(): void {
    this.onData = () => {}
    this.socket.destroy()
  }

  /** Handles the peer's EOF, which may be a close or a half-close. */
  #peerEnded(): void {
    const isOwed = this.#hasEnded ? this.pendingBytes > 0 : this.onEnd !== undefined
    if (!isOwed) {
      this.socket.destroy()
      return
    }
    this.#closeLater()
    if (!this.#hasEnded) this.onEnd?.()
  }

  #closeLater(): void {
    if (this.socket.destroyed) return
    clearTimeout(this.#linger)
    this.#linger = linger(this)
  }

  #closed(): void {
    clearTimeout(this.#linger)
    const error = this.#error as NodeJS.ErrnoException | undefined
    if (error === undefined) this.onClose()
    else this.onClose(networkErrors.failed({ ...this.remote, reason: error.code ?? error.message }, error))
  }
}

/** A plain or TLS socket, using documented API only. */
export class PublicConnection extends SocketConnection {
  #isWaiting = false
  /** Runs after each write, because 'drain' is emitted only after large ones. */
  readonly #written = (): void => {
    if (!this.#isWaiting || this.socket.destroyed || this.socket.writableLength > 0) return
    this.#isWaiting = false
    this.onDrain()
  }

  constructor(socket: net.Socket) {
    super(socket)
    socket.on('data', ({ buffer, byteOffset, length }: Buffer) => {
      this.onData(new Uint8Array(buffer, byteOffset, length), 0, length)
    })
  }

  /** Sends a copy of the bytes, so the caller can always reuse its buffer. */
  send(bytes: Uint8Array, start: number, end: number): boolean {
    if (!this.socket.writable) return true
    this.socket.write(Buffer.from(bytes.subarray(start, end)), this.#written)
    if (this.socket.writableLength > 0) this.#isWaiting = true
    return true
  }
}

/** A connection that reads into the shared buffer and writes without copying. */
class TunedConnection extends SocketConnection {
  #isWaiting = false

  send(bytes: Uint8Array, start: number, end: number): boolean {
    const { socket } = this
    if (!socket.writable) return true
    socket.write(Buffer.prototype.subarray.call(bytes, start, end))
    // Zero means that the kernel accepted everything, so the caller's bytes are no longer referenced.
    if (socket.writableLength === 0) return true
    if (!this.#isWaiting) this.#await()
    return false
  }

  /** Queues an empty write to learn when the earlier ones are flushed. 'drain' is emitted only after large writes. */
  #await(): void {
    this.#isWaiting = true
    this.socket.write(noBytes, () => {
      this.#isWaiting = false
      if (this.socket.destroyed) return
      if (this.socket.writableLength > 0) this.#await()
      else this.onDrain()
    })
  }
}

/** The undocumented parts of Node's TCP handle that we rely on. */
interface AcceptedHandle {
  readonly fd?: number
  setNoDelay(enable: boolean): void
}

type MakeConnection = (accepted: AcceptedHandle) => Connection

interface ListeningHandle {
  onconnection: (status: number, accepted?: AcceptedHandle) => void
}

/** The listening handle, if it has the expected shape. It does not in a node:cluster worker, for example. */
function listeningHandle(server: net.Server): ListeningHandle | undefined {
  const handle = (server as unknown as { _handle?: Partial<ListeningHandle> })._handle
  return typeof handle?.onconnection === 'function' ? (handle as ListeningHandle) : undefined
}

/** Intercepts accepted handles before the server wraps them in sockets. Returns false if that is not possible. */
function adoptHandles(
  server: net.Server,
  make: MakeConnection,
  onConnection: (connection: Connection) => void,
  onHandle: (handle: object) => void = () => {},
): boolean {
  const listening = listeningHandle(server)
  if (listening === undefined) return false
  listening.onconnection = (status, accepted) => {
    if (status !== 0 || accepted === undefined) {
      server.emit('error', new Error(`accept failed with system error ${status}`))
      return
    }
    // Report the handle first, so that the listener can pause even if the next steps fail for lack of descriptors.
    onHandle(accepted)
    accepted.setNoDelay(true)
    let connection: Connection
    try {
      connection = make(accepted)
    } catch (error) {
      server.emit('error', error)
      return
    }
    onConnection(connection)
  }
  return true
}

function tunedConnection(accepted: AcceptedHandle): TunedConnection {
  let connection: TunedConnection | undefined
  const onread = { buffer: readBuffer, callback: (length: number) => deliver(connection, length) }
  const socket = socketOf(accepted, { onread, allowHalfOpen: true })
  socket.setKeepAlive(true, keepAliveDelayMs)
  connection = new TunedConnection(socket)
  return connection
}

/**
 * Hands an accepted socket to the addon. Node's handle cannot give up its descriptor, so this duplicates the descriptor
 * and closes the handle.
 */
function nativeConnection(accepted: AcceptedHandle): Connection {
  if (native === undefined || accepted.fd === undefined || accepted.fd < 0) return tunedConnection(accepted)
  const socket = socketOf(accepted, { manualStart: true })
  let descriptor = -1
  try {
    socket.setKeepAlive(true, keepAliveDelayMs)
    const { local, remote } = addressesOf(socket)
    descriptor = native.duplicate(accepted.fd)
    // Close Node's descriptor first. The addon then moves the duplicate to the lowest free number, which keeps
    // descriptor numbers low. `AcceptGate` reads them as an estimate of how many descriptors are in use.
    socket.destroy()
    return new NativeConnection(descriptor, remote, local)
  } catch (error) {
    socket.destroy()
    if (descriptor >= 0) fs.closeSync(descriptor)
    throw error
  }
}

function socketOf(handle: AcceptedHandle, options: object): net.Socket {
  return new (loadNet().Socket)({ ...options, handle } as unknown as net.SocketConstructorOpts)
}

function addressesOf(socket: net.Socket): { remote: Address; local: Address } {
  return {
    remote: { host: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 },
    local: { host: socket.localAddress ?? '', port: socket.localPort ?? 0 },
  }
}

/** Passes the data in the shared read buffer to the connection. Returns true, which tells Node to keep reading. */
function deliver(connection: SocketConnection | undefined, length: number): boolean {
  connection?.onData(readBuffer, 0, length)
  return true
}

let tunedPath: Promise<boolean> | undefined

/** Whether the tuned path works in this runtime. Probed once per process over a loopback connection. */
export function tunedPathWorks(): Promise<boolean> {
  tunedPath ??= tryTunedPath()
  return tunedPath
}

const probeText = 'orbit'
const probeTimeoutMs = 2000

/** Echoes a string over a tuned connection. Any failure selects the public path. */
function tryTunedPath(): Promise<boolean> {
  return new Promise((resolve) => {
    const server = loadNet().createServer()
    const client = new (loadNet().Socket)()
    const timer = setTimeout(() => finish(false), probeTimeoutMs)
    const finish = (works: boolean): void => {
      clearTimeout(timer)
      client.destroy()
      server.close()
      resolve(works)
    }
    server.on('error', () => finish(false))
    server.on('connection', () => finish(false))
    client.on('error', () => finish(false))
    let received = ''
    client.on('data', (bytes: Buffer) => {
      received += bytes.toString('latin1')
      if (received.length >= probeText.length) finish(received === probeText)
    })
    server.listen({ host: '127.0.0.1', port: 0 }, () => {
      const isAdopted = adoptHandles(server, tunedConnection, (connection) => {
        connection.onData = (bytes, start, end) => void connection.send(bytes, start, end)
        connection.onClose = () => {}
      })
      if (!isAdopted) finish(false)
      else client.connect((server.address() as net.AddressInfo).port, '127.0.0.1', () => client.write(probeText))
    })
  })
}

export function listenError(error: NodeJS.ErrnoException, { host, port }: Address): Error {
  if (error.code === 'EADDRINUSE') return networkErrors.address_in_use({ host, port }, error)
  return networkErrors.address_refused({ host, port, reason: error.code ?? error.message }, error)
}

/** Loads node:net on first use, so that an embedded store starts without it. */
export function loadNet(): typeof net {
  return process.getBuiltinModule('node:net')
}
