/** What gRPC and JSON calls share on the server: deadlines, cancellation, backpressure and stall detection. */

import type { Socket } from 'node:net'
import type { ClientEntry } from '@orbitkv/access'
import { Job } from '@orbitkv/routing'
import { type Clock, type Timer, TimeSlice } from '@orbitkv/runtime'
import { type CallStream, http2Codes, type StreamListener } from './call-stream.ts'
import { GrowingBuffer } from './growing-buffer.ts'
import type { Message } from './message.ts'
import { PagedResponse } from './paged.ts'
import type { CallObserver, Peer, Route, StreamCall } from './route.ts'
import type { SlotTable } from './slot-table.ts'
import { GrpcError, status } from './status.ts'

/** A connection: who is at its other end, and its entry in the table of clients. */
export interface Origin {
  readonly socket: Socket
  readonly peer: Peer
  readonly client: ClientEntry
  /** The server's calls, of all connections, whose streams are open. */
  readonly calls: SlotTable<ServerCall>
  /** The number of times that the client has taken output, of any call. */
  sends: number
}

const timeoutUnitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }
/** Of a timer, about 25 days. A longer timeout counts as none. */
const timeoutMsMax = 2 ** 31 - 1
/** The client is paused while this much of its request waits for the handler. */
const unreadBytesMax = 64 * 1024
/**
 * A client that sends ahead of its handlers keeps to its windows, and must not be evicted for that. Unread bytes therefore count
 * towards the shared buffers only once the calls of this thread have this many.
 */
const freeUnreadBytes = 256 * 1024 * 1024
let threadUnreadBytes = 0

export abstract class ServerCall implements StreamCall<unknown>, StreamListener {
  readonly peer: Peer
  readonly client: ClientEntry
  observer: CallObserver | undefined
  route: Route | undefined
  onServerClose: ((refusal: GrpcError) => void) | undefined
  protected readonly clock: Clock
  protected phase: 'receiving' | 'running' | 'ended' = 'receiving'
  protected readonly stream: CallStream
  pagedBytesSent = 0
  readonly #slot: number
  readonly #origin: Origin
  #job: Job | undefined
  /** Created on demand: most calls never need it. */
  #controller: AbortController | undefined
  #draining: Promise<void> | undefined
  #endDraining: (() => void) | undefined
  #unread: GrowingBuffer | undefined
  /** The part of `#unread` that counts towards the shared buffers. */
  #heldUnreadBytes = 0
  #isRequestComplete = false
  #wakeReader: (() => void) | undefined
  #wasWaiting = false
  #sendsAtCheck = 0
  #inputBytes = 0
  #outputBytes = 0
  #isClosed = false
  /** Whether the stream closed before the server had ended the call. */
  #isAbandoned = false
  #deadlineMs: number | undefined
  #deadlineTimer: Timer | undefined

  constructor(origin: Origin, stream: CallStream, clock: Clock) {
    this.peer = origin.peer
    this.client = origin.client
    this.stream = stream
    this.clock = clock
    this.#origin = origin
    this.#slot = origin.calls.add(this)
    stream.listen(this)
  }

  abstract send(response: unknown): void
  abstract fail(error: unknown): void

