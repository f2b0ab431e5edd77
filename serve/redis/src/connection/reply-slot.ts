/**
 * Reply slots and reply ordering. A `ReplySlot` is a slot in a client's reply stream, reserved for a reply that another worker or
 * node produces.
 *
 * A slot is added to the output of its event-loop turn like any other reply (protocol/output.ts), so the reply gate
 * (gate.ts), which holds replies until they have committed, releases it in order. Replies released behind an unfilled
 * slot are queued here.
 *
 * Invariants:
 * - Replies are sent in command order, whichever worker produces them.
 * - The queue is empty or starts with an unfilled slot.
 * - The inbox is flushed before anything else is sent to a client.
 */

import { assert } from '@orbitkv/base'
import { databaseCount } from '../collections/keyspaces.ts'
import type { Command } from '../core/command.ts'
import type { Session } from '../core/session.ts'
import { isUncertain } from '../protocol/cluster-errors.ts'
import type { SliceSource } from '../protocol/output.ts'
import type { ReplyOwner } from '../protocol/reply.ts'
import type { Inbox } from './inbox.ts'

/**
 * The client settings that a lane (an internal connection that forwards commands to another shard) must reproduce at
 * its far end. Clients share a lane only if these are equal.
 */
export type LaneMode = Pick<Session, 'protocol' | 'database' | 'acknowledgement'>

export const laneModeCount = databaseCount * 2 * 3

export function laneModeOf({ protocol, database, acknowledgement }: LaneMode): number {
  const level = acknowledgement === 'quorum' ? 0 : acknowledgement === 'one' ? 1 : 2
  return (database * 2 + protocol - 2) * 3 + level
}

/** What reply slots need from a client. */
export interface ReplySlotClient extends ReplyOwner, LaneMode, Pick<Session, 'followed'> {
  readonly isClosed: boolean
  readonly lastCommand: Command | undefined
  /** Sends `chunk.bytes[start, end)` after any output in progress, and releases the chunk. */
  emit(chunk: SliceSource, start: number, end: number): void
  /** Called when a reply has arrived or been abandoned, so that the client can resume its commands. */
  proceed(): void
  /** Called before an UNCERTAIN reply is sent, so that the client can close instead. */
  beforeUncertain(): void
}

const noBytes = new Uint8Array(0)
const errorByte = 0x2d

export class ReplySlot implements Sink, SliceSource {
  readonly bytes = noBytes
  slices = 0
  readonly #order: ReplyOrder
  readonly #onFilled: ((hasFailed: boolean) => void) | undefined
  #hasFailed = false
  /** Whether the command is a write, whose reply is rarely large. */
  readonly isWrite: boolean
  /** Data that arrived while earlier replies were outstanding. It counts toward the client's output buffer. */
  buffered: Uint8Array[] | undefined
  next: Part | undefined
  isFilled = false
  /** Whether the reply is discarded, because of CLIENT REPLY or because the client disconnected. */
  isDropped = false
  bytesReceived = 0

  constructor(order: ReplyOrder, isWrite: boolean, onFilled?: (hasFailed: boolean) => void) {
    this.#order = order
    this.isWrite = isWrite
    this.#onFilled = onFilled
  }

  /** Called if the slot is discarded while it is still in the reply writer, for example because of CLIENT REPLY OFF. */
  release(): void {
    this.isDropped = true
    this.#order.unsent--
  }

  feed(bytes: Uint8Array, start: number, end: number, isLast: boolean): void {
    if (this.bytesReceived === 0 && bytes[start] === errorByte) {
      this.#hasFailed = true
      if (isUncertain(bytes, start, end)) this.#order.beforeUncertain()
    }
    this.bytesReceived += end - start
    if (!this.isDropped) this.#order.feed(this, bytes, start, end)
    if (!isLast) return
    this.isFilled = true
    this.#order.filled(this)
    this.#onFilled?.(this.#hasFailed)
  }

  fail(error: Error): void {
    this.#order.fail(error)
  }
}

type Part =
  | ReplySlot
  | { readonly chunk: SliceSource; readonly start: number; readonly end: number; next: Part | undefined }

/**
 * Flow control for forwarded commands works from an estimate of their reply sizes. `initialReplyBytes` is the estimate
 * before any reply has arrived. Each read command also reserves `readReserveBytes`, however small recent replies were,
 * because the next may be large. This allows at most 32 reads in flight, which bounds the memory held by a client that
 * does not read its replies.
 */
const initialReplyBytes = 128 * 1024
const replyBytesMin = 64
const readReserveBytes = 32 * 1024

export class ReplyOrder {
  /** The number of unfilled slots. */
  open = 0
  /** The number of slots whose reply has not been sent. A filled slot may still be waiting for its turn's commit. */
  unsent = 0
  readonly #client: ReplySlotClient
  readonly #inbox: Inbox
  /** The head of a linked list of replies that no longer wait for a commit, only for an earlier unfilled slot. */
  #first: Part | undefined
  #last: Part | undefined
  /** The number of unfilled slots of read commands, whose replies may be large. */
  #openReads = 0
  /**
   * Whether the reply to any read command has arrived yet. Until then, `#replyBytes` says nothing about the size of
   * reads.
   */
  #hasRead = false
  /**
   * The client's protocol, database and acknowledgement level when its last command was forwarded, as encoded by
   * `laneModeOf`.
   */
  #mode = 0
  /** Called once, when all slots are filled. */
  onIdle: (() => void) | undefined
  /** The expected reply size: the larger of the last reply and three quarters of the previous estimate. */
  #replyBytes = initialReplyBytes

