/**
 * An in-memory network with realistic failures, for tests and cluster simulation.
 *
 * It runs on a SimulatedClock, and derives delays and stream fragmentation from a seed. On request it resets connections,
 * partitions hosts, or makes a host disappear silently.
 *
 * Invariants: in each direction, the receiver gets a prefix of the sent bytes, once and in order, and nothing after
 * `onClose`. It is stricter than TCP, to expose contract violations: the `onData` buffer is overwritten after the call,
 * and bytes that `send` queued are not read until the window has space.
 */

import { assert, Random } from '@orbitkv/base'
import type { Clock } from '../clock.ts'
import { networkErrors } from '../errors.ts'
import type { Address, Connection, Listener, Network } from '../network.ts'

export interface SimulatedNetworkOptions {
  readonly clock: Clock
  readonly seed: number
  /** The range of the uniformly distributed one-way delay of a segment. Default 0.1 to 2 ms. */
  readonly delayMsMin?: number
  readonly delayMsMax?: number
  /** The maximum bytes in flight in one direction; `send` queues the rest. Default 64 KiB. */
  readonly windowBytes?: number
  /** The largest segment delivered at once. Default 16 KiB. */
  readonly pieceBytesMax?: number
  /** One in this many segments is split at a random byte. Default 2. */
  readonly cutsOneIn?: number
  /** How long bytes or a connect may go unanswered before the connection fails. Default 30,000 ms. */
  readonly timeoutMs?: number
}

type Settings = Required<SimulatedNetworkOptions>

/** The source host of connections that are not made through `host`. */
const outside = 'outside'

export class SimulatedNetwork implements Network {
  readonly #settings: Settings
  readonly #random: Random
  readonly #listeners = new Map<string, SimulatedListener>()
  readonly #connections = new Set<SimulatedConnection>()
  /** Partitioned pairs of hosts, as `a b` in both orders. */
  readonly #partitions = new Set<string>()
  #portNext = 40_000

  constructor(options: SimulatedNetworkOptions) {
    this.#settings = {
      delayMsMin: 0.1,
      delayMsMax: 2,
      windowBytes: 64 * 1024,
      pieceBytesMax: 16 * 1024,
      cutsOneIn: 2,
      timeoutMs: 30_000,
      ...options,
    }
    assert(this.#settings.windowBytes > 0, 'a window holds at least a byte')
    this.#random = new Random(options.seed)
  }

  listen(address: Address, onConnection: (connection: Connection) => void): Promise<Listener> {
    return this.#listen(address, onConnection)
  }

  connect(address: Address): Promise<Connection> {
    return this.#connect(outside, address)
  }

  /** The network as seen from a named host, which is the source of its connections. */
  host(name: string): Network {
    return {
      listen: (address, onConnection) => this.#listen(address, onConnection),
      connect: (address) => this.#connect(name, address),
    }
  }

  /** Partitions two hosts. Data sent during the partition arrives after `heal`, unless the connection has timed out. */
  part(a: string, b: string): void {
    this.#partitions.add(`${a} ${b}`).add(`${b} ${a}`)
  }

