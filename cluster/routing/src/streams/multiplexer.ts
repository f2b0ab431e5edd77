/**
 * Carries many streams over one connection between two workers. Spec: docs/formats/redis-lane-v1.md
 *
 *   u32 stream | u8 kind (1 open, 2 data, 3 credit, 4 close) | u32 count | bytes, in a data frame
 *
 * Invariants: the connection is always read, and a stream sends only as much as the other end has room for. A stream that
 * is paused or slow therefore holds up no other. The frames of one synchronous run go out in one write. The connection
 * closes with its last stream.
 */

import { KiB, MiB } from '@orbitkv/base'
import type { Address, Connection } from '@orbitkv/runtime'

const kinds = { open: 1, data: 2, credit: 3, close: 4 } as const
const headerBytes = 9
/** The most bytes of one stream that are in flight, or kept for a paused reader. */
export const windowBytes: number = MiB
const bufferBytes = 64 * KiB
const noBytes = Buffer.alloc(0)

export class Multiplexer {
  /** Called for each stream that the other side opens. Only one side may open streams. */
  onStream: (stream: Connection) => void = (stream) => stream.destroy()
  /** Called when new streams need another connection, because this one has closed or seems dead. */
  onRetire: () => void = () => {}
  readonly connection: Connection
  readonly #streams = new Map<number, Stream>()
  /** The streams that were opened since anything last arrived. */
  readonly #unanswered = new Set<number>()
  readonly #header = Buffer.alloc(headerBytes)
  #headerFilled = 0
  /** What is left of the data frame that is arriving. */
  #dataLeft = 0
  #outgoing: Buffer = noBytes
  #outgoingBytes = 0
  #nextId = 1
  #isClosed = false

  constructor(connection: Connection) {
    this.connection = connection
    connection.onData = (bytes, start, end) => this.#receive(bytes, start, end)
    connection.onDrain = () => {}
    connection.onClose = (error) => this.#closed(error)
  }

