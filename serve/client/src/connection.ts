/**
 * A WebSocket to one node, which multiplexes all calls and streams. Spec: docs/formats/client-wire-v1.md
 *
 * Invariants: every exchange (a call or a stream) ends with its reply, its cancellation or the end of the connection.
 * The connection abandons a call only if the node stops answering pings or reports that it is not ready, never because
 * the call is slow.
 */

import { messageOf } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes/portable'
import { portableClock as clock, type Timer } from '@orbitkv/runtime/portable'
import {
  ByteReader,
  ByteWriter,
  drainedCode,
  type EventHead,
  type Frame,
  type FrameType,
  initialCreditBytes,
  type ReplyHead,
  readServerFrame,
  socketPath,
  subprotocolV4,
  writeFrame,
} from '@orbitkv/wire'
import * as frameTypes from '@orbitkv/wire/frame-types'
import { type Channel, errorOf, type Request, type Response, type StreamEvent } from './channel.ts'
import { clientErrors } from './errors.ts'
import { messageBytes, spareBytesMax, ticksPerTimeout } from './limits.ts'
import type { Platform, Socket, SocketOptions } from './platform.ts'
import type { Attempt } from './retry.ts'

/** A writer whose bytes have been sent, for reuse by whichever connection sends next. */
let spareOutput: ByteWriter | undefined

interface Exchange {
  readonly startTick: number
  resolve(response: Response): void
  reject(error: unknown): void
  readonly onEvent?: (frame: Frame) => void
}

export class Connection implements Channel {
  declare readonly authorization: string | undefined
  readonly isSocket = true
  /** Resolves to false if the connection closes before it opens. */
  declare readonly opened: Promise<boolean>
  /** `refused`: the node no longer accepts the credentials, and closes the connection after the calls in progress. */
  state: 'opening' | 'open' | 'refused' | 'closed' = 'opening'
  readonly #origin: string
  readonly #timeoutMs: number
  readonly #socket: Socket | undefined
  #exchanges = new Map<number, Exchange>()
  #setOpened!: (isOpen: boolean) => void
  #output: ByteWriter | undefined
  /** The body received so far of a large frame that arrives split into `part` frames. */
  #parts: ByteWriter | undefined
  #lastId = 0
  #timer: Timer | undefined
  #tick = 0
  #heardTick = 0

