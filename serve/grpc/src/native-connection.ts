/**
 * An HTTP/2 connection on the addon's nghttp2. It passes each read to the addon, hands the events to the streams, and writes the
 * frames of a whole turn at once. It also supplies the defences that node:http2 adds to the library.
 *
 * Invariants:
 * 1. The buffers are shared by the thread's connections. Reads and flushes therefore start only from the event loop, never
 *    from a listener of a stream.
 * 2. Every gap in the output is filled before any listener runs, so no byte of another connection is ever sent.
 * 3. While the socket has not taken a write, nothing is read and no frame is made. That bounds what nghttp2 queues.
 * 4. Every stream is closed before the session is.
 * 5. Streams take turns, although nghttp2 serves the oldest first. Each offers one frame in a round, and the next round begins
 *    only when every offer has been sent or waits for its own stream's window.
 */

import type { Socket } from 'node:net'
import type { ClientEntry } from '@orbitkv/access'
import { KiB } from '@orbitkv/base'
import { type Http2Binding, http2Event, http2Outcome } from '@orbitkv/native'
import { awaited, type Clock } from '@orbitkv/runtime'
import { type Http2Connection, http2Codes, http2Limits, roundTripMsMax, type StreamHandler } from './call-stream.ts'
import { NativeStream, type StreamOwner } from './native-stream.ts'
import { SlotTable } from './slot-table.ts'

/** More than fits in the nine frames that a header block may have, unless it repeats fields. */
const headerBytesMax = 256 * KiB
/** Room for large tokens, and about what an open watch costs anyway. Larger headers count as an incomplete request. */
const freeHeaderBytes = 32 * KiB
const readBytesMax = 64 * KiB
const bufferBytes = 256 * KiB
/** Enough for a read of the smallest frames, and for closing every stream at once. */
const eventsMax = 32_768
const eventWords = 4
/** After its last frame, the server waits this long for the client to close. Closing first could discard that frame. */
const lingerMs = 60_000

const limits = Int32Array.of(
  http2Limits.streamsMax,
  http2Limits.streamWindowBytes,
  http2Limits.connectionWindowBytes,
  http2Limits.resetsBurst,
  http2Limits.resetsPerSecond,
  http2Limits.headersMax,
  headerBytesMax,
)
const events = new Int32Array(eventsMax * eventWords)
const text = Buffer.allocUnsafeSlow(bufferBytes)
let output = Buffer.allocUnsafeSlow(bufferBytes)

export class NativeConnection implements Http2Connection, StreamOwner {
  readonly binding: Http2Binding
  /** -1 once it has been freed. */
  session: number
  round = 0
  readonly #socket: Socket
  readonly #client: ClientEntry
  readonly #clock: Clock
  readonly #serve: StreamHandler
  readonly #streams = new SlotTable<NativeStream>()
  readonly #slotsById = new Map<number, number>()
  /** The streams that wait for the next round. */
  #awake: NativeStream[] = []
  /** The streams that have only their end to send, which needs no window. */
  #ending: NativeStream[] = []
  #isRoundOver = true
  /** Set from the first GOAWAY of `drain`. The PING must follow that frame, so it is queued once that has been sent. */
  #draining: { hasPinged: boolean; readonly end: () => void } | undefined
  #lastStreamId = 0
  /** The start of a header block that spans reads. */
  #partialHeaders: { readonly id: number; readonly text: string } | undefined
  /** `closing`: GOAWAY is queued or sent. `broken`: the connection ends at the next flush, with its calls. */
  #state: 'open' | 'closing' | 'broken' = 'open'
  /** Whether the client has sent GOAWAY. */
  #isLeaving = false
  #isFlushDue = false
  /** The memory of a write that the socket has not taken yet. */
  #blockedBytes = 0
  #invalidFrames = 0
  #refusedStreams = 0

