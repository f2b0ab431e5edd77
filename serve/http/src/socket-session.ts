/**
 * The server's side of one WebSocket connection: runs its requests side by side, and sends each reply when it is ready.
 *
 * Invariants: requests are dispatched in the order in which they arrived, and none while the client leaves too much unread; a
 * stream sends only while it has credit; and `drainedCode` is sent only after the reply of every request that was run.
 */

import type { Writable } from 'node:stream'
import type { ClientEntry } from '@orbitkv/access'
import { KiB, MiB, type OrbitError, second } from '@orbitkv/base'
import { afterMicrotasks, type Clock } from '@orbitkv/runtime'
import {
  ByteReader,
  ByteWriter,
  drainedCode,
  type Frame,
  type FrameType,
  frameTypes,
  headBytesMax,
  initialCreditBytes,
  type OperationsHead,
  plainFrame,
  type RequestHead,
  readFrame,
  requestHeadOf,
  takesOperations,
  wireErrors,
  writeFrame,
} from '@orbitkv/wire'
import type { WebSocket } from 'ws'
import { type Dispatcher, type Outgoing, refusal } from './dispatcher.ts'
import { type ErrorBody, errorBody, httpErrors } from './errors.ts'
import type { EncodedEvent } from './event-streams.ts'
import type { Login } from './login.ts'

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
/** Up to this size, copying a message behind its header costs less than the two writes of `ws`. */
const copiedBytesMax = 4000
const receivingPongMs = 250
const framesPerTurnMax = 64
/**
 * The limit for frames that only start or end a wait. They must be read faster than requests are served, or they would age
 * unseen in the connection, and run after their callers have left.
 */
const cheapFramesMax = 512
const protocolErrorCode = 1002
const spareBytesMax = 512 * KiB
/** A request that comes this soon after the handshake has its client's present cookies. */
const presentCookiesMs = 5 * second

/** A writer whose bytes have been sent, for reuse by whichever connection sends next. */
let spareOutput: ByteWriter | undefined

export interface SessionOptions {
  readonly clock: Clock
  readonly dispatcher: Dispatcher
  readonly bodyBytesMax: number
  readonly isReady: () => boolean
}

/** A request in progress, with its stream if it has one. */
interface Exchange {
  isCancelled: boolean
  creditBytes: number
  /** Whether the request came in an `operations` frame. */
  readonly wantsResults: boolean
  readonly isRepeatable: boolean
  /** Whether it resumes a stream, and the cookies of the handshake may have been renewed since. */
  readonly resumesLate: boolean
  /** Releases the source of its stream. */
  end?: () => void
  /** Whether a `cancel` frame has ended it, and not the end of the connection. */
  isAbandoned?: boolean
  onAbandon?: () => void
  onCredit?: () => void
}

export class SocketSession {
  readonly #socket: WebSocket
  /** The stream under the socket. */
  readonly #wire: Writable
  readonly #login: Pick<Login, 'caller'>
  readonly #client: ClientEntry
  readonly #options: SessionOptions
  readonly #openedAtMs: number
  readonly #exchanges = new Map<number, Exchange>()
  /** Messages whose frames have not all been handled. The socket is paused while there are any. */
  readonly #messages: ByteReader[] = []
  /** Callbacks that wait for the backlog to shrink. */
  readonly #waiters: (() => void)[] = []
  #output: ByteWriter | undefined
  #cheapFrames = 0
  #callCount = 0
  #requestBytes = 0
  #silentSweeps = 0
  #receivingSinceMs: number | undefined
  #isDraining = false
  /** Set once the client has been told to open another connection. This one closes once it is found idle. */
  #isReplaced = false

