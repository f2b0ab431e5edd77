/**
 * A place in a client's replies for one that is made elsewhere, and the order in which a client's replies leave.
 *
 * A hole lies among the slices of its turn like a reply (protocol/output.ts), so the gate lets it go in its place. What
 * the gate lets go behind a hole that is still open waits here.
 *
 * What must hold: replies leave in the order of their commands, whichever worker makes them. The queue begins with an open
 * hole, or is empty; the inbox is emptied before anybody else may send to a client.
 */

import { assert } from '@orbitkv/base'
import { databaseCount } from '../collections/keyspaces.ts'
import type { Command } from '../core/command.ts'
import type { Session } from '../core/session.ts'
import type { SliceSource } from '../protocol/output.ts'
import type { ReplyOwner } from '../protocol/reply.ts'
import type { Inbox } from './inbox.ts'

/** The connection state that a lane mirrors at its other end. */
export type LaneMode = Pick<Session, 'protocol' | 'database' | 'acknowledgement'>

export const laneModeCount = databaseCount * 2 * 3

export function laneModeOf({ protocol, database, acknowledgement }: LaneMode): number {
  const level = acknowledgement === 'quorum' ? 0 : acknowledgement === 'one' ? 1 : 2
  return (database * 2 + protocol - 2) * 3 + level
}

/** What holes need of a client. */
export interface HoleClient extends ReplyOwner, LaneMode {
  readonly isClosed: boolean
  readonly lastCommand: Command | undefined
  /** Sends `chunk.bytes[start, end)`, behind what is being sent, and releases the chunk. */
  emit(chunk: SliceSource, start: number, end: number): void
  /** Something came, or nothing will: it may go on with its commands. */
  goOn(): void
}

const noBytes = new Uint8Array(0)

export class Hole implements Sink, SliceSource {
  readonly bytes = noBytes
  slices = 0
  readonly #order: ReplyOrder
  readonly #onFilled: (() => void) | undefined
  /** Its command changes something, so its reply is hardly ever large. */
  readonly isOfWrite: boolean
  /** What came while replies before it were open; it counts as output of the client. */
  pieces: Uint8Array[] | undefined
  next: Part | undefined
  isFilled = false
  /** The client does not want it: CLIENT REPLY, or it is gone. */
  isDropped = false
  bytesReceived = 0

  constructor(order: ReplyOrder, isOfWrite: boolean, onFilled?: () => void) {
    this.#order = order
    this.isOfWrite = isOfWrite
    this.#onFilled = onFilled
  }

  /** Taken back before it was let go. */
  release(): void {
    this.isDropped = true
    this.#order.owed--
  }

  feed(bytes: Uint8Array, start: number, end: number, isLast: boolean): void {
    this.bytesReceived += end - start
    if (!this.isDropped) this.#order.feed(this, bytes, start, end)
    if (!isLast) return
    this.isFilled = true
    this.#order.filled(this)
    this.#onFilled?.()
  }

  fail(error: Error): void {
    this.#order.fail(error)
  }
}

type Part = Hole | { readonly chunk: SliceSource; readonly start: number; readonly end: number; next: Part | undefined }

/**
 * What a reply that is still to come is reckoned to take, before any came. For a command that only reads, `readReserveBytes` are added however
 * small the last replies were, since the next may be large: so 32 of them are under way at most, and who reads none of them holds no more than that.
 */
const replyBytesAtFirst = 128 * 1024
const replyBytesMin = 64
const readReserveBytes = 32 * 1024

export class ReplyOrder {
  /** Holes that are open. */
  open = 0
  /** Holes whose reply has not left: a filled one, too, may wait for the disk with the replies of its turn. */
  owed = 0
  readonly #client: HoleClient
  readonly #inbox: Inbox
  /** The queue of replies that have passed the gate. */
  #first: Part | undefined
  #last: Part | undefined
  /** Open holes of commands that may read much. */
  #openReads = 0
  /** The reply to one of them has told how large they may be. */
  #hasRead = false
  /** By which lanes the last command went. */
  #mode = 0
  /** Called once, when no hole is open any more. */
  onIdle: (() => void) | undefined
  /** How large a reply is to be expected: the larger of the last, and three quarters of what was expected before. */
  #replyBytes = replyBytesAtFirst

