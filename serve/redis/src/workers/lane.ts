/**
 * A lane: an internal, pipelined RESP connection that forwards commands to one shard. The commands of one event-loop turn
 * are sent together.
 *
 * Invariants: replies arrive in command order, so each belongs to the oldest waiting sink. When a lane fails, it fails all
 * its sinks and accepts no more commands. The outcome of those commands is unknown, unless the error is `NotRun`.
 */

import { assert } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'
import type { Sink } from '../connection/reply-slot.ts'
import type { Arguments } from '../protocol/arguments.ts'
import { Copier } from '../protocol/copier.ts'
import { writeInteger } from '../protocol/numbers.ts'
import { ReplyScanner } from '../protocol/reply-scanner.ts'

/** A sink that discards its reply. */
export const discardReply: Sink = { feed: () => {}, fail: () => {} }

export interface LaneConnection extends Pick<Connection, 'onData' | 'onDrain' | 'onClose' | 'send' | 'destroy'> {
  /** Whether it connects to another node. */
  readonly isRemote?: boolean
}

/** A lane failed, and none of its unanswered commands has run. */
export class NotRun extends Error {
  override readonly message = 'the shard has no reachable leader'
}

/** A leader that has stepped down sends this byte instead of a reply. It runs no further commands from the lane. */
export const steppedDownByte = 0
/** Sent before a reply that waits for the disk, for locks or for other shards, if the opener has asked for it. */
export const loadingByte = 1

export interface LaneHost {
  /** Called after replies have been passed to their sinks. */
  received(): void
  /** Called when a lane has commands to send at the end of the current or next event-loop turn. */
  hasCommands(lane: Lane): void
  /** Called when a lane's oldest command waits for the disk, and so do all behind it. */
  loading(lane: Lane): void
  /** Called when a lane is no longer full. */
  drained(): void
}

/** A worker may have a lane to each of thousands of shards. */
const initialBufferBytes = 1024
const bufferBytesKept = 256 * 1024
/** The unsent bytes beyond which clients must stop submitting commands. */
export const laneBytesMax = 4 * 1024 * 1024
/** The maximum framing of one argument: a type byte, ten digits, and the CRLF before and after the payload. */
const headerBytes = 16

export class Lane {
  readonly #connection: LaneConnection
  readonly #host: LaneHost
  readonly #scanner = new ReplyScanner()
  readonly #copier = new Copier()
  #sinks: Sink[] = []
  /** The `sender` of each sink's command. */
  #senders: unknown[] = []
  /** The index of the oldest waiting sink. */
  #first = 0
  #buffer = new Uint8Array(initialBufferBytes)
  #used = 0
  #isSending = false
  #hasAnnounced = false
  /** Whether the lane is closed, for example because the shard's store failed. The next command needs a new lane. */
  isClosed = false
  /** How long the lane has been waiting for a reply. Maintained by lanes.ts. */
  silentMs = 0
  /** Whose commands are being queued. Set by lanes.ts. */
  sender: unknown
  #isInReply = false

  constructor(connection: LaneConnection, host: LaneHost) {
    this.#connection = connection
    this.#host = host
    connection.onData = (bytes, start, end) => this.#received(bytes, start, end)
    connection.onDrain = () => this.#drained()
    connection.onClose = (error) => this.#closed(error ?? new Error('the connection to the leader was closed'))
  }

  /** Whether any command is unanswered. */
  get isBusy(): boolean {
    return this.#first < this.#sinks.length
  }

  get unansweredCount(): number {
    return this.#sinks.length - this.#first
  }

  hasCommandOf(sender: unknown): boolean {
    return this.#senders.includes(sender, this.#first)
  }

  /**
   * Whether commands on this lane may not have run yet, so that a command run directly on the shard could overtake
   * them.
   */
  get mayBeOvertaken(): boolean {
    return this.#used > 0 || this.#isSending || (this.#connection.isRemote === true && this.isBusy)
  }

  get unsentBytes(): number {
    return this.#used
  }

  get isFull(): boolean {
    return this.#used > laneBytesMax
  }

  /** Queues a command with all its arguments, or with only those at `indexes`. `name` replaces its name. */
  send(args: Arguments, sink: Sink, indexes?: readonly number[], name?: Uint8Array): void {
    const { bytes } = args
    const count = indexes === undefined ? args.count : indexes.length + 1
    let needed = headerBytes + (name?.length ?? 0)
    for (let i = 0; i < count; i++) needed += headerBytes + args.length(indexOf(i, indexes))
    this.#begin(needed, count)
    if (name !== undefined) this.#argument(name, 0, name.length)
    for (let i = name === undefined ? 0 : 1; i < count; i++) {
      const index = indexOf(i, indexes)
      this.#argument(bytes, args.start(index), args.end(index))
    }
    this.#end(sink)
  }

