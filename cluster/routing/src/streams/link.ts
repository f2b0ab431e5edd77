/**
 * The link between two workers, which multiplexes many connections over one ring in each direction.
 *
 *   u32 connection | u32 kind (1 open, 2 data, 3 closed, 4 pause, 5 resume) | u32 length | bytes (open: u32 shard)
 *
 * A writer rings the other side's doorbell only once until that side reads, so a turn's commands cost one wake-up.
 *
 * Invariants: the ring never holds part of a message. Messages that do not fit wait in order at their connection, and
 * the limits of lanes and clients bound that queue. The ring is always read, because two workers could otherwise
 * deadlock. A paused connection therefore still receives data in flight, but the other side sends no more until it is
 * resumed.
 */

import { assert } from '@orbitkv/base'
import type { Address, Connection } from '@orbitkv/runtime'
import { type RingMemory, RingReader, RingWriter } from './ring.ts'

/** Wakes another thread, and is woken by it. */
export interface Doorbell {
  ring(): void
  onRing: () => void
}

export interface LinkOptions {
  readonly incoming: RingMemory
  readonly outgoing: RingMemory
  readonly doorbell: Doorbell
  /** True on exactly one side, so that the two sides choose different connection ids. */
  readonly isFirst: boolean
  /** Called when the other side opens a connection to one of this side's shards. */
  readonly onConnection: (shard: number, connection: Connection) => void
  /** Schedules `run` to run soon, after other pending work. */
  readonly later: (run: () => void) => void
}

const openKind = 1
const dataKind = 2
const closedKind = 3
const pauseKind = 4
const resumeKind = 5
const headerBytes = 12
const nowhere: Address = { host: 'worker', port: 0 }

export class Link {
  readonly #writer: RingWriter
  readonly #reader: RingReader
  readonly #options: LinkOptions
  readonly #connections = new Map<number, LinkConnection>()
  readonly #waiting = new Set<LinkConnection>()
  readonly #header = new Uint8Array(headerBytes)
  readonly #headerView = new DataView(this.#header.buffer)
  readonly #incomingHeader = new Uint8Array(headerBytes)
  readonly #incomingView = new DataView(this.#incomingHeader.buffer)
  readonly #payload: Uint8Array
  readonly #payloadBytesMax: number
  #nextId: number

  constructor(options: LinkOptions) {
    this.#options = options
    this.#writer = new RingWriter(options.outgoing)
    this.#reader = new RingReader(options.incoming)
    // With at most a quarter of the ring per message, several connections fit at once, and the reader can copy the
    // start of a long value while the rest is written.
    this.#payloadBytesMax = (this.#writer.capacityBytes >> 2) - headerBytes
    this.#payload = new Uint8Array(this.#payloadBytesMax)
    this.#nextId = options.isFirst ? 2 : 3
    options.doorbell.onRing = () => this.#rung()
  }

  /** Opens a connection to a shard of the other side. */
  connect(shard: number): Connection {
    const connection = this.#add(this.#nextId)
    this.#nextId += 2
    connection.open(shard)
    return connection
  }