  constructor(client: ReplySlotClient, inbox: Inbox) {
    this.#client = client
    this.#inbox = inbox
  }

  /**
   * The estimated total size of the outstanding replies. It is infinite while the client's first read is in flight, so
   * that no other command is sent: several maximum-size replies would exceed the client's output limit.
   */
  get expectedBytes(): number {
    if (this.#openReads > 0 && !this.#hasRead) return Number.POSITIVE_INFINITY
    return this.open * this.#replyBytes + this.#openReads * readReserveBytes
  }

  /**
   * Whether the next command could overtake the commands in flight. That happens if the client has changed a setting
   * such as its database, because its commands are then forwarded on a different connection.
   */
  get mayOvertake(): boolean {
    return this.open > 0 && laneModeOf(this.#client) !== this.#mode
  }

  newSlot(onFilled?: () => void): ReplySlot {
    const { lastCommand, followed } = this.#client
    const isWrite = lastCommand?.isWrite === true
    this.open++
    this.unsent++
    if (!isWrite) this.#openReads++
    this.#mode = laneModeOf(this.#client)
    return new ReplySlot(this, isWrite, followed?.isRunning === true ? followed.forwarded(onFilled) : onFilled)
  }

  /**
   * Queues output that no longer waits for a commit, if it is a reply slot or follows an unfilled one. Returns false if
   * it was not queued and the caller should send it immediately.
   */
  tryQueue(chunk: SliceSource, start: number, end: number): boolean {
    if (chunk instanceof ReplySlot) {
      chunk.slices--
      this.#append(chunk)
      if (this.#first !== chunk) return true
      this.#drain()
      this.#inbox.flush()
      return true
    }
    if (this.#first === undefined) return false
    this.#append({ chunk, start, end, next: undefined })
    return true
  }

  feed(slot: ReplySlot, bytes: Uint8Array, start: number, end: number): void {
    if (this.#client.isClosed) return
    if (this.#first === slot) this.#inbox.add(this.#client, bytes, start, end, 'lane')
    else {
      slot.buffered ??= []
      slot.buffered.push(Buffer.from(bytes.subarray(start, end)))
      this.#inbox.keep(this.#client, end - start)
    }
  }

  filled(slot: ReplySlot): void {
    this.open--
    if (!slot.isWrite) {
      this.#openReads--
      this.#hasRead = true
    }
    assert(this.open >= 0, 'a reply slot is filled once')
    this.#replyBytes = Math.max(slot.bytesReceived, (this.#replyBytes * 3) >> 2, replyBytesMin)
    if (this.#first === slot) this.#drain()
    if (this.open === 0 || slot.isDropped) this.#inbox.wake(this.#client)
    if (this.open > 0) return
    this.onIdle?.()
    this.onIdle = undefined
  }

  fail(error: Error): void {
    if (!this.#client.isClosed) this.#inbox.abort(this.#client, error)
  }

  beforeUncertain(): void {
    this.#client.beforeUncertain()
  }

  /** Discards the queue when the client has disconnected. */
  drop(): void {
    for (let part = this.#first; part !== undefined; part = part.next) {
      if (part instanceof ReplySlot) {
        part.isDropped = true
        this.#sendBuffered(part)
      } else this.#release(part.chunk, part.end - part.start)
    }
    this.#first = undefined
  }

  #append(part: Part): void {
    if (this.#first === undefined) this.#first = part
    else this.#last!.next = part
    this.#last = part
  }

  /** Sends everything up to the first unfilled slot. */
  #drain(): void {
    for (let part = this.#first; part !== undefined; part = this.#first) {
      if (part instanceof ReplySlot) {
        this.#sendBuffered(part)
        if (!part.isFilled || this.#first !== part) return
        this.#first = part.next
        this.unsent--
      } else {
        this.#first = part.next
        this.#inbox.add(this.#client, part.chunk.bytes, part.start, part.end, 'local')
        this.#release(part.chunk, part.end - part.start)
      }
      // Unlink the sent part, so that a stale reference to it does not keep all later parts in memory.
      part.next = undefined
    }
  }

  #sendBuffered(slot: ReplySlot): void {
    const { buffered } = slot
    if (buffered === undefined) return
    slot.buffered = undefined
    for (const bytes of buffered) {
      this.#client.outputBytes -= bytes.length
      if (!slot.isDropped) this.#inbox.add(this.#client, bytes, 0, bytes.length, 'lane')
    }
  }

  #release(chunk: SliceSource, bytes: number): void {
    this.#client.outputBytes -= bytes
    chunk.release()
  }
}

/** The receiver of a forwarded command's reply. */
export interface Sink {
  /** Receives part of the reply. The bytes are valid only during the call. */
  feed(bytes: Uint8Array, start: number, end: number, isLast: boolean): void
  fail(error: Error): void
}