  constructor(
    socket: WebSocket,
    stream: Writable & { readonly client: ClientEntry },
    login: Pick<Login, 'caller'>,
    options: SessionOptions,
  ) {
    this.#socket = socket
    this.#login = login
    this.#wire = stream
    this.#client = stream.client
    this.#options = options
    this.#openedAtMs = options.clock.monotonic()
    socket.on('message', (message: Buffer, isBinary) => {
      this.#silentSweeps = 0
      this.#receivingSinceMs = undefined
      if (!isBinary) this.#fail(wireErrors.malformed({ problem: 'it is text' }))
      else if (this.#messages.push(new ByteReader(message)) === 1) void this.#handleMessages()
    })
    socket.on('ping', (data) => !this.#isBackedUp && socket.pong(data))
    socket.on('pong', () => {
      this.#silentSweeps = 0
    })
    // `ws` has already closed the connection with the right code.
    socket.on('error', () => {})
    socket.on('close', () => {
      for (const exchange of this.#exchanges.values()) this.#cancel(exchange, false)
      this.#wake()
    })
  }

  /** Called at a fixed interval. */
  checkLiveness(silentSweepsMax: number): void {
    if (++this.#silentSweeps > silentSweepsMax) this.#socket.terminate()
    else if (this.#silentSweeps > 1 && this.#isOpen) this.#socket.ping()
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

  /**
   * Called when part of a message has arrived. On a slow network the client's pings wait behind it, so it gets unsolicited
   * pongs.
   */
  noteReceiving(): void {
    const nowMs = this.#options.clock.monotonic()
    this.#receivingSinceMs ??= nowMs
    if (nowMs - this.#receivingSinceMs < receivingPongMs || this.#isBackedUp) return
    this.#receivingSinceMs = nowMs
    this.#send(frameTypes.pong, 0, this.#options.isReady())
  }

  /** Closes the connection as soon as no call is in progress. Its streams resume elsewhere. */
  drain(): void {
    this.#isDraining = true
    if (this.#callCount > 0 || !this.#isOpen) return
    this.#flush()
    this.#socket.close(drainedCode)
  }

  /** Closes the connection at once, if its client can repeat the calls that have no reply. */
  terminate(): void {
    if ([...this.#exchanges.values()].every(({ isRepeatable }) => isRepeatable)) this.#socket.terminate()
  }

  get #isOpen(): boolean {
    return this.#socket.readyState === this.#socket.OPEN
  }

  get #backlogBytes(): number {
    return this.#socket.bufferedAmount
  }

  /** While this holds, no request starts and no event is sent. */
  get #isBackedUp(): boolean {
    return this.#backlogBytes >= this.#client.backlogBytesMax
  }

  async #handleMessages(): Promise<void> {
    const messages = this.#messages
    const { dispatcher } = this.#options
    try {
      for (let frames = 0; messages.length > 0 && this.#isOpen; ) {
        if (messages[0]!.isAtEnd) messages.shift()
        else if (frames < framesPerTurnMax && this.#cheapFrames < cheapFramesMax && !this.#isBackedUp) {
          const { waitingCount } = dispatcher
          const frame = readFrame(messages[0]!, headBytesMax)
          this.#handle(frame)
          if (frame.type === frameTypes.cancel || dispatcher.waitingCount > waitingCount) this.#cheapFrames++
          else frames++
        } else {
          this.#socket.pause()
          await (this.#isBackedUp ? this.#sent() : this.#options.clock.turn())
          frames = this.#cheapFrames = 0
        }
      }
    } catch (error) {
      this.#fail(error)
    }
    messages.length = 0
    if (this.#socket.isPaused) this.#socket.resume()
  }

  #handle({ type, id, head, body }: Frame): void {
    const exchange = this.#exchanges.get(id)
    if (type === frameTypes.request && exchange === undefined && isRequestHead(head)) this.#start(id, head, body)
    else if (
      type === frameTypes.operations &&
      exchange === undefined &&
      takesOperations(this.#socket.protocol, head as OperationsHead)
    ) {
      this.#start(id, requestHeadOf(head as OperationsHead), body, true)
    } else if (type === frameTypes.ping) this.#send(frameTypes.pong, id, this.#options.isReady())
    else if (type === frameTypes.cancel) {
      if (exchange !== undefined) this.#cancel(exchange, true)
    } else if (type === frameTypes.credit && typeof head === 'number' && head > 0) {
      if (exchange !== undefined) exchange.creditBytes += head
      exchange?.onCredit?.()
    } else throw wireErrors.malformed({ problem: `frame ${id} of type ${type} is unexpected or has a wrong head` })
  }

  #start(id: number, head: RequestHead, body: Uint8Array, wantsResults = false): void {
    const { bodyBytesMax, dispatcher } = this.#options
    let error: OrbitError | undefined
    if (body.length > bodyBytesMax) error = httpErrors.body_too_large({ max: bodyBytesMax, unit: 'bytes' })
    else if (this.#exchanges.size - dispatcher.waitingCount >= exchangesMax || this.#requestBytes >= requestBytesMax) {
      error = httpErrors.rate_limited({ what: 'requests in progress on this connection', waitMs: 50 })
    }
    if (error === undefined) this.#run(id, head, body, wantsResults)
    else this.#reply(id, refusal(errorBody(error)))
  }

  #run(id: number, [method, url, headers]: RequestHead, body: Uint8Array, wantsResults: boolean): void {
    const isRepeatable = method !== 'POST' || 'idempotency-key' in headers
    const resumesLate =
      'last-event-id' in headers && this.#options.clock.monotonic() - this.#openedAtMs > presentCookiesMs
    const exchange: Exchange = {
      isCancelled: false,
      creditBytes: initialCreditBytes,
      wantsResults,
      isRepeatable,
      resumesLate,
    }
    const bodyBytes = body.length
    this.#callCount++
    const outgoing = this.#options.dispatcher.dispatchAtOnce({
      method,
      url,
      headers,
      login: this.#login,
      bodyBytes,
      readBody: () => Buffer.from(body.buffer, body.byteOffset, bodyBytes),
      onClose(end) {
        if (exchange.isCancelled) end()
        else exchange.end = end
      },
      onAbandon(end) {
        if (exchange.isAbandoned) end()
        else exchange.onAbandon = end
      },
    })
    if (outgoing instanceof Promise) void this.#await(id, exchange, outgoing, bodyBytes)
    else {
      this.#callCount--
      this.#end(id, exchange, outgoing)
    }
  }

  async #await(id: number, exchange: Exchange, dispatched: Promise<Outgoing>, bodyBytes: number): Promise<void> {
    this.#exchanges.set(id, exchange)
    this.#requestBytes += bodyBytes
    const outgoing = await dispatched
    this.#callCount--
    this.#requestBytes -= bodyBytes
    if (outgoing.events !== undefined) await this.#stream(id, exchange, outgoing.events)
    else if (exchange.resumesLate && outgoing.error?.details.hasCookies)
      this.#askForHandshake(id, exchange, outgoing.error)
    this.#exchanges.delete(id)
    this.#end(id, exchange, outgoing)
  }

  #end(id: number, exchange: Exchange, outgoing: Outgoing): void {
    if (!exchange.isCancelled) this.#reply(id, outgoing, exchange.wantsResults)
    exchange.end?.()
    // The credentials of a connection cannot be replaced.
    if (this.#isDraining || outgoing.status === 401) this.drain()
    // No other reply can join this one.
    else if (this.#callCount === 0 && this.#messages.every(({ isAtEnd }) => isAtEnd)) this.#flush()
  }

  async #stream(id: number, exchange: Exchange, events: AsyncIterable<EncodedEvent>): Promise<void> {
    for await (const { event, id: eventId, data, error } of events) {
      if (exchange.isCancelled) return
      if (error?.details.hasCookies) return this.#askForHandshake(id, exchange, error)
      exchange.creditBytes -= Buffer.byteLength(data)
      this.#send(frameTypes.event, id, eventId === undefined ? [event] : [event, eventId], data)
      while (!exchange.isCancelled && exchange.creditBytes <= 0) {
        await new Promise<void>((resolve) => {
          exchange.onCredit = resolve
        })
      }
      while (!exchange.isCancelled && this.#isBackedUp) await this.#sent()
    }
  }

  /** After status 401 a client starts nothing more here, and repeats the request on a new connection with its present cookies. */
  #askForHandshake(id: number, exchange: Exchange, error: ErrorBody): void {
    this.#reply(id, refusal({ ...error, status: 401, retry: 'now' }))
    exchange.isCancelled = this.#isReplaced = true
  }

  /** A handler cannot be stopped, so a cancelled call counts against the limits until it ends. */
  #cancel(exchange: Exchange, isAbandoned: boolean): void {
    exchange.isCancelled = true
    exchange.isAbandoned ||= isAbandoned
    if (isAbandoned) exchange.onAbandon?.()
    exchange.end?.()
    exchange.onCredit?.()
  }

  #reply(id: number, outgoing: Outgoing, wantsResults = false): void {
    const isDropped = (outgoing.body?.length ?? 0) > smallReplyBytesMax && this.#backlogBytes > backlogBytesMax
    const { status, headers, body } = isDropped
      ? refusal(errorBody(httpErrors.reply_dropped({ max: backlogBytesMax })))
      : outgoing
    // In this protocol a token's revisions have no leading zero. A client adds it to ask for `routing.session_lost`.
    headers['orbit-session'] &&= headers['orbit-session'].replaceAll('.0', '.')
    if (wantsResults && status === 200) this.#send(frameTypes.results, id, headers['orbit-session'] ?? '', body ?? '')
    else this.#send(frameTypes.reply, id, [status, headers], body ?? '')
  }

  #send(type: FrameType, id: number, head: unknown, body: Uint8Array | string = ''): void {
    let rest = typeof body === 'string' && body.length > partBytesMax / 3 ? Buffer.from(body) : body
    for (; typeof rest !== 'string' && rest.length > partBytesMax; rest = rest.subarray(partBytesMax)) {
      this.#write(frameTypes.part, id, undefined, rest.subarray(0, partBytesMax))
    }
    this.#write(type, id, head, rest)
  }