  /** Queues an internal command, given as latin1 strings. */
  sendWords(words: readonly string[], sink: Sink): void {
    const parts = words.map((word) => Buffer.from(word, 'latin1'))
    this.#begin(
      parts.reduce((sum, part) => sum + headerBytes + part.length, headerBytes),
      parts.length,
    )
    for (const part of parts) this.#argument(part, 0, part.length)
    this.#end(sink)
  }

  /** Sends the queued commands. */
  flush(): void {
    this.#hasAnnounced = false
    if (this.#used === 0 || this.#isSending) return
    const bytes = this.#buffer
    const used = this.#used
    this.#used = 0
    // Detach the buffer first, because the peer may respond synchronously and queue more commands. It is reused only if
    // `send` reports that it has finished with it.
    this.#buffer = noBuffer
    const isOut = this.#connection.send(bytes, 0, used)
    this.#isSending = !isOut
    if (isOut && this.#buffer === noBuffer && bytes.length <= bufferBytesKept) this.#buffer = bytes
  }

  close(error: Error = new Error('the lane was closed')): void {
    this.#closed(error)
    this.#connection.destroy()
  }

  #begin(bytesMax: number, count: number): void {
    const needed = this.#used + bytesMax
    if (needed > this.#buffer.length) {
      const larger = new Uint8Array(Math.max(needed, this.#buffer.length * 2, initialBufferBytes))
      larger.set(this.#buffer.subarray(0, this.#used))
      this.#buffer = larger
    }
    this.#number(0x2a, count)
  }

  #argument(bytes: Uint8Array, start: number, end: number): void {
    this.#number(0x24, end - start)
    this.#copier.copy(this.#buffer, this.#used, bytes, start, end)
    this.#used += end - start
    this.#lineEnd()
  }

  #end(sink: Sink): void {
    assert(!this.isClosed, 'no command is queued on a closed lane')
    this.#sinks.push(sink)
    this.#senders.push(this.sender)
    if (this.#hasAnnounced) return
    this.#hasAnnounced = true
    this.#host.hasCommands(this)
  }

  #number(type: number, value: number): void {
    this.#buffer[this.#used] = type
    this.#used = writeInteger(this.#buffer, this.#used + 1, value)
    this.#lineEnd()
  }

  #lineEnd(): void {
    this.#buffer[this.#used] = 0x0d
    this.#buffer[this.#used + 1] = 0x0a
    this.#used += 2
  }

  #received(bytes: Uint8Array, start: number, end: number): void {
    let at = start
    this.silentMs = 0
    while (at < end && !this.isClosed) {
      if (!this.#isInReply && bytes[at] === steppedDownByte) {
        this.close(new NotRun())
        break
      }
      if (!this.#isInReply && bytes[at] === loadingByte) {
        this.#host.loading(this)
        at++
        continue
      }
      const until = this.#scanner.scan(bytes, at, end)
      const { isDone } = this.#scanner
      const sink = this.#sinks[this.#first]
      assert(sink !== undefined, 'every reply has a waiting command')
      this.#isInReply = !isDone
      if (isDone) this.#next()
      sink.feed(bytes, at, until, isDone)
      at = until
    }
    this.#host.received()
  }

  #next(): void {
    this.#first++
    // Compact only once half of the array is consumed, which keeps the amortized cost constant.
    if (this.#first < 1024 && this.#first < this.#sinks.length) return
    if (this.#first * 2 < this.#sinks.length) return
    this.#sinks = this.#sinks.slice(this.#first)
    this.#senders = this.#senders.slice(this.#first)
    this.#first = 0
  }

  #drained(): void {
    const wasFull = this.isFull
    this.#isSending = false
    this.flush()
    if (wasFull) this.#host.drained()
  }

  #closed(error: Error): void {
    const sinks = this.#sinks.slice(this.#first)
    const wasFull = this.isFull
    this.isClosed = true
    this.#sinks = []
    this.#senders = []
    this.#first = 0
    // Drop the unsent commands: a full lane would block clients of other shards forever.
    this.#buffer = noBuffer
    this.#used = 0
    this.#isSending = false
    for (const sink of sinks) sink.fail(error)
    this.#host.received()
    if (wasFull) this.#host.drained()
  }
}

const noBuffer = new Uint8Array(0)

function indexOf(i: number, indexes: readonly number[] | undefined): number {
  return indexes === undefined || i === 0 ? i : indexes[i - 1]
}