  constructor(platform: Platform, origin: string, options: SocketOptions, timeoutMs: number) {
    this.authorization = options.authorization
    this.#origin = origin
    this.#timeoutMs = timeoutMs
    this.opened = new Promise((resolve) => {
      this.#setOpened = resolve
    })
    try {
      this.#socket = platform.openSocket(origin.replace('http', 'ws') + socketPath, options, {
        // Over HTTP, an older server gives a clear error.
        onOpen: (protocol) => (protocol === subprotocolV4 ? this.#onOpen() : this.close('it was closed')),
        onMessage: (message) => this.#receive(message),
        onClose: (code, reason) => this.close(reason || 'it was closed', code === drainedCode),
      })
      this.#scheduleTick()
    } catch (error) {
      // The runtime has no WebSocket, or the web page's security policy forbids the connection.
      this.close(messageOf(error))
    }
  }

  send(request: Request, attempt: Attempt, resolve: Exchange['resolve'], reject: Exchange['reject']): void {
    const id = this.#start(request, { startTick: this.#tick, resolve, reject })
    // V8 allocates a function literal in the old generation if it is assigned to a property, and the reply would live as long.
    const cancel = (reason: unknown): void => this.#cancel(id, reason)
    attempt.onOver = cancel
  }

  async *stream(request: Request, _attempt: Attempt, signal: AbortSignal): AsyncIterable<StreamEvent> {
    const frames: Frame[] = []
    let end: { readonly error?: unknown } | undefined
    let wake = (): void => {}
    const finish = (how: typeof end): void => {
      end = how
      wake()
    }
    const onEvent = (frame: Frame): void => {
      frames.push(frame)
      wake()
    }
    signal.throwIfAborted()
    const id = this.#start(request, {
      startTick: this.#tick,
      resolve: () => finish({}),
      reject: (error) => finish({ error }),
      onEvent,
    })
    const cancel = (): void => this.#cancel(id, signal.reason)
    signal.addEventListener('abort', cancel)
    try {
      for (let takenBytes = 0; frames.length > 0 || end === undefined; ) {
        if (frames.length === 0) {
          await new Promise<void>((resolve) => {
            wake = resolve
          })
        }
        for (const { head, body } of frames.splice(0)) {
          const [event, eventId] = head as EventHead
          yield { event, id: eventId, data: decodeText(body) }
          takenBytes += body.length
          if (takenBytes < initialCreditBytes / 2) continue
          this.#send(frameTypes.credit, id, takenBytes)
          takenBytes = 0
        }
      }
      if ('error' in end) throw end.error
    } finally {
      signal.removeEventListener('abort', cancel)
      cancel()
    }
  }

  /**
   * Closes the connection and fails all calls and streams in progress. `isDrained` means that the node has confirmed
   * that it executed none of the unanswered requests.
   */
  close(reason: string, isDrained = false): void {
    if (this.state === 'closed') return
    this.state = 'closed'
    this.#setOpened(false)
    this.#timer?.cancel()
    this.#socket?.destroy()
    const error = clientErrors[isDrained ? 'unreachable' : 'connection_lost']({ url: this.#origin, reason })
    for (const id of this.#exchanges.keys()) this.#take(id)?.reject(error)
  }

  #onOpen(): void {
    if (this.state !== 'opening') return
    this.state = 'open'
    this.#heardTick = this.#tick
    this.#socket?.hold(false)
    this.#setOpened(true)
  }

  #start({ method, url, headers, body, operations }: Request, exchange: Exchange): number {
    if (this.state === 'closed') {
      exchange.reject(clientErrors.unreachable({ url: this.#origin, reason: 'the connection has closed' }))
      return -1
    }
    do this.#lastId = (this.#lastId + 1) >>> 0
    while (this.#exchanges.has(this.#lastId))
    if (this.#exchanges.size === 0) {
      this.#socket?.hold(true)
      if (this.#timer === undefined) this.#heardTick = this.#tick
      this.#scheduleTick()
    }
    this.#exchanges.set(this.#lastId, exchange)
    // While no other exchange is open, nothing is likely to join this frame.
    const isAlone = this.#exchanges.size === 1
    if (operations) this.#send(frameTypes.operations, this.#lastId, operations, body, isAlone)
    else this.#send(frameTypes.request, this.#lastId, [method, url, headers], body, isAlone)
    return this.#lastId
  }

  #take(id: number): Exchange | undefined {
    const exchange = this.#exchanges.get(id)
    if (this.#exchanges.delete(id) && this.#exchanges.size === 0) {
      this.#socket?.hold(false)
      // V8 links a Map's old tables to the new ones, so a Map that is kept would keep its dead entries through young collections.
      this.#exchanges = new Map()
    }
    return exchange
  }

  #cancel(id: number, reason: unknown): void {
    const exchange = this.#take(id)
    if (exchange === undefined) return
    this.#send(frameTypes.cancel, id)
    exchange.reject(reason)
  }

  #send(type: FrameType, id: number, head?: unknown, body: Uint8Array | string = '', isAlone?: boolean): void {
    // A large frame is sent alone, so that no message exceeds the server's limit.
    if (body.length >= messageBytes) this.#flush()
    if (this.#output === undefined) {
      this.#output = spareOutput ?? new ByteWriter(body.length + 512)
      spareOutput = undefined
      // Flush in a microtask, so that the callers that are ready to run add their frames first.
      if (!isAlone) void Promise.resolve().then(this.#flush)
    }
    writeFrame(this.#output, type, id, head, body)
    if (isAlone || this.#output.length >= messageBytes) this.#flush()
  }

  readonly #flush = (): void => {
    const output = this.#output
    this.#output = undefined
    if (output === undefined || this.state === 'closed') return
    if (this.#socket?.send(output.written()) !== true || output.length > spareBytesMax) return
    output.clear()
    spareOutput = output
  }

  #receive(message: Uint8Array): void {
    this.#heardTick = this.#tick
    try {
      for (const reader = new ByteReader(message); !reader.isAtEnd; ) this.#assemble(readServerFrame(reader))
    } catch (error) {
      this.close(messageOf(error))
    }
  }

  #assemble(frame: Frame): void {
    const parts = frame.type === frameTypes.part ? (this.#parts ?? new ByteWriter()) : this.#parts
    parts?.raw(frame.body)
    this.#parts = frame.type === frameTypes.part ? parts : undefined
    if (this.#parts === undefined) this.#handle(parts === undefined ? frame : { ...frame, body: parts.written() })
  }

  #handle(frame: Frame): void {
    const { type, id, head, body } = frame
    if (type === frameTypes.results) this.#take(id)?.resolve({ status: 200, session: head as string, body })
    else if (type === frameTypes.reply) {
      const [status, headers] = head as ReplyHead
      const response = { status, session: headers['orbit-session'], body }
      if (status === 401 && this.state === 'open') this.state = 'refused'
      if (status < 300) this.#take(id)?.resolve(response)
      else this.#take(id)?.reject(errorOf(this.#origin, response))
    } else if (type === frameTypes.event) {
      const onEvent = this.#exchanges.get(id)?.onEvent
      if (onEvent !== undefined) onEvent(frame)
      else if (this.#exchanges.has(id)) this.#cancel(id, clientErrors.bad_reply({ status: 200 }))
    } else if (type === frameTypes.pong && head === false) {
      // The node reports that it is not ready. It may be cut off from its cluster, so fail the overdue calls, which can
      // then be retried on other nodes.
      const error = clientErrors.connection_lost({ url: this.#origin, reason: 'the node is not ready' })
      for (const overdue of this.#overdueCalls()) this.#cancel(overdue, error)
    }
  }

  #overdueCalls(): number[] {
    const isOverdue = ({ startTick, onEvent }: Exchange): boolean =>
      !onEvent && this.#tick - startTick >= ticksPerTimeout
    return Array.from(this.#exchanges).flatMap(([id, exchange]) => (isOverdue(exchange) ? id : []))
  }

  #scheduleTick(): void {
    this.#timer ??= clock.after(this.#timeoutMs / ticksPerTimeout, () => {
      this.#timer = undefined
      const silentTicks = ++this.#tick - this.#heardTick
      if (this.#exchanges.size === 0 && this.state !== 'opening') return
      if (silentTicks > ticksPerTimeout) return this.close(`no reply for ${this.#timeoutMs} ms`)
      const needsPing = silentTicks === ticksPerTimeout / 2 || this.#overdueCalls().length > 0
      if (needsPing && this.state !== 'opening') this.#send(frameTypes.ping, 0)
      this.#scheduleTick()
    })
  }
}
