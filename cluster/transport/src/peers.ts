/**
 * Calls between nodes, over one connection per caller and callee that is opened on demand.
 *
 * Calls to one node start there in the order they were made, and at most once. A call that was certainly not sent fails
 * with `routing.disconnected`; one whose connection broke fails with `routing.outcome_unknown`.
 */

import { MiB } from '@orbitkv/base'
import { Channel, type ChannelMessage, routingErrors } from '@orbitkv/routing'
import type { Address, Clock, Connection, Listener, Network } from '@orbitkv/runtime'
import { peerErrors } from './errors.ts'
import { accept, type Credentials, dial, type PeerName } from './handshake.ts'
import { Link } from './link.ts'

export interface PeersOptions extends Credentials {
  readonly network: Network
  readonly clock: Clock
  /** How long a connection attempt or a silent connection may last. */
  readonly timeoutMs: number
}

export interface Peer extends PeerName, Address {}

type Request = readonly [method: string, body: unknown]

interface Session {
  readonly link: Link
  readonly channel: Channel<Request, unknown>
}

/** Calls are refused while this much is queued for their node. */
const backlogBytesMax = 32 * MiB
const linksMax = 4096

export class Peers {
  /** What dialers must expect of this node. */
  name: PeerName = {}
  readonly #options: PeersOptions
  readonly #handlers = new Map<string, (body: never) => unknown>()
  readonly #sessions = new Map<string, Promise<Session>>()
  readonly #links = new Set<Link>()
  #listener: Listener | undefined
  #isClosed = false

  constructor(options: PeersOptions) {
    this.#options = options
  }

  async listen(address: Address): Promise<Address> {
    this.#listener = await this.#options.network.listen(address, (connection) => {
      // The dialer is told why a handshake failed, and reports it.
      this.#open(connection, (link, done) => accept(link, this.name, this.#options, done)).catch(() => {})
    })
    return this.#listener.address
  }

  handle<Body>(method: string, handler: (body: Body) => unknown): void {
    this.#handlers.set(method, handler)
  }

  async call<Result>(peer: Peer, method: string, body?: unknown): Promise<Result> {
    const { link, channel } = await this.#session(peer)
    if (link.backlogBytes > backlogBytesMax) throw routingErrors.disconnected({ reason: 'its send queue is full' })
    return (await channel.call([method, body])) as Result
  }

  /** Calls a handler of this node. */
  async callLocal<Result>(method: string, body?: unknown): Promise<Result> {
    return (await this.#serve([method, body])) as Result
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const link of this.#links) link.close(new Error('the node is stopping'))
    await this.#listener?.close()
  }

  #serve([method, body]: Request): unknown {
    const handler = this.#handlers.get(method)
    if (handler === undefined) throw peerErrors.no_such_method({ node: this.name.node, method })
    return handler(body as never)
  }

  #session({ cluster, node, host, port }: Peer): Promise<Session> {
    const key = `${node}@${host}:${port}`
    const existing = this.#sessions.get(key)
    if (existing !== undefined) return existing
    const forget = (): void => {
      if (this.#sessions.get(key) === session) this.#sessions.delete(key)
    }
    const session: Promise<Session> = this.#connect({ host, port })
      .then((connection) => this.#open(connection, (link, done) => dial(link, { cluster, node }, this.#options, done), forget))
      .catch((error: Error) => {
        forget()
        throw routingErrors.disconnected({ reason: `${host}:${port}: ${error.message}` }, error)
      })
    this.#sessions.set(key, session)
    return session
  }

  #connect(address: Address): Promise<Connection> {
    const { network, clock, timeoutMs } = this.#options
    return new Promise((resolve, reject) => {
      let isLate = false
      const timer = clock.after(timeoutMs, () => {
        isLate = true
        reject(new Error('connection timed out'))
      })
      void network
        .connect(address)
        .then((connection) => (isLate ? connection.destroy() : resolve(connection)), reject)
        .finally(() => timer.cancel())
    })
  }

  #open(connection: Connection, handshake: (link: Link, done: () => void) => void, onClose?: () => void): Promise<Session> {
    const { clock, timeoutMs } = this.#options
    const link = new Link(connection, clock, timeoutMs)
    const channel = new Channel<Request, unknown>({
      // Callers batch by turn already; waiting for another one would add it to every commit.
      clock: { ...clock, turn: () => Promise.resolve() },
      send: (batch) => link.send(batch),
      serve: (request) => this.#serve(request),
    })
    this.#links.add(link)
    return new Promise((resolve, reject) => {
      link.onClose = (error) => {
        this.#links.delete(link)
        onClose?.()
        channel.close(error.message)
        reject(error)
      }
      if (this.#isClosed) link.close(new Error('the node is stopping'))
      if (this.#links.size > linksMax) link.close(new Error(`more than ${linksMax} peer connections`))
      handshake(link, () => {
        link.onMessage = (batch) => channel.receive(batch as ChannelMessage[])
        resolve({ link, channel })
      })
    })
  }
}
