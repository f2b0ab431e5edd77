/**
 * Calls between nodes, over one connection per caller and callee that is opened on demand.
 *
 * The calls of one turn of the event loop go out in one write, whatever their shards, and so do the replies.
 * Calls to one node start there in the order they were made, and at most once. A call that was certainly not sent fails
 * with `routing.disconnected`; one whose connection broke fails with `routing.outcome_unknown`.
 */

import { MiB } from '@orbitkv/base'
import { Channel, type ChannelMessage, routingErrors } from '@orbitkv/routing'
import { type Address, awaited, type Clock, type Connection, type Listener, type Network } from '@orbitkv/runtime'
import { type AppendBody, type AppendCaller, type AppendFailure, Appends } from './appends.ts'
import { type BusyNotice, BusyNotices, type BusyPeer, busyStream } from './busy.ts'
import { peerErrors } from './errors.ts'
import { accept, type Credentials, dial, type PeerName } from './handshake.ts'
import { Link } from './link.ts'

export interface PeersOptions extends Credentials {
  readonly network: Network
  readonly clock: Clock
  /** How long a connection attempt or a silent connection may last. */
  readonly timeoutMs: number
}

export interface Peer extends PeerName, Address {
  /** Calls with a lane use a connection of their own, so that they cannot hold up the others. */
  readonly lane?: string | undefined
}

type Request = readonly [method: string, body: unknown]

interface Session {
  readonly link: Link
  readonly channel: Channel<Request, unknown>
  readonly appends: Appends
  /** The calls in flight, by method. */
  readonly inFlight: Map<string, number>
  /** Set while calls wait for the test of a link that is in doubt. */
  isTesting?: boolean
}

/** Calls are refused while this much is queued for their node. */
const backlogBytesMax = 32 * MiB
/** This is below a channel's limit, so that client calls, such as the polls of watches, leave room for replication. */
const inFlightPerMethodMax = 60_000
const silentPeerWaitShare = 1 / 8
/** A worker has two links to each worker that it calls and two from each caller: 40,000 on 500 nodes of 32 workers. */
const linksMax = 65_536
/** A connection for busy notices that has failed is opened again after this many timeouts. */
const resubscribeTimeouts = 15

export class Peers {
  /** What dialers must expect of this node. */
  name: PeerName = {}
  readonly #options: PeersOptions
  readonly #handlers = new Map<string, (body: never) => unknown>()
  readonly #streamHandlers = new Map<string, (connection: Connection) => void>()
  readonly #sessions = new Map<string, Promise<Session>>()
  readonly #openSessions = new Map<string, Session>()
  /** The sessions that timed out and have not been opened again. */
  readonly #silent = new Set<string>()
  readonly #links = new Set<Link>()
  readonly #notices: BusyNotices
  /** Set by `beforeSend`: the point in this turn at which new calls go out. */
  #sendPoint: Promise<void> | undefined
  #listener: Listener | undefined
  #isClosed = false

  constructor(options: PeersOptions) {
    this.#options = options
    this.#notices = new BusyNotices(options.clock)
    this.handle('ping', () => {})
  }

  /** The peers that this node calls and that have announced that they are busy. */
  get busyPeers(): BusyPeer[] {
    return this.#notices.busyPeers
  }

  isBusy(peer: Peer): boolean {
    return this.#notices.isBusy(sessionKey(peer))
  }

  /** Whether the connection to a peer has been unused for a while, and the peer has not answered on it since. */
  isInDoubt(peer: Peer): boolean {
    return this.#openSessions.get(sessionKey(peer))?.link.isInDoubt === true
  }

  /** Stops waiting on a connection that is in doubt. Only repeatable calls have gone out on it. */
  abandon(peer: Peer): void {
    if (this.isInDoubt(peer)) this.#openSessions.get(sessionKey(peer))!.link.timeOut()
  }

  /** Notifies this node's callers without waiting for the event loop. The work ends within `remainingMs`. */
  announceBusy(notice: BusyNotice, remainingMs: number): void {
    this.#notices.send(notice, remainingMs)
  }

  /** Sends the last notice, once the event loop turns again. */
  endBusy(notice: BusyNotice): void {
    this.#notices.end(notice)
  }