  /** Returns undefined if the connection has closed. */
  open(): Connection | undefined {
    if (this.#isClosed) return undefined
    const id = this.#nextId++
    this.#unanswered.add(id)
    this.write(id, kinds.open, 0)
    return this.#add(id)
  }

  /** Queues a frame, and copies its data. */
  write(id: number, kind: number, count: number, data: Uint8Array = noBytes): void {
    if (this.#isClosed) return
    const frameBytes = headerBytes + data.length
    if (this.#outgoingBytes + frameBytes > this.#outgoing.length) this.#flush()
    if (frameBytes > this.#outgoing.length) this.#outgoing = Buffer.allocUnsafe(Math.max(frameBytes, bufferBytes))
    const at = this.#outgoingBytes
    if (at === 0) void Promise.resolve().then(() => this.#flush())
    this.#outgoing.writeUInt32LE(id, at)
    this.#outgoing[at + 4] = kind
    this.#outgoing.writeUInt32LE(count, at + 5)
    this.#outgoing.set(data, at + headerBytes)
    this.#outgoingBytes += frameBytes
  }

  /** A stream whose opener gave up without having heard anything suggests that the other host has gone. */
  forget(id: number): void {
    this.#streams.delete(id)
    if (this.#unanswered.delete(id)) this.onRetire()
    if (this.#streams.size > 0 || this.#isClosed) return
    this.#flush()
    this.#closed(undefined)
    this.connection.end()
  }

  #add(id: number): Stream {
    const stream = new Stream(id, this)
    this.#streams.set(id, stream)
    return stream
  }

  #flush(): void {
    const end = this.#outgoingBytes
    this.#outgoingBytes = 0
    if (end === 0 || this.#isClosed) return
    // Behind a backlog, the frames are copied. Otherwise a small frame would keep the whole buffer alive.
    const bytes = this.connection.pendingBytes > 0 ? Buffer.from(this.#outgoing.subarray(0, end)) : this.#outgoing
    const isKept = !this.connection.send(bytes, 0, end) && bytes === this.#outgoing
    if (isKept || this.#outgoing.length > bufferBytes) this.#outgoing = noBytes
  }

  #receive(bytes: Uint8Array, start: number, end: number): void {
    if (this.#unanswered.size > 0) this.#unanswered.clear()
    for (let at = start; at < end && !this.#isClosed; ) {
      if (this.#dataLeft === 0) {
        this.#header[this.#headerFilled++] = bytes[at++]
        if (this.#headerFilled === headerBytes) this.#takeHeader()
        continue
      }
      const until = Math.min(end, at + this.#dataLeft)
      this.#dataLeft -= until - at
      // The stream is undefined if this side has closed it.
      this.#streams.get(this.#header.readUInt32LE(0))?.receive(bytes, at, until)
      at = until
    }
  }

  #takeHeader(): void {
    const id = this.#header.readUInt32LE(0)
    const kind = this.#header[4]
    const count = this.#header.readUInt32LE(5)
    this.#headerFilled = 0
    if (kind === kinds.data && count <= windowBytes) this.#dataLeft = count
    else if (kind === kinds.credit) this.#streams.get(id)?.credit(count)
    else if (kind === kinds.close) this.#streams.get(id)?.closeAfterData(undefined)
    else if (kind === kinds.open && !this.#streams.has(id)) this.onStream(this.#add(id))
    else {
      this.#closed(new Error(`a shared connection got an invalid frame of kind ${kind}`))
      this.connection.destroy()
    }
  }

  #closed(error: Error | undefined): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.onRetire()
    for (const stream of [...this.#streams.values()]) stream.closeAfterData(error)
  }
}

type StreamState =
  | 'open'
  /** This side has ended it, and still has data to send. */
  | 'ending'
  /** The other side has closed it, and the reader has yet to take some data. */
  | 'draining'
  | 'closed'

class Stream implements Connection {
  onData: Connection['onData'] = () => {}
  onClose: Connection['onClose'] = () => {}
  onDrain: Connection['onDrain'] = () => {}
  readonly remote: Address
  readonly local: Address
  pendingBytes = 0
  readonly #id: number
  readonly #multiplexer: Multiplexer
  readonly #unsent: Uint8Array[] = []
  readonly #unread: Uint8Array[] = []
  #state: StreamState = 'open'
  #error: Error | undefined
  #roomBytes = windowBytes
  /** The bytes that the reader has taken since the last credit. */
  #takenBytes = 0
  #isPaused = false

  constructor(id: number, multiplexer: Multiplexer) {
    this.#id = id
    this.#multiplexer = multiplexer
    this.remote = multiplexer.connection.remote
    this.local = multiplexer.connection.local
  }

  send(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#state !== 'open' || start === end) return true
    this.#unsent.push(bytes.subarray(start, end))
    this.pendingBytes += end - start
    return this.#transmit()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    // The caller may be in the middle of handling earlier data.
    if (this.#unread.length > 0) void Promise.resolve().then(() => this.#deliverUnread())
  }

  end(): void {
    if (this.pendingBytes === 0) this.destroy()
    else if (this.#state === 'open') this.#state = 'ending'
  }

  destroy(): void {
    if (this.#state === 'open' || this.#state === 'ending') this.#multiplexer.write(this.#id, kinds.close, 0)
    this.#close()
  }

  receive(bytes: Uint8Array, start: number, end: number): void {
    if (this.#isPaused || this.#unread.length > 0) this.#unread.push(new Uint8Array(bytes.subarray(start, end)))
    else this.#deliver(bytes, start, end)
  }

  credit(bytes: number): void {
    this.#roomBytes += bytes
    if (this.pendingBytes === 0 || !this.#transmit()) return
    if (this.#state === 'ending') this.destroy()
    else this.onDrain()
  }

  /** A failure closes the stream at once, as it does a socket. */
  closeAfterData(error: Error | undefined): void {
    this.#error = error
    // A reader that has paused for its own unsent replies would never resume.
    if (this.#unread.length === 0 || error !== undefined || this.pendingBytes > 0) this.#close()
    else this.#state = 'draining'
  }

  /** Returns whether everything has been sent. */
  #transmit(): boolean {
    while (this.#unsent.length > 0 && this.#roomBytes > 0) {
      const first = this.#unsent[0]
      const count = Math.min(first.length, this.#roomBytes)
      const isWhole = count === first.length
      this.#multiplexer.write(this.#id, kinds.data, count, isWhole ? first : first.subarray(0, count))
      this.#roomBytes -= count
      this.pendingBytes -= count
      if (isWhole) this.#unsent.shift()
      else this.#unsent[0] = first.subarray(count)
    }
    return this.pendingBytes === 0
  }

  #deliver(bytes: Uint8Array, start: number, end: number): void {
    this.#takenBytes += end - start
    if (this.#takenBytes >= windowBytes / 4) {
      this.#multiplexer.write(this.#id, kinds.credit, this.#takenBytes)
      this.#takenBytes = 0
    }
    this.onData(bytes, start, end)
  }

  #deliverUnread(): void {
    while (this.#unread.length > 0 && !this.#isPaused) {
      const bytes = this.#unread.shift()!
      this.#deliver(bytes, 0, bytes.length)
    }
    if (this.#state === 'draining' && this.#unread.length === 0) this.#close()
  }

  #close(): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#unsent.length = this.#unread.length = this.pendingBytes = 0
    this.#multiplexer.forget(this.#id)
    this.onClose(this.#error)
  }
}
