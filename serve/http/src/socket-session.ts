/**
 * The server's side of one WebSocket connection: runs its requests side by side, and sends each reply when it is ready.
 *
 * Invariants: requests are dispatched in the order in which they arrived, and none while the client leaves too much unread; a
 * stream sends only while it has credit; and `drainedCode` is sent only after the reply of every request that was run.
 */

import type { IncomingHttpHeaders } from 'node:http'
import { InFlightMap, KiB, MiB, type OrbitError, second } from '@orbitkv/base'
import type { Job } from '@orbitkv/routing'
import { afterMicrotasks, type Clock } from '@orbitkv/runtime'
import {
  ByteReader,
  ByteWriter,
  closeCodes,
  drainedCode,
  type Frame,
  type FrameType,
  frameTypes,
  headBytesMax,
  initialCreditBytes,
  type OperationsHead,
  plainHeaderBytesMax,
  type RequestHead,
  readFrame,
  takesOperations,
  wireErrors,
  writeFrame,
} from '@orbitkv/wire'
import type { Dispatcher } from './dispatcher.ts'
import { type ErrorBody, errorBody, httpErrors } from './errors.ts'
import type { EncodedEvent } from './event-streams.ts'
import { type Incoming, type Outgoing, refusal } from './exchange.ts'
import type { Login } from './login.ts'
import type { ServerSocket, SocketListener } from './server-socket.ts'

/** Twice the 10,000 watches that one client may keep open, so that its calls still run. */
export const exchangesMax = 20_000
/** The total size of the bodies of the requests in progress. */
const requestBytesMax = 64 * MiB
/** Past this backlog, the large replies of requests that had started are dropped. */
const backlogBytesMax = 64 * MiB
const smallReplyBytesMax = 4 * KiB
/** Replies are sent together up to this size, so that the client can work on some while the server makes others. */
const messageBytes = 32 * KiB
/** A browser sees only whole messages, and on a slow network would mistake a long one for a silent node. */
const partBytesMax = 160 * KiB
const receivingPongMs = 250
const framesPerTurnMax = 64
/**
 * The limit for frames that only start or end a wait. They must be read faster than requests are served, or they would age
 * unseen in the connection, and run after their callers have left.
 */
const cheapFramesMax = 512
const spareBytesMax = 512 * KiB
/** A request that comes this soon after the handshake has its client's present cookies. */
const presentCookiesMs = 5 * second
/** A frame of operations has neither a URL nor headers. */
const noRequestHead: RequestHead = ['POST', '', Object.freeze({})]

/** A writer whose bytes have been sent, for reuse by whichever connection sends next. */
let spareOutput: ByteWriter | undefined

export interface SessionOptions {
  readonly clock: Clock
  readonly dispatcher: Dispatcher
  readonly bodyBytesMax: number
  readonly isReady: () => boolean
}

/** A request in progress, with its stream if it has one. */
class Exchange implements Incoming {
  readonly id: number
  readonly method: string
  readonly url: string
  readonly headers: IncomingHttpHeaders
  readonly operations: OperationsHead | undefined
  readonly login: Pick<Login, 'caller'>
  readonly bodyBytes: number
  /** It is listed once it waits, and `answered` once the dispatcher has ended it. */
  state: 'starting' | 'waiting' | 'answered' = 'starting'
  isCancelled = false
  /** Whether it resumes a stream, and the cookies of the handshake may have been renewed since. */
  resumesLate = false
  creditBytes: number = initialCreditBytes
  onCredit: (() => void) | undefined
  /** Releases the source of its stream. */
  end: (() => void) | undefined
  readonly #body: Uint8Array
  #job: Job | undefined
  /** Whether a `cancel` frame has ended it, and not the end of the connection. */
  #isAbandoned = false

  constructor({ id, type, head, body }: Frame, login: Pick<Login, 'caller'>) {
    const isPacked = type === frameTypes.operations
    const request = isPacked ? noRequestHead : (head as RequestHead)
    this.id = id
    this.method = request[0]
    this.url = request[1]
    this.headers = request[2]
    this.operations = isPacked ? (head as OperationsHead) : undefined
    this.login = login
    this.bodyBytes = body.length
    this.#body = body
  }