  async listen(address: Address): Promise<Address> {
    this.#listener = await this.#options.network.listen(address, (connection) => this.#accept(connection), {
      isInternal: true,
    })
    return this.#listener.address
  }

  handle<Body>(method: string, handler: (body: Body) => unknown): void {
    this.#handlers.set(method, handler)
  }

  /** `isRepeatable` says that an unknown outcome does no harm, so an unused connection need not be tested first. */
  async call<Result>(peer: Peer, method: string, body?: unknown, isRepeatable = false): Promise<Result> {
    const key = peer.lane === undefined ? sessionKey(peer) : `${sessionKey(peer)}/${peer.lane}`
    const open = this.#openSessions.get(key)
    if (open?.link.isInDoubt && !open.isTesting && !isRepeatable)
      this.#sessions.set(key, this.#confirm(open, peer, key))
    const session = this.#session(peer, key)
    const { link, channel, inFlight } = await (this.#silent.has(key) ? this.#impatiently(session, peer) : session)
    checkBacklog(link)
    const count = inFlight.get(method) ?? 0
    if (count >= inFlightPerMethodMax) throw routingErrors.overloaded({ max: inFlightPerMethodMax })
    inFlight.set(method, count + 1)
    try {
      return (await channel.call([method, body])) as Result
    } finally {
      inFlight.set(method, inFlight.get(method)! - 1)
    }
  }

  /**
   * Calls `append` on the connection that an earlier call has opened, and copies the batches. Appends keep their order,
   * but may overtake the other calls of their turn. If it sends nothing, it throws and does not call back.
   */
  append(peer: Peer, body: AppendBody, caller: AppendCaller): void {
    const session = this.#openSessions.get(sessionKey(peer))
    if (session === undefined) throw routingErrors.disconnected({ reason: 'its connection has closed' })
    checkBacklog(session.link)
    session.appends.send(body, caller)
  }

  /** Runs a function at the end of this turn of the event loop. The calls that it makes need not wait for the next turn. */
  beforeSend(run: () => void): void {
    const { clock } = this.#options
    void clock.turn().then(run)
    const sendPoint = clock.turn().then(() => {
      if (this.#sendPoint === sendPoint) this.#sendPoint = undefined
    })
    this.#sendPoint = sendPoint
  }

  /** Calls a handler of this node. */
  async callLocal<Result>(method: string, body?: unknown): Promise<Result> {
    return (await this.#serve([method, body])) as Result
  }

  onStream(name: string, handler: (connection: Connection) => void): void {
    this.#streamHandlers.set(name, handler)
  }

  /**
   * Opens an authenticated connection without framing or keep-alives. The opener must send first, and each side closes
   * its own end.
   */
  async openStream(peer: Peer, name: string): Promise<Connection> {
    return this.#release(await this.#dial(peer, name))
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

  #accept(connection: Connection): void {
    const link = this.#link(connection)
    accept(link, this.name, this.#options, ({ stream, from }) => {
      link.isPeerBusy = () => this.busyPeers.some(({ node }) => node === from)
      if (stream === undefined) return void this.#open(link)
      if (stream === busyStream) return this.#notices.addSubscriber(link)
      const handler = this.#streamHandlers.get(stream)
      if (handler === undefined) throw peerErrors.no_such_method({ node: this.name.node, method: stream })
      handler(this.#release(link))
    })
  }

  /**
   * Fails a call early if its peer timed out before, while the connection attempt continues. A frozen node accepts
   * connections but never answers, so waiting for the handshake's timeout would miss its successor's election by
   * seconds.
   */
  #impatiently(session: Promise<Session>, { host, port }: Peer): Promise<Session> {
    const { clock, timeoutMs } = this.#options
    return new Promise((resolve, reject) => {
      const giveUp = (): void =>
        reject(routingErrors.disconnected({ reason: `${host}:${port}: the peer is not responding` }))
      const timer = clock.after(silentPeerWaitShare * timeoutMs, giveUp, awaited)
      void session.then(resolve, reject).finally(() => timer.cancel())
    })
  }

  /** Tests an unused connection before calls go out on it, since the outcome of a call on a dead one is unknown. */
  async #confirm(session: Session, peer: Peer, key: string): Promise<Session> {
    const { link, channel } = session
    session.isTesting = true
    // A failed test has closed the link, and the new connection reports its own error.
    await channel.call(['ping', undefined]).catch(() => {})
    session.isTesting = false
    if (!link.isClosed) return session
    const next = this.#session(peer, key)
    return link.hasTimedOut ? this.#impatiently(next, peer) : next
  }

  #session(peer: Peer, key: string): Promise<Session> {
    let session = this.#sessions.get(key)
    if (session === undefined) {
      const forget = (): void => void this.#sessions.delete(key)
      session = this.#dial(peer).then((link) => {
        this.#silent.delete(key)
        void link.closed.then(() => {
          if (link.hasTimedOut) this.#silent.add(key)
          this.#openSessions.delete(key)
          forget()
        })
        link.isDialer = true
        link.isPeerBusy = () => this.isBusy(peer)
        if (this.name.node !== undefined && peer.lane === undefined) void this.#subscribe(peer, link)
        const opened = this.#open(link)
        this.#openSessions.set(key, opened)
        return opened
      })
      session.catch(forget)
      this.#sessions.set(key, session)
    }
    return session
  }

  /** Takes a peer's busy notices for as long as the link of its session is open. */
  async #subscribe(peer: Peer, session: Link): Promise<void> {
    const { clock, timeoutMs } = this.#options
    if (session.isClosed) return
    const link = await this.#dial(peer, busyStream).catch(() => undefined)
    if (link !== undefined) {
      void session.closed.then((reason) => link.close(reason))
      await this.#notices.receive(link, sessionKey(peer), peer.node)
    }
    if (!session.isClosed) clock.after(resubscribeTimeouts * timeoutMs, () => void this.#subscribe(peer, session))
  }

  async #dial({ cluster, node, host, port }: Peer, stream?: string): Promise<Link> {
    const { secret, previousSecret, randomUint32 } = this.#options
    const authenticate = (connection: Connection, secret: string): Promise<Link> =>
      new Promise((resolve, reject) => {
        const link = this.#link(connection)
        void link.closed.then(reject)
        dial(link, { cluster, node, stream, from: this.name.node }, { secret, randomUint32 }, () => resolve(link))
      })
    try {
      return await authenticate(await this.#connect({ host, port }), secret).catch(async (error: unknown) => {
        // Any failure tries the previous secret, since a listener closes at once and its refusal may be lost.
        if (previousSecret === undefined) throw error
        return authenticate(await this.#connect({ host, port }), previousSecret)
      })
    } catch (error) {
      throw routingErrors.disconnected({ reason: `${host}:${port}: ${(error as Error).message}` }, error)
    }
  }

  #connect(address: Address): Promise<Connection> {
    const { network, clock, timeoutMs } = this.#options
    return new Promise((resolve, reject) => {
      let isLate = false
      const timer = clock.after(
        timeoutMs,
        () => {
          isLate = true
          reject(new Error('connection timed out'))
        },
        awaited,
      )
      void network
        .connect(address)
        .then((connection) => (isLate ? connection.destroy() : resolve(connection)), reject)
        .finally(() => timer.cancel())
    })
  }

  #link(connection: Connection): Link {
    const link = new Link(connection, this.#options.clock, this.#options.timeoutMs)
    this.#links.add(link)
    void link.closed.then(() => this.#links.delete(link))
    if (this.#isClosed) link.close(new Error('the node is stopping'))
    if (this.#links.size > linksMax) link.close(new Error(`more than ${linksMax} peer connections`))
    return link
  }

  #release(link: Link): Connection {
    this.#links.delete(link)
    return link.release()
  }

  #open(link: Link): Session {
    const mayQueue = (batch: readonly ChannelMessage[]): boolean => batch.every(([kind]) => kind !== 'request')
    const turn = (): Promise<void> => this.#sendPoint ?? this.#options.clock.turn()
    const appends = new Appends(link, (body) => this.#serve(['append', body]), turn)
    const channel = new Channel<Request, unknown>({
      clock: { turn },
      send: (batch) => link.send(batch, mayQueue(batch)),
      serve: (request) => this.#serve(request),
    })
    link.hasCalls = () => channel.hasCalls || appends.hasCalls
    link.onFixed = (payload, checkedBytes) => appends.receive(payload, checkedBytes)
    link.onMessage = (message) =>
      Array.isArray(message) ? channel.receive(message) : appends.fail(message as AppendFailure)
    void link.closed.then(({ message }) => {
      channel.close(message)
      appends.close(message)
    })
    return { link, channel, appends, inFlight: new Map() }
  }
}

function checkBacklog(link: Link): void {
  if (link.backlogBytes > backlogBytesMax) throw routingErrors.disconnected({ reason: 'its send queue is full' })
}

function sessionKey({ node, host, port }: Peer): string {
  return `${node}@${host}:${port}`
}