  /** Writes a message, or as much of a data message as fits. Returns where it stopped, or -1 if nothing fits. */
  write(id: number, kind: number, bytes: Uint8Array, start: number, end: number): number {
    let at = start
    do {
      const room = Math.min(this.#payloadBytesMax, this.#writer.freeBytes - headerBytes)
      const part = Math.min(end - at, room)
      const isWhole = part === end - at
      if (part < 0 || (!isWhole && (kind !== dataKind || part === 0))) break
      this.#headerView.setUint32(0, id, true)
      this.#headerView.setUint32(4, kind, true)
      this.#headerView.setUint32(8, part, true)
      this.#writer.write(this.#header, 0, headerBytes)
      this.#writer.write(bytes, at, at + part)
      at += part
      if (isWhole) {
        this.#publish()
        return end
      }
    } while (at < end)
    if (at > start) this.#publish()
    return at > start ? at : -1
  }

  /** Queues a connection that has more to write until the ring has room. */
  wait(connection: LinkConnection, bytes: number): void {
    this.#waiting.add(connection)
    const needed = headerBytes + Math.min(bytes, this.#payloadBytesMax)
    if (!this.#writer.awaitRoom(needed)) this.#options.later(() => this.#writeMore())
  }

  forget(id: number, connection: LinkConnection): void {
    this.#connections.delete(id)
    this.#waiting.delete(connection)
  }

  #add(id: number): LinkConnection {
    const connection = new LinkConnection(id, this)
    this.#connections.set(id, connection)
    return connection
  }

  #publish(): void {
    if (this.#writer.publish()) this.#options.doorbell.ring()
  }

  #rung(): void {
    this.#read()
    this.#writeMore()
  }

  #writeMore(): void {
    for (const connection of [...this.#waiting]) {
      this.#waiting.delete(connection)
      connection.goOn()
      // The ring is full again. The connection has gone to the back of the queue, so another writes next.
      if (this.#waiting.has(connection)) return
    }
  }

  /** Delivers only the messages that are in the ring now, so that a fast writer cannot block the event loop. */
  #read(): void {
    const reader = this.#reader
    reader.answer()
    let left = reader.availableBytes
    while (left > 0) {
      reader.read(this.#incomingHeader, 0, headerBytes)
      const id = this.#incomingView.getUint32(0, true)
      const kind = this.#incomingView.getUint32(4, true)
      const bytes = this.#incomingView.getUint32(8, true)
      reader.read(this.#payload, 0, bytes)
      left -= headerBytes + bytes
      assert(left >= 0, 'a message lies in the ring whole')
      if (reader.release()) this.#options.doorbell.ring()
      this.#take(id, kind, bytes)
    }
  }

  #take(id: number, kind: number, bytes: number): void {
    if (kind === openKind) {
      const shard = new DataView(this.#payload.buffer).getUint32(0, true)
      this.#options.onConnection(shard, this.#add(id))
      return
    }
    // The connection is undefined if this side has already closed it.
    const connection = this.#connections.get(id)
    if (kind === dataKind) connection?.onData(this.#payload, 0, bytes)
    else if (kind === pauseKind || kind === resumeKind) connection?.hold(kind === pauseKind)
    else {
      assert(kind === closedKind, 'a message has a kind')
      connection?.closedThere()
    }
  }
}

interface Message {
  readonly kind: number
  readonly bytes: Uint8Array
  /** The offset of the first byte that has not been written yet. */
  start: number
  readonly end: number
}

class LinkConnection implements Connection {
  onData: (bytes: Uint8Array, start: number, end: number) => void = () => {}
  onClose: (error?: Error) => void = () => {}
  onDrain: () => void = () => {}
  readonly remote = nowhere
  readonly local = nowhere
  pendingBytes = 0
  readonly #id: number
  readonly #link: Link
  /** Unwritten messages, in order. `send` is not called again until they are written, so at most one has data. */
  readonly #rest: Message[] = []
  /** The other side has paused the connection. */
  #isHeld = false
  /** Whether this side has paused the connection, and whether the other side was last told that it has. */
  #isPaused = false
  #hasToldPause = false
  #isClosed = false

  constructor(id: number, link: Link) {
    this.#id = id
    this.#link = link
  }

  open(shard: number): void {
    const bytes = new Uint8Array(4)
    new DataView(bytes.buffer).setUint32(0, shard, true)
    this.#write(openKind, bytes, 0, bytes.length)
  }

  send(bytes: Uint8Array, start: number, end: number): boolean {
    if (this.#isClosed) return true
    return this.#write(dataKind, bytes, start, end)
  }

  /** Continues writing, because the ring may have room again. */
  goOn(): void {
    if (!this.#tellPause()) return
    // Data that was sent before `end` is written even if the other side has paused.
    if (this.#rest.length === 0 || (this.#isHeld && !this.#isClosed)) return
    while (this.#rest.length > 0) {
      const first = this.#rest[0]
      if (!this.#put(first)) return
      this.#rest.shift()
    }
    if (this.#isClosed) this.#end()
    else this.onDrain()
  }

  pause(): void {
    this.#isPaused = true
    this.#tellPause()
  }

  resume(): void {
    this.#isPaused = false
    this.#tellPause()
  }

  /** Called when the other side pauses or resumes the connection. */
  hold(isHeld: boolean): void {
    this.#isHeld = isHeld
    if (!isHeld) this.goOn()
  }

  end(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#rest.push({ kind: closedKind, bytes: noBytes, start: 0, end: 0 })
    this.goOn()
  }

  destroy(): void {
    this.end()
  }

  closedThere(): void {
    this.#isClosed = true
    this.#end()
  }

  #end(): void {
    this.#link.forget(this.#id, this)
    const closed = this.onClose
    this.onClose = () => {}
    closed()
  }

  /** Sends a pending pause or resume ahead of the queued messages. Returns false if there is no room. */
  #tellPause(): boolean {
    if (this.#isPaused === this.#hasToldPause || this.#isClosed) return true
    if (this.#link.write(this.#id, this.#isPaused ? pauseKind : resumeKind, noBytes, 0, 0) < 0) {
      this.#link.wait(this, 0)
      return false
    }
    this.#hasToldPause = this.#isPaused
    return true
  }

  #write(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const message = { kind, bytes, start, end }
    if (this.#rest.length === 0 && !this.#isHeld && this.#put(message)) return true
    this.#rest.push(message)
    this.pendingBytes += message.end - message.start
    return false
  }

  /** Writes a message, or as much of it as there is room for. */
  #put(message: Message): boolean {
    const { kind, bytes, start, end } = message
    const stopped = this.#link.write(this.#id, kind, bytes, start, end)
    if (stopped >= 0) {
      message.start = stopped
      if (this.#rest[0] === message) this.pendingBytes -= stopped - start
      if (stopped === end) return true
    }
    this.#link.wait(this, end - message.start)
    return false
  }
}

const noBytes = new Uint8Array(0)
