/** What gRPC and JSON calls share on the server: deadlines, cancellation, backpressure and stall detection. */

import { once } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import type { Writable } from 'node:stream'
import type { ClientEntry } from '@orbitkv/access'
import { type Clock, type Timer, TimeSlice } from '@orbitkv/runtime'
import type { Message } from './message.ts'
import { PagedResponse } from './paged.ts'
import type { CallObserver, Peer, Route, StreamCall } from './route.ts'
import { GrpcError, status } from './status.ts'

/** A connection: who is at its other end, and its entry in the table of clients. */
export interface Origin {
  readonly peer: Peer
  readonly client: ClientEntry
}

const timeoutUnitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }
/** Of a timer, about 25 days. A longer timeout counts as none. */
const timeoutMsMax = 2 ** 31 - 1

export abstract class ServerCall implements StreamCall<unknown> {
  readonly peer: Peer
  readonly client: ClientEntry
  observer: CallObserver | undefined
  route: Route | undefined
  onServerClose: ((refusal: GrpcError) => void) | undefined
  protected readonly clock: Clock
  protected phase: 'receiving' | 'running' | 'ended' = 'receiving'
  readonly #headers: IncomingHttpHeaders
  pagedBytesSent = 0
  readonly #output: Writable
  /** Created on demand: most calls never need it. */
  #controller: AbortController | undefined
  #draining: Promise<void> | undefined
  #wasWaiting = false
  #inputBytes = 0
  #outputBytes = 0
  #isClosed = false
  #deadlineMs: number | undefined
  #deadlineTimer: Timer | undefined

  constructor({ peer, client }: Origin, headers: IncomingHttpHeaders, output: Writable, clock: Clock) {
    this.peer = peer
    this.client = client
    this.#headers = headers
    this.#output = output
    this.clock = clock
  }

  abstract send(response: unknown): void
  abstract fail(error: unknown): void

  header(name: string): string | undefined {
    const value = this.#headers[name]
    return Array.isArray(value) ? value[0] : value
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.phase === 'ended') this.markEnded()
    return this.#controller.signal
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
    return this.#output.writableLength >= this.client.backlogBytesMax
  }

  async drained(): Promise<void> {
    this.signal.throwIfAborted()
    if (!this.isFull) return
    this.#draining ??= once(this.#output, 'drain', { signal: this.signal }).then(() => {
      this.#draining = undefined
      this.#wasWaiting = false
    })
    await this.#draining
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
    this.#output.write(chunk, this.holdOutput)
    this.holdOutput()
  }

  /** Accounts for the output that the client has not taken yet. */
  protected readonly holdOutput = (): void => {
    const change = (this.#isClosed ? 0 : this.#output.writableLength) - this.#outputBytes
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

  /** Called when the stream or response has closed, and its output is gone. */
  markClosed(): void {
    this.#isClosed = true
    this.holdOutput()
    this.markEnded()
  }

  markEnded(code: number = status.cancelled): void {
    if (this.phase !== 'ended') this.observer?.ended(code)
    this.holdInput(0)
    this.phase = 'ended'
    this.#deadlineTimer?.cancel()
    if (this.#controller?.signal.aborted === false) {
      this.#controller.abort(new GrpcError(status.cancelled, 'context canceled'))
    }
  }

  /** Resets a call that is waiting for its client now, and was at the previous check. */
  checkStall(): void {
    const isWaiting = this.phase !== 'running' || this.isFull
    if (isWaiting && this.#wasWaiting) this.#output.destroy(new Error('the client has stalled'))
    this.#wasWaiting = isWaiting
  }
}

function deadlineExceeded(): GrpcError {
  return new GrpcError(status.deadlineExceeded, 'context deadline exceeded')
}