  /** Ends every partition, or the one between two hosts. */
  heal(a?: string, b?: string): void {
    if (a === undefined || b === undefined) this.#partitions.clear()
    else for (const pair of [`${a} ${b}`, `${b} ${a}`]) this.#partitions.delete(pair)
    for (const connection of this.#connections) connection.carryOn()
  }

  /** Resets all connections between two hosts, or all of one host. Both ends see an error, and data in flight is lost. */
  cut(a: string, b?: string): void {
    for (const connection of [...this.#connections]) {
      const { remote, local } = connection
      const touches = local.host === a && (b === undefined || remote.host === b)
      if (touches) connection.reset()
    }
  }

  /**
   * Simulates a host losing power: its listeners and connections disappear silently. The other ends stay half-open until
   * they send something and time out, or close.
   */
  vanish(host: string): void {
    for (const [key, listener] of this.#listeners) if (listener.address.host === host) this.#listeners.delete(key)
    for (const connection of [...this.#connections]) if (connection.local.host === host) connection.vanish()
  }

  async #listen(address: Address, onConnection: (connection: Connection) => void): Promise<Listener> {
    const port = address.port === 0 ? this.#portNext++ : address.port
    const key = `${address.host}:${port}`
    if (this.#listeners.has(key)) throw networkErrors.address_in_use({ host: address.host, port })
    const listener = new SimulatedListener({ host: address.host, port }, onConnection, () =>
      this.#listeners.delete(key),
    )
    this.#listeners.set(key, listener)
    return listener
  }

  #connect(from: string, to: Address): Promise<Connection> {
    const { clock, timeoutMs } = this.#settings
    return new Promise((resolve, reject) => {
      clock.after(this.#delayMs() * 2, () => {
        if (this.#isPartitioned(from, to.host)) {
          const failed = (): void => reject(networkErrors.failed({ ...to, reason: 'no answer' }))
          clock.after(timeoutMs, failed)
          return
        }
        const listener = this.#listeners.get(`${to.host}:${to.port}`)
        if (listener === undefined) {
          reject(networkErrors.refused({ ...to }))
          return
        }
        resolve(this.#join({ host: from, port: this.#portNext++ }, to, listener))
      })
    })
  }

  #join(from: Address, to: Address, listener: SimulatedListener): Connection {
    const link: Link = {
      settings: this.#settings,
      random: this.#random,
      delayMs: () => this.#delayMs(),
      isPartitioned: () => this.#isPartitioned(from.host, to.host),
      gone: (connection) => void this.#connections.delete(connection),
    }
    const client = new SimulatedConnection(link, from, to)
    const server = new SimulatedConnection(link, to, from)
    client.peer = server
    server.peer = client
    this.#connections.add(client).add(server)
    listener.onConnection(server)
    return client
  }

  #isPartitioned(a: string, b: string): boolean {
    return this.#partitions.has(`${a} ${b}`)
  }

  #delayMs(): number {
    const { delayMsMin, delayMsMax } = this.#settings
    return delayMsMin + ((delayMsMax - delayMsMin) * this.#random.uint32()) / 2 ** 32
  }
}

class SimulatedListener implements Listener {
  readonly address: Address
  readonly onConnection: (connection: Connection) => void
  readonly #forget: () => void

  constructor(address: Address, onConnection: (connection: Connection) => void, forget: () => void) {
    this.address = address
    this.onConnection = onConnection
    this.#forget = forget
  }

  async close(): Promise<void> {
    this.#forget()
  }
}

/** What both ends of a connection share. */
interface Link {
  readonly settings: Settings
  readonly random: Random
  readonly delayMs: () => number
  readonly isPartitioned: () => boolean
  readonly gone: (connection: SimulatedConnection) => void
}

interface Waiting {
  readonly bytes: Uint8Array
  start: number
  readonly end: number
}

/** A segment in flight, or EOF if it has no bytes. */
interface Chunk {
  readonly bytes: Uint8Array | undefined
  taken: number
  readonly dueMs: number
}

class SimulatedConnection implements Connection {
  onData: (bytes: Uint8Array, start: number, end: number) => void = () => {}
  onClose: (error?: Error) => void = () => {}
  onDrain: () => void = () => {}
  pendingBytes = 0
  /** The other end; absent once it has vanished. */
  peer: SimulatedConnection | undefined

  readonly local: Address
  readonly remote: Address
  readonly #link: Link
  /** Segments that the peer has sent and that have not been delivered yet, in order. */
  readonly #arriving: Chunk[] = []
  #arrivingBytes = 0
  /** Data that `send` has accepted and that is waiting for space in the flow-control window. */
  readonly #waiting: Waiting[] = []
  readonly #delivered: Uint8Array
  #lastDueMs = 0
  #isPaused = false
  #isEnding = false
  #isClosed = false
  #hasTimer = false

  constructor(link: Link, local: Address, remote: Address) {
    this.#link = link
    this.local = local
    this.remote = remote
    this.#delivered = new Uint8Array(link.settings.pieceBytesMax)
  }

  send(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isClosed || this.#isEnding || end === start) return true
    this.#waiting.push({ bytes, start, end })
    this.pendingBytes += end - start
    this.#transmit()
    return this.pendingBytes === 0
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#schedule()
  }

  end(): void {
    if (this.#isClosed || this.#isEnding) return
    this.#isEnding = true
    if (this.pendingBytes === 0) this.#finish()
  }

  destroy(): void {
    if (this.#isClosed) return
    // As with close(2), data in flight still arrives. Queued data is lost.
    this.#finish()
  }

  /** Fails both ends and drops the data in flight. */
  reset(): void {
    const peer = this.peer
    if (this.#isClosed) return
    this.#close(networkErrors.failed({ ...this.remote, reason: 'connection reset' }))
    peer?.reset()
  }

  /** Removes this end without notifying the other. */
  vanish(): void {
    if (this.peer !== undefined) this.peer.peer = undefined
    this.#isClosed = true
    this.#link.gone(this)
  }

  /** Resumes delivery after a partition heals. */
  carryOn(): void {
    this.#schedule()
  }

  /** Sends EOF after the data in flight, and closes this end. */
  #finish(): void {
    this.peer?.arrive(undefined)
    this.#link.settings.clock.after(0, () => this.#close())
    // Nothing is delivered here any more.
    this.#isPaused = true
    this.#isEnding = true
    this.#waiting.length = 0
    this.pendingBytes = 0
  }

  #close(error?: Error): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#waiting.length = 0
    this.#arriving.length = 0
    this.pendingBytes = 0
    this.#link.gone(this)
    this.onClose(error)
  }

  /** Copies queued data into segments as far as the window allows. */
  #transmit(): void {
    const { settings, random } = this.#link
    const peer = this.peer
    if (peer === undefined || peer.#isClosed) {
      this.#armTimeout()
      return
    }
    for (;;) {
      const first = this.#waiting[0]
      const room = settings.windowBytes - peer.#arrivingBytes
      if (first === undefined || room <= 0) break
      const most = Math.min(first.end - first.start, room, settings.pieceBytesMax)
      const isWhole = random.below(settings.cutsOneIn) < settings.cutsOneIn - 1
      const chunkBytes = isWhole ? most : random.between(1, most)
      // A Buffer's copy comes from a pool, which is far cheaper than memory of its own.
      peer.arrive(Buffer.from(first.bytes.subarray(first.start, first.start + chunkBytes)))
      first.start += chunkBytes
      this.pendingBytes -= chunkBytes
      if (first.start === first.end) this.#waiting.shift()
    }
    if (this.#link.isPartitioned()) this.#armTimeout()
  }

  /** Queues a segment from the peer for delayed delivery. */
  arrive(bytes: Uint8Array | undefined): void {
    if (this.#isClosed) return
    const { settings, delayMs } = this.#link
    // Preserve order: a segment is never due before its predecessor.
    this.#lastDueMs = Math.max(this.#lastDueMs, settings.clock.monotonic() + delayMs())
    this.#arriving.push({ bytes, taken: 0, dueMs: this.#lastDueMs })
    this.#arrivingBytes += bytes?.length ?? 0
    this.#schedule()
  }

  /** Arms the timer for the next segment, unless delivery is blocked. */
  #schedule(): void {
    const first = this.#arriving[0]
    if (first === undefined || this.#hasTimer || this.#isClosed || this.#link.isPartitioned()) return
    // A paused reader does not see EOF either, since the data precedes it.
    if (this.#isPaused) return
    const { clock } = this.#link.settings
    this.#hasTimer = true
    clock.after(Math.max(0, first.dueMs - clock.monotonic()), () => {
      this.#hasTimer = false
      this.#deliver()
    })
  }

  #deliver(): void {
    if (this.#isClosed || this.#isPaused || this.#link.isPartitioned()) return
    const first = this.#arriving.shift()
    if (first === undefined) return
    if (first.bytes === undefined) {
      this.#close()
      return
    }
    this.#arrivingBytes -= first.bytes.length
    this.#delivered.set(first.bytes)
    this.onData(this.#delivered, 0, first.bytes.length)
    this.#delivered.fill(0xdd)
    this.#schedule()
    this.peer?.refill()
  }

  /** Called when window space becomes available. */
  refill(): void {
    if (this.#isClosed || this.pendingBytes === 0) return
    this.#transmit()
    if (this.pendingBytes > 0) return
    if (this.#isEnding) this.#finish()
    else this.onDrain()
  }

  /** Fails the connection if the peer is still unreachable after the timeout. */
  #armTimeout(): void {
    const { clock, timeoutMs } = this.#link.settings
    clock.after(timeoutMs, () => {
      const isUnreachable = this.peer === undefined || this.#link.isPartitioned()
      if (isUnreachable) this.#close(networkErrors.failed({ ...this.remote, reason: 'no answer' }))
    })
  }
}