  #write(type: FrameType, id: number, head: unknown, body: Uint8Array | string): void {
    if (this.#output === undefined) {
      this.#output = spareOutput ?? new ByteWriter(body.length + 256)
      spareOutput = undefined
      // Flush after the pending promise callbacks, which may add further replies.
      afterMicrotasks(this.#flush)
    }
    writeFrame(this.#output, type, id, head, body)
    if (this.#output.length >= messageBytes) this.#flush()
  }

  readonly #flush = (): void => {
    const output = this.#output
    this.#output = undefined
    if (output === undefined || !this.#isOpen) return
    // `ws` writes each of its own frames at once, so this one cannot land inside another.
    if (output.length <= copiedBytesMax)
      this.#wire.write(plainFrame(output.written(), Buffer.allocUnsafe), this.#onSent)
    else this.#socket.send(output.written(), this.#onSent)
    if (this.#backlogBytes > 0 || output.length > spareBytesMax) return
    output.clear()
    spareOutput = output
  }

  readonly #onSent = (): void => {
    // A paused socket receives nothing, so the client's reading is its sign of life.
    if (this.#socket.isPaused) this.#silentSweeps = 0
    this.#wake()
  }

  #sent(): Promise<void> {
    return new Promise((resolve) => this.#waiters.push(resolve))
  }

  #wake(): void {
    if (this.#waiters.length > 0) for (const resolve of this.#waiters.splice(0)) resolve()
  }

  #fail(error: unknown): void {
    const { code, message } = this.#options.dispatcher.describe(error)
    this.#flush()
    this.#socket.close(protocolErrorCode, `${code}: ${message}`.slice(0, 123))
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