  constructor(client: HoleClient, inbox: Inbox) {
    this.#client = client
    this.#inbox = inbox
  }

  /** What the open holes may bring. The first read goes alone: several replies as large as they may be are more than a client may be owed. */
  get expectedBytes(): number {
    if (this.#openReads > 0 && !this.#hasRead) return Number.POSITIVE_INFINITY
    return this.open * this.#replyBytes + this.#openReads * readReserveBytes
  }

  /** The next command would go by other lanes than those that are under way, and might overtake them. */
  get mayOvertake(): boolean {
    return this.open > 0 && laneModeOf(this.#client) !== this.#mode
  }

  newHole(onFilled?: () => void): Hole {
    const { lastCommand } = this.#client
    const isOfWrite = lastCommand?.isWrite === true
    this.open++
    this.owed++
    if (!isOfWrite) this.#openReads++
    this.#mode = laneModeOf(this.#client)
    return new Hole(this, isOfWrite, onFilled)
  }

  /** Takes what the gate lets go, unless it may go out at once. */
  takes(chunk: SliceSource, start: number, end: number): boolean {
    if (chunk instanceof Hole) {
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

  feed(hole: Hole, bytes: Uint8Array, start: number, end: number): void {
    if (this.#client.isClosed) return
    if (this.#first === hole) this.#inbox.add(this.#client, bytes, start, end, 'lane')
    else {
      hole.pieces ??= []
      hole.pieces.push(Buffer.from(bytes.subarray(start, end)))
      this.#inbox.keep(this.#client, end - start)
    }
  }

  filled(hole: Hole): void {
    this.open--
    if (!hole.isOfWrite) {
      this.#openReads--
      this.#hasRead = true
    }
    assert(this.open >= 0, 'a hole is filled once')
    this.#replyBytes = Math.max(hole.bytesReceived, (this.#replyBytes * 3) >> 2, replyBytesMin)
    if (this.#first === hole) this.#drain()
    if (this.open === 0 || hole.isDropped) this.#inbox.wake(this.#client)
    if (this.open > 0) return
    this.onIdle?.()
    this.onIdle = undefined
  }

  fail(error: Error): void {
    if (!this.#client.isClosed) this.#inbox.giveUp(this.#client, error)
  }

  /** The client is gone. */
  drop(): void {
    for (let part = this.#first; part !== undefined; part = part.next) {
      if (part instanceof Hole) {
        part.isDropped = true
        this.#sendPieces(part)
      } else this.#release(part.chunk, part.end - part.start)
    }
    this.#first = undefined
  }

  #append(part: Part): void {
    if (this.#first === undefined) this.#first = part
    else this.#last!.next = part
    this.#last = part
  }

  /** Lets go what is not behind an open hole. */
  #drain(): void {
    for (let part = this.#first; part !== undefined; part = this.#first) {
      if (part instanceof Hole) {
        this.#sendPieces(part)
        if (!part.isFilled || this.#first !== part) return
        this.#first = part.next
        this.owed--
      } else {
        this.#first = part.next
        this.#inbox.add(this.#client, part.chunk.bytes, part.start, part.end, 'local')
        this.#release(part.chunk, part.end - part.start)
      }
      // A stale reference to a part must not keep all later ones alive.
      part.next = undefined
    }
  }

  #sendPieces(hole: Hole): void {
    const { pieces } = hole
    if (pieces === undefined) return
    hole.pieces = undefined
    for (const piece of pieces) {
      this.#client.outputBytes -= piece.length
      if (!hole.isDropped) this.#inbox.add(this.#client, piece, 0, piece.length, 'lane')
    }
  }

  #release(chunk: SliceSource, bytes: number): void {
    this.#client.outputBytes -= bytes
    chunk.release()
  }
}

/** Who gets a reply. */
export interface Sink {
  /** A part of it; the bytes are valid during the call. */
  feed(bytes: Uint8Array, start: number, end: number, isLast: boolean): void
  fail(error: Error): void
}