  header(name: string): string | undefined {
    return this.stream.header(name)
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.phase === 'ended') this.markEnded()
    return this.#controller.signal
  }

  get job(): Job {
    this.#job ??= new Job()
    return this.#job
  }

  get remainingMs(): number | undefined {
    return this.#deadlineMs === undefined ? undefined : this.#deadlineMs - this.clock.monotonic()
  }

  /** Whether the call may have changed data, so that its client needs the answer. */
  get isOwed(): boolean {
    if (this.route?.kind !== 'unary' || this.route.method.isBlocking) return this.onServerClose !== undefined
    return this.phase !== 'receiving'
  }

  get isFull(): boolean {
    return this.stream.unsentBytes >= this.client.backlogBytesMax
  }

  async drained(): Promise<void> {
    this.signal.throwIfAborted()
    if (!this.isFull) return
    this.#draining ??= new Promise((resolve) => {
      this.#endDraining = resolve
    })
    await this.#draining
    this.signal.throwIfAborted()
  }

  onData(chunk: Buffer): void {
    if (this.phase === 'ended') return
    this.#unread ??= new GrowingBuffer()
    this.#unread.append(chunk, Number.POSITIVE_INFINITY)
    if (this.#unread.length >= unreadBytesMax) this.stream.pause()
    threadUnreadBytes += chunk.length
    if (threadUnreadBytes > freeUnreadBytes) {
      this.#heldUnreadBytes += chunk.length
      this.client.hold(chunk.length)
    }
    this.#wakeReader?.()
  }

  onEnd(): void {
    this.#isRequestComplete = true
    this.#wakeReader?.()
  }

  onSent(): void {
    this.#origin.sends++
    this.#wasWaiting = false
    this.holdOutput()
  }

  onDrain(): void {
    if (this.#draining === undefined) return
    this.#draining = undefined
    this.#endDraining?.()
  }

  onClose(): void {
    if (this.#isClosed) return
    this.#origin.calls.delete(this.#slot)
    this.#isClosed = true
    this.#isAbandoned = this.phase !== 'ended'
    if (this.#isAbandoned && !this.#origin.socket.destroyed && this.stream.resetCode) this.job.abandon()
    this.holdOutput()
    this.markEnded()
  }

  /** The request's bytes. They stop early if the server ends the call. Throws if the client abandons it. */
  protected async *chunks(): AsyncGenerator<Buffer> {
    while (this.phase !== 'ended') {
      const chunk = this.#takeUnread()
      if (chunk !== undefined) {
        this.observer?.received(chunk.length)
        yield chunk
      } else if (this.#isRequestComplete) return
      else {
        await new Promise<void>((resolve) => {
          this.#wakeReader = resolve
        })
      }
    }
    if (this.#isAbandoned) throw cancelled()
  }

  #takeUnread(): Buffer | undefined {
    const unread = this.#unread?.take()
    if (unread === undefined) return undefined
    this.#unread = undefined
    if (unread.length >= unreadBytesMax) this.stream.resume()
    threadUnreadBytes -= unread.length
    this.client.hold(-this.#heldUnreadBytes)
    this.#heldUnreadBytes = 0
    return unread
  }

  /** Ends the call when its `grpc-timeout` has passed. Throws a GrpcError, with `malformedStatus` for a bad header. */
  protected startDeadline(malformedStatus: number): void {
    const timeout = this.header('grpc-timeout')
    if (timeout === undefined) return
    if (!/^\d{1,8}[HMSmun]$/.test(timeout)) throw new GrpcError(malformedStatus, `invalid grpc-timeout: ${timeout}`)
    const timeoutMs = Math.ceil(Number.parseInt(timeout, 10) * timeoutUnitsMs[timeout.slice(-1)]!)
    if (timeoutMs === 0) throw deadlineExceeded()
    if (timeoutMs > timeoutMsMax) return
    this.#deadlineMs = this.clock.monotonic() + timeoutMs
    this.#deadlineTimer = this.clock.after(timeoutMs, () => this.fail(deadlineExceeded()))
  }

  /** A unary response as pages. Undefined if it is small enough to send at once. */
  protected paged(type: Message<unknown>, response: unknown): Promise<PagedResponse<unknown>> | undefined {
    if (response instanceof PagedResponse) return Promise.resolve(response)
    if (response instanceof Uint8Array) return undefined
    return type.hasLongList(response) ? type.toPages(response, new TimeSlice(this.clock, this.peer)) : undefined
  }

  /** Writes a large response in slices, no faster than the client reads it. Rejects if the call ends. */
  protected async writeParts(parts: Iterable<Uint8Array | string>): Promise<void> {
    const slice = new TimeSlice(this.clock, this.peer)
    await slice.next()
    for (const part of parts) {
      this.signal.throwIfAborted()
      if (part.length > 0) this.write(part)
      this.observer?.sent(part.length)
      this.pagedBytesSent += part.length
      if (!slice.isOver(part.length) && !this.isFull) continue
      await this.drained()
      await slice.next()
    }
  }

  protected write(chunk: Uint8Array | string): void {
    this.stream.write(chunk)
    this.holdOutput()
  }

  /** Accounts for the output that the client has not taken yet. */
  protected holdOutput(): void {
    const change = (this.#isClosed ? 0 : this.stream.unsentBytes) - this.#outputBytes
    this.#outputBytes += change
    this.client.hold(change)
  }

  /** Accounts for the bytes of an incomplete request. Throws a GrpcError if there is no memory for them. */
  protected holdInput(bytes: number): void {
    const held = this.phase === 'ended' ? 0 : bytes
    if (!this.client.holdInput(held - this.#inputBytes)) {
      throw new GrpcError(status.resourceExhausted, 'too many large requests are being received')
    }
    this.#inputBytes = held
  }

  markEnded(code: number = status.cancelled): void {
    if (this.phase !== 'ended') this.observer?.ended(code)
    if (code !== status.ok && this.phase !== 'ended' && !this.#isClosed) this.job.abandon()
    this.holdInput(0)
    this.phase = 'ended'
    this.#deadlineTimer?.cancel()
    this.#takeUnread()
    this.#wakeReader?.()
    this.#endDraining?.()
    if (this.#controller?.signal.aborted === false) this.#controller.abort(cancelled())
  }

  /** Resets a call that has waited for its client since the previous check, in which time that client has taken nothing of it. */
  checkStall(): void {
    const { sends } = this.#origin
    const isWaiting = this.phase !== 'running' || this.isFull || this.#draining !== undefined
    const isBehindOthers = sends !== this.#sendsAtCheck && this.stream.awaitsTurn === true
    if (isWaiting && this.#wasWaiting && !isBehindOthers) this.stream.reset(http2Codes.internal)
    this.#wasWaiting = isWaiting
    this.#sendsAtCheck = sends
  }
}

function cancelled(): GrpcError {
  return new GrpcError(status.cancelled, 'context canceled')
}

function deadlineExceeded(): GrpcError {
  return new GrpcError(status.deadlineExceeded, 'context deadline exceeded')
}