  constructor(binding: Http2Binding, socket: Socket, client: ClientEntry, clock: Clock, serve: StreamHandler) {
    this.binding = binding
    this.#socket = socket
    this.#client = client
    this.#clock = clock
    this.#serve = serve
    this.session = socket.destroyed ? -1 : binding.open(limits)
    if (this.session < 0) socket.destroy()
    socket.on('data', (chunk: Buffer) => this.#read(chunk)).on('close', () => this.#free())
    socket.resume()
    this.wake()
  }

  get isOpen(): boolean {
    return this.session >= 0 && !this.#socket.destroyed
  }

  drain(): Promise<void> {
    if (this.#state !== 'open' || !this.isOpen) return Promise.resolve()
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel()
        this.#close()
        resolve()
      }
      const timer = this.#clock.after(roundTripMsMax, end, awaited)
      this.#draining = { hasPinged: false, end }
      this.binding.announceEnd(this.session)
      this.wake()
    })
  }

  #close(): void {
    if (this.#state !== 'open' || !this.isOpen) return
    this.#state = 'closing'
    this.binding.goAway(this.session, http2Codes.none)
    this.wake()
  }

  date(): string {
    return new Date(this.#clock.now()).toUTCString()
  }

  wake(stream?: NativeStream): void {
    if (stream?.isAwake === false) {
      stream.isAwake = true
      const queue = stream.unsentBytes > 0 ? this.#awake : this.#ending
      queue.push(stream)
    }
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    // The replies of one turn share a write.
    setImmediate(NativeConnection.#flushDue, this)
  }

  forget(stream: NativeStream): void {
    this.#streams.delete(this.#slotsById.get(stream.id)!)
    this.#slotsById.delete(stream.id)
    if (stream.heldBytes > 0) this.#client.holdInput(-stream.heldBytes)
    if (this.#client.isRefused) this.#close()
  }

  #streamOf(id: number): NativeStream | undefined {
    const slot = this.#slotsById.get(id)
    return slot === undefined ? undefined : this.#streams.get(slot)
  }

  #read(chunk: Buffer): void {
    for (let at = 0, hasMore = true; hasMore && this.isOpen && this.#state !== 'broken'; ) {
      const length = Math.min(chunk.length - at, readBytesMax)
      const outcome = this.binding.receive(this.session, chunk, at, length, text, events)
      if (outcome === http2Outcome.failed) this.#socket.destroy()
      at = events[1]!
      hasMore = at < chunk.length || outcome === http2Outcome.more
      const end = eventWords * events[0]!
      for (let index = eventWords; index <= end && this.isOpen; index += eventWords) this.#onReceived(index, chunk)
    }
    this.wake()
  }

  #onReceived(index: number, chunk: Buffer): void {
    if (this.#state === 'broken') return
    const id = events[index + 1]!
    const start = events[index + 2]!
    const end = events[index + 3]!
    switch (events[index]) {
      case http2Event.headers:
        this.#onHeaders(id, this.#takePartialHeaders(id) + text.toString('latin1', start, end))
        break
      case http2Event.partOfHeaders:
        this.#keepPartialHeaders(id, this.#takePartialHeaders(id) + text.toString('latin1', start, end))
        break
      case http2Event.data:
        this.#streamOf(id)?.onData(chunk.subarray(start, end))
        break
      case http2Event.end:
        this.#streamOf(id)?.onEnd()
        break
      case http2Event.closed:
        this.#streamOf(id)?.onClosed(start)
        break
      case http2Event.invalidFrame:
        if (++this.#invalidFrames > http2Limits.invalidFramesMax) this.#break(http2Codes.excessiveLoad)
        break
      case http2Event.pingAck:
        if (this.#draining?.hasPinged) this.#draining.end()
        else this.#break(http2Codes.protocol)
        break
      case http2Event.goAway:
        if (start !== http2Codes.none) this.#break(http2Codes.none)
        // A client's GOAWAY forbids only streams of the server's, so the requests that arrive with it are served.
        else this.#closeAfterTurn()
    }
  }

  #closeAfterTurn(): void {
    if (this.#isLeaving) return
    this.#isLeaving = true
    // The rest of this turn's reads come first.
    setImmediate(() => this.#close())
  }

  #keepPartialHeaders(id: number, block: string): void {
    this.#partialHeaders = { id, text: block }
    this.#client.hold(block.length)
  }

  /** A part that belongs to another stream is of a block that was refused. */
  #takePartialHeaders(id: number): string {
    const partial = this.#partialHeaders
    if (partial === undefined) return ''
    this.#partialHeaders = undefined
    this.#client.hold(-partial.text.length)
    return partial.id === id ? partial.text : ''
  }

  #onHeaders(id: number, block: string): void {
    // These are a request's trailers, which no call reads.
    if (id <= this.#lastStreamId) return
    this.#lastStreamId = id
    const heldBytes = block.length > freeHeaderBytes ? block.length : 0
    if (this.#state !== 'open') this.binding.reset(this.session, id, http2Codes.refused)
    else if (
      this.#client.bufferedBytes > http2Limits.queuedBytesMax ||
      (heldBytes > 0 && !this.#client.holdInput(heldBytes))
    ) {
      this.binding.reset(this.session, id, http2Codes.excessiveLoad)
      if (++this.#refusedStreams > http2Limits.refusedStreamsMax) this.#break(http2Codes.excessiveLoad)
    } else {
      this.#refusedStreams = 0
      const stream = new NativeStream(this, id, fieldsOf(block), heldBytes)
      this.#slotsById.set(id, this.#streams.add(stream))
      this.#serve(stream)
    }
  }

  /** Ends the connection of a client that has broken a rule. It is told why, if it is reading. */
  #break(code: number): void {
    this.#state = 'broken'
    this.binding.goAway(this.session, code)
  }

  static #flushDue(connection: NativeConnection): void {
    connection.#flush()
    connection.#isFlushDue = false
    if (connection.#state === 'broken') connection.#finish()
  }

  /** A stream that wakes meanwhile is served by this flush, or by the one that follows a blocked write. */
  #flush(): void {
    let length = 0
    while (this.isOpen && this.#blockedBytes === 0) {
      this.#submit()
      const outcome = this.binding.send(this.session, length, output, events)
      if (outcome === http2Outcome.failed) return void this.#socket.destroy()
      length = events[1]!
      // An event can make a stream submit more: its trailers, for one.
      const hasEvents = events[0]! > 0
      this.#isRoundOver = outcome === http2Outcome.done && this.binding.windowBytes(this.session) > 0
      if (hasEvents) this.#onSent()
      const hasMore = hasEvents || (this.#isRoundOver && this.#awake.length > 0)
      if (outcome === http2Outcome.done && (hasMore || this.#pings())) continue
      if (length > 0 && this.isOpen) this.#write(length)
      length = 0
      if (outcome === http2Outcome.over) this.#finish()
      if (outcome !== http2Outcome.more) return
    }
  }

  #submit(): void {
    if (this.#ending.length > 0) for (const stream of this.#ending.splice(0)) stream.submit()
    if (!this.#isRoundOver || this.#awake.length === 0) return
    this.round++
    for (const stream of this.#awake.splice(0)) stream.submit()
  }

  /** Queues the PING of `drain` if that is due, and returns true if so. */
  #pings(): boolean {
    if (this.#draining?.hasPinged !== false) return false
    this.#draining.hasPinged = true
    this.binding.ping(this.session)
    return true
  }

  #onSent(): void {
    const end = eventWords * events[0]!
    for (let index = eventWords; index <= end; index += eventWords) {
      if (events[index] !== http2Event.gap) continue
      const stream = this.#streamOf(events[index + 1]!)
      // nghttp2 sends no data of a stream that was reset. If a later version did, the gap must not be sent.
      if (stream === undefined) this.#socket.destroy()
      else stream.fill(output, events[index + 2]!, events[index + 3]!)
    }
    for (let index = eventWords; index <= end; index += eventWords) {
      const kind = events[index]
      const stream = this.#streamOf(events[index + 1]!)
      if (kind === http2Event.gap) stream?.onSent()
      else if (kind === http2Event.finished) stream?.onFinished()
      else if (kind === http2Event.closed) stream?.onClosed()
    }
  }

  #write(length: number): void {
    // A large write borrows the shared buffer, and keeps it if the socket cannot take everything at once. TLS never can.
    const isBorrowed = length > bufferBytes / 8 && !('encrypted' in this.#socket)
    const bytes = output.subarray(0, length)
    this.#socket.write(isBorrowed ? bytes : Buffer.from(bytes), this.#onWritten)
    if (this.#socket.writableLength === 0) return
    if (isBorrowed) output = Buffer.allocUnsafeSlow(bufferBytes)
    this.#socket.pause()
    this.#blockedBytes = isBorrowed ? bufferBytes : length
    this.#client.hold(this.#blockedBytes)
  }

  readonly #onWritten = (): void => {
    if (this.#blockedBytes === 0 || this.#socket.writableLength > 0) return
    this.#client.hold(-this.#blockedBytes)
    this.#blockedBytes = 0
    this.#socket.resume()
    this.wake()
  }

  #finish(): void {
    if (!this.isOpen) return
    this.#free()
    const timer = this.#clock.after(lingerMs, () => this.#socket.destroy())
    this.#socket.end().on('close', () => timer.cancel())
  }

  #free(): void {
    const { session } = this
    if (session < 0) return
    for (const stream of this.#streams) stream.onClosed()
    this.#awake = []
    this.#ending = []
    this.#takePartialHeaders(0)
    this.session = -1
    this.binding.close(session)
    this.#draining?.end()
  }
}

let lastBlock = ''
let lastFields: readonly string[] = []

/** Calls in a row often have the same headers. */
function fieldsOf(block: string): readonly string[] {
  if (block !== lastBlock) lastFields = block.split('\0')
  lastBlock = block
  return lastFields
}