  get isRepeatable(): boolean {
    return this.method !== 'POST' || 'idempotency-key' in this.headers
  }

  readBody(): Uint8Array {
    return this.#body
  }

  onClose(end: () => void): void {
    if (this.isCancelled) end()
    else this.end = end
  }

  noteJob(job: Job): void {
    if (this.#isAbandoned) job.abandon()
    else this.#job = job
  }

  /** A handler cannot be stopped, so a cancelled call counts against the limits until it ends. */
  cancel(isAbandoned: boolean): void {
    this.isCancelled = true
    this.#isAbandoned ||= isAbandoned
    if (isAbandoned) this.#job?.abandon()
    this.end?.()
    this.onCredit?.()
  }
}

export class SocketSession implements SocketListener {
  readonly #socket: ServerSocket
  readonly #login: Pick<Login, 'caller'>
  readonly #options: SessionOptions
  readonly #openedAtMs: number
  readonly #exchanges = new InFlightMap<number, Exchange>()
  /** Messages whose frames have not all been handled. The socket is paused while there are any. */
  readonly #messages: ByteReader[] = []
  /** Callbacks that wait for the backlog to shrink. */
  readonly #waiters: (() => void)[] = []
  #output: ByteWriter | undefined
  #isFlushDue = false
  #cheapFrames = 0
  #callCount = 0
  #requestBytes = 0
  #receivingSinceMs: number | undefined
  #isDraining = false
  /** Set once the client has been told to open another connection. This one closes once it is found idle. */
  #isReplaced = false

  constructor(socket: ServerSocket, login: Pick<Login, 'caller'>, options: SessionOptions) {
    this.#socket = socket
    this.#login = login
    this.#options = options
    this.#openedAtMs = options.clock.monotonic()
    socket.listener = this
  }

  onMessage(message: Uint8Array, isBinary: boolean): void {
    this.#receivingSinceMs = undefined
    if (!isBinary) this.#fail(wireErrors.malformed({ problem: 'it is text' }))
    else if (this.#messages.push(new ByteReader(message)) === 1) this.#handleMessages()
  }

  /** On a slow network the client's pings wait behind a long message, so it gets unsolicited pongs. */
  onReceiving(): void {
    const nowMs = this.#options.clock.monotonic()
    this.#receivingSinceMs ??= nowMs
    if (nowMs - this.#receivingSinceMs < receivingPongMs || this.#socket.isBackedUp) return
    this.#receivingSinceMs = nowMs
    this.#send(frameTypes.pong, 0, this.#options.isReady())
  }

  onDrain(): void {
    for (const resolve of this.#waiters.splice(0)) resolve()
  }

  onClose(): void {
    for (const [, exchange] of this.#exchanges.list()) exchange.cancel(false)
    this.onDrain()
  }

  /** Called at a fixed interval. */
  checkLiveness(silentSweepsMax: number): void {
    this.#socket.checkLiveness(silentSweepsMax)
    if (!this.#socket.isBackedUp) this.onDrain()
    if (this.#isReplaced && this.#exchanges.size === 0) this.drain()
    void this.#checkLogin()
  }

  /** Without this, an idle connection would outlive its token or password. */
  async #checkLogin(): Promise<void> {
    try {
      if (!this.#isDraining) await this.#login.caller()
    } catch (error) {
      if (this.#options.dispatcher.describe(error).status === 401) this.drain()
    }
  }

  /** Closes the connection as soon as no call is in progress. Its streams resume elsewhere. */
  drain(): void {
    this.#isDraining = true
    if (this.#callCount > 0) return
    this.#flush()
    this.#socket.close(drainedCode)
  }

  /** Closes the connection at once, if its client can repeat the calls that have no reply. */
  terminate(): void {
    if (this.#exchanges.list().every(([, { isRepeatable }]) => isRepeatable)) this.#socket.terminate()
  }

  #handleMessages(): void {
    const messages = this.#messages
    const socket = this.#socket
    try {
      for (let frames = 0; messages.length > 0 && socket.isOpen; ) {
        const reader = messages[0]
        if (reader.isAtEnd) messages.shift()
        else if (frames >= framesPerTurnMax || this.#cheapFrames >= cheapFramesMax || socket.isBackedUp) {
          socket.pause()
          return void (socket.isBackedUp ? this.#drained() : this.#options.clock.turn()).then(this.#goOn)
        } else if (this.#handle(readFrame(reader, headBytesMax))) this.#cheapFrames++
        else frames++
      }
    } catch (error) {
      this.#fail(error)
    }
    if (messages.length > 0) messages.length = 0
    socket.resume()
  }

  readonly #goOn = (): void => {
    this.#cheapFrames = 0
    this.#handleMessages()
  }

  /** Returns whether the frame has only started or ended a wait. */
  #handle(frame: Frame): boolean {
    const { type, id, head } = frame
    const exchange = this.#exchanges.get(id)
    const isRequest =
      type === frameTypes.operations
        ? takesOperations(this.#socket.protocol, head as OperationsHead)
        : type === frameTypes.request && isRequestHead(head)
    if (isRequest && exchange === undefined) return this.#start(new Exchange(frame, this.#login))
    if (type === frameTypes.ping) this.#send(frameTypes.pong, id, this.#options.isReady())
    else if (type === frameTypes.cancel) exchange?.cancel(true)
    else if (type === frameTypes.credit && typeof head === 'number' && head > 0) {
      if (exchange !== undefined) exchange.creditBytes += head
      exchange?.onCredit?.()
    } else throw wireErrors.malformed({ problem: `frame ${id} of type ${type} is unexpected or has a wrong head` })
    return type === frameTypes.cancel
  }

  #start(exchange: Exchange): boolean {
    const { clock, dispatcher } = this.#options
    const error = this.#refusalOf(exchange)
    if (error !== undefined) {
      this.#reply(exchange, refusal(errorBody(error)))
      return false
    }
    if ('last-event-id' in exchange.headers)
      exchange.resumesLate = clock.monotonic() - this.#openedAtMs > presentCookiesMs
    this.#callCount++
    const isQueued = dispatcher.start(exchange, (outgoing) => this.#onAnswer(exchange, outgoing))
    if (exchange.state === 'starting') {
      exchange.state = 'waiting'
      this.#exchanges.set(exchange.id, exchange)
      this.#requestBytes += exchange.bodyBytes
    }
    return isQueued
  }

  #refusalOf({ bodyBytes }: Exchange): OrbitError | undefined {
    const { bodyBytesMax, dispatcher } = this.#options
    if (bodyBytes > bodyBytesMax) return httpErrors.body_too_large({ max: bodyBytesMax, unit: 'bytes' })
    const { size } = this.#exchanges
    const hasRoom = size < exchangesMax || size - dispatcher.waitingCount < exchangesMax
    if (hasRoom && this.#requestBytes < requestBytesMax) return undefined
    return httpErrors.rate_limited({ what: 'requests in progress on this connection', waitMs: 50 })
  }

  #onAnswer(exchange: Exchange, outgoing: Outgoing): void {
    const { events, error } = outgoing
    if (exchange.state === 'waiting') this.#requestBytes -= exchange.bodyBytes
    exchange.state = 'answered'
    this.#callCount--
    if (events !== undefined) return void this.#stream(exchange, events).then(() => this.#end(exchange, outgoing))
    if (exchange.resumesLate && error?.details.hasCookies) this.#askForHandshake(exchange, error)
    this.#end(exchange, outgoing)
  }

  #end(exchange: Exchange, outgoing: Outgoing): void {
    if (this.#exchanges.size > 0) this.#exchanges.take(exchange.id)
    // No other reply can join this one.
    const isLast = this.#callCount === 0 && this.#messages.length <= 1 && this.#messages[0]?.isAtEnd !== false
    if (!exchange.isCancelled) this.#reply(exchange, outgoing, isLast)
    exchange.end?.()
    // The credentials of a connection cannot be replaced.
    if (this.#isDraining || outgoing.status === 401) this.drain()
  }

  async #stream(exchange: Exchange, events: AsyncIterable<EncodedEvent>): Promise<void> {
    for await (const { event, id, data, error } of events) {
      if (exchange.isCancelled) return
      if (error?.details.hasCookies) return this.#askForHandshake(exchange, error)
      exchange.creditBytes -= Buffer.byteLength(data)
      this.#send(frameTypes.event, exchange.id, id === undefined ? [event] : [event, id], data)
      while (!exchange.isCancelled && exchange.creditBytes <= 0) {
        await new Promise<void>((resolve) => {
          exchange.onCredit = resolve
        })
      }
      while (!exchange.isCancelled && this.#socket.isBackedUp) await this.#drained()
    }
  }

  /** After status 401 a client starts nothing more here, and repeats the request on a new connection with its present cookies. */
  #askForHandshake(exchange: Exchange, error: ErrorBody): void {
    this.#reply(exchange, refusal({ ...error, status: 401, retry: 'now' }))
    exchange.isCancelled = this.#isReplaced = true
  }

  #reply({ id, operations }: Exchange, outgoing: Outgoing, isLast = false): void {
    const isDropped = (outgoing.body?.length ?? 0) > smallReplyBytesMax && this.#socket.backlogBytes > backlogBytesMax
    const { status, headers, body } = isDropped
      ? refusal(errorBody(httpErrors.reply_dropped({ max: backlogBytesMax })))
      : outgoing
    // In this protocol a token's revisions have no leading zero. A client adds it to ask for `routing.session_lost`.
    headers['orbit-session'] &&= headers['orbit-session'].replaceAll('.0', '.')
    if (operations === undefined || status !== 200)
      this.#send(frameTypes.reply, id, [status, headers], body ?? '', isLast)
    else this.#send(frameTypes.results, id, headers['orbit-session'] ?? '', body ?? '', isLast)
  }

  #send(type: FrameType, id: number, head: unknown, body: Uint8Array | string = '', isLast = false): void {
    let rest = typeof body === 'string' && body.length > partBytesMax / 3 ? Buffer.from(body) : body
    for (; typeof rest !== 'string' && rest.length > partBytesMax; rest = rest.subarray(partBytesMax)) {
      this.#write(frameTypes.part, id, undefined, rest.subarray(0, partBytesMax))
    }
    this.#write(type, id, head, rest)
    if (isLast) this.#flush()
    else this.#flushSoon()
  }

  #write(type: FrameType, id: number, head: unknown, body: Uint8Array | string): void {
    if (this.#output === undefined) {
      this.#output = spareOutput ?? new ByteWriter(body.length + 256)
      this.#output.length = plainHeaderBytesMax
      spareOutput = undefined
    }
    writeFrame(this.#output, type, id, head, body)
    if (this.#output.length >= messageBytes) this.#flush()
  }

  /** Flushes after the pending promise callbacks, which may add further replies. */
  #flushSoon(): void {
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    afterMicrotasks(this.#flushWhenDue)
  }

  readonly #flushWhenDue = (): void => {
    this.#isFlushDue = false
    this.#flush()
  }

  #flush(): void {
    const output = this.#output
    this.#output = undefined
    if (output !== undefined && this.#socket.send(output) && output.length <= spareBytesMax) spareOutput = output
  }

  #drained(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve))
  }

  #fail(error: unknown): void {
    const { code, message } = this.#options.dispatcher.describe(error)
    this.#flush()
    this.#socket.close(closeCodes.protocolError, `${code}: ${message}`)
  }
}

function isRequestHead(head: unknown): head is RequestHead {
  if (!Array.isArray(head) || head.length !== 3) return false
  const [method, url, headers] = head as unknown[]
  if (typeof method !== 'string' || typeof url !== 'string' || !/^\/[!-~]*$/.test(url)) return false
  return (
    typeof headers === 'object' &&
    headers !== null &&
    Object.values(headers).every((value) => typeof value === 'string')
  )
}
