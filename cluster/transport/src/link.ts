/**
 * Checksummed frames over one connection, with keep-alives. Spec: docs/formats/peer-v1.md
 *
 *   0 u32 payload bytes | 4 u32 CRC-32 of the payload | 8.. payload (empty in a keep-alive)
 *
 * After the handshake, a payload starts with a u32 that says how much of it the checksum covers. That is all of it, except in a
 * fixed frame (appends.ts), whose batches have checksums of their own. Fixed frames are built in place and go out together.
 *
 * Replies that would make a long backlog are queued, and sent in parts as the peer reads them. A reply
 * can thus exceed a frame, and other messages pass it.
 *
 * A link that hears nothing for its timeout closes, so a dead or partitioned peer never holds a call for long.
 * A link without calls has only a rare keep-alive, from its dialer.
 */

import { crc32 } from 'node:zlib'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { align8 } from '@orbitkv/bytes'
import { type Clock, type Connection, every, type Timer } from '@orbitkv/runtime'
import { decode, encodeInto } from './codec.ts'
import { peerErrors } from './errors.ts'

/** A fixed frame starts with this tag or a higher one, which the codec does not use. */
export const fixedTagMin = 128

const headerBytes = 8
const prefixBytes = 4
const handshakeBytesMax = 4 * KiB
/** Twice the largest batch of a store. */
const frameBytesMax = 128 * MiB
const backlogBytesMax = 2 * frameBytesMax
/** A message that may be queued is sent at once only if the backlog stays within this. */
const directBytesMax = 16 * MiB
const partBytesMax = MiB
/** Twice what an etcd request may read, which is the largest reply. */
const messageBytesMax = GiB
const queuedBytesMax = 2 * messageBytesMax
const ticksPerTimeout = 4
/** The dialer of an unused link sends a keep-alive this often. The listener closes the link once it has missed two. */
const unusedKeepAliveTicks = 15 * ticksPerTimeout
const noHandshake = 'no handshake; the peer is stalled, requires TLS, or this is not its peer port'
const keepAlive = new Uint8Array(headerBytes)
const spareBytes = 256 * KiB
/** Payloads up to this size share one receive buffer. A new one for each would trigger a full collection every 64 MiB. */
const sharedPayloadBytesMax = 4 * MiB
/** Fixed frames go out before the end of the turn once they take this much. */
const gatheredBytesMax = MiB
const noBytes = Buffer.alloc(0)

/** A reusable buffer for small frames. A connection that cannot send immediately keeps it. */
let spare = Buffer.allocUnsafeSlow(spareBytes)

/** A piece of a payload of `total` bytes. The parts of one payload come in order, and before those of the next. */
interface Part {
  readonly part: Uint8Array
  readonly total: number
}

export class Link {
  onMessage: (message: unknown) => void = () => {}
  /** The payload is valid only during the call. */
  onFixed: (payload: Buffer, checkedBytes: number) => void = () => {}
  /** While this returns true, the peer's silence does not count toward the timeout. */
  isPeerBusy: () => boolean = () => false
  /** Whether a call that either side has made is unanswered. */
  hasCalls: () => boolean = () => true
  isDialer = false
  /** Set once it has been unused for so long that its peer may have lost power unnoticed, until that peer is heard. */
  isInDoubt = false
  /** Resolves to the reason once the link has closed. */
  readonly closed: Promise<Error>
  /** Until the handshake sets this, frames must be small, have no prefix, and traffic does not extend the timeout. */
  isAuthenticated = false
  readonly #connection: Connection
  readonly #header = Buffer.alloc(headerBytes)
  /** The header or the payload, whichever is being received. */
  #target: Buffer = this.#header
  #filledBytes = 0
  /** Dropped at each tick, so that an idle link holds no memory. */
  #receiveBuffer: Buffer = noBytes
  /** The fixed frames that wait for `flush`. This buffer too is dropped at each tick. */
  #gathered: Buffer = noBytes
  #gatheredBytes = 0
  /** The payloads that are sent in parts. `#sentBytes` of the first have been sent. */
  readonly #queue: Buffer[] = []
  #queuedBytes = 0
  #sentBytes = 0
  /** The payload that is arriving in parts. */
  #joined: Buffer = noBytes
  #joinedBytes = 0
  /** Silence is counted in ticks, so that a pause of this process is not blamed on the peer. */
  #silentTicks = 0
  #unusedTicks = 0
  readonly #timer: Timer
  #isClosed = false
  #onClose: (error: Error) => void = () => {}

  constructor(connection: Connection, clock: Clock, timeoutMs: number) {
    this.#connection = connection
    this.closed = new Promise((resolve) => {
      this.#onClose = resolve
    })
    this.#timer = every(clock, timeoutMs / ticksPerTimeout, () => this.#tick())
    connection.onClose = (error) => this.close(error ?? new Error('closed by the peer'))
    connection.onDrain = () => this.#sendParts()
    connection.onData = (bytes, start, end) => {
      try {
        this.#receive(bytes, start, end)
      } catch (error) {
        this.close(error as Error)
      }
    }
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  get hasTimedOut(): boolean {
    return this.#silentTicks > ticksPerTimeout
  }

  /** Closes it as if its peer had been silent for the whole timeout. */
  timeOut(): void {
    this.#silentTicks = ticksPerTimeout + 1
    this.close(new Error(this.isAuthenticated ? 'the peer is not responding' : noHandshake))
  }

  get backlogBytes(): number {
    return this.#connection.pendingBytes
  }

  /**
   * Throws `peer.bad_message` and sends nothing if the message cannot be encoded. Set `mayQueue` only if later messages
   * may overtake this one.
   */
  send(message: unknown, mayQueue = false): void {
    this.#send(message, mayQueue)
    this.#sendParts()
  }

  /**
   * Starts a fixed frame, and returns the checked part of its payload: the length prefix, then zeros. The caller fills
   * that and calls `endFixed`. Throws `peer.bad_message` if the frame is too large.
   */
  beginFixed(checkedBytes: number, attachment?: Uint8Array): Buffer {
    const payloadBytes = attachment === undefined ? checkedBytes : align8(checkedBytes) + attachment.length
    checkSize(payloadBytes, frameBytesMax)
    const start = this.#gatheredBytes + headerBytes
    const end = start + payloadBytes
    if (end > this.#gathered.length) {
      const larger = Buffer.allocUnsafeSlow(Math.min(2 * end, end + gatheredBytesMax))
      this.#gathered.copy(larger, 0, 0, this.#gatheredBytes)
      this.#gathered = larger
    }
    const bytes = this.#gathered
    const attachedAt = end - (attachment?.length ?? 0)
    bytes.fill(0, start, attachedAt)
    if (attachment !== undefined) bytes.set(attachment, attachedAt)
    bytes.writeUInt32LE(payloadBytes, start - headerBytes)
    bytes.writeUInt32LE(checkedBytes, start)
    return bytes.subarray(start, start + checkedBytes)
  }

  endFixed(): void {
    const bytes = this.#gathered
    const start = this.#gatheredBytes + headerBytes
    bytes.writeUInt32LE(crc32(bytes.subarray(start, start + bytes.readUInt32LE(start))), this.#gatheredBytes + 4)
    this.#gatheredBytes = start + bytes.readUInt32LE(this.#gatheredBytes)
    if (this.#gatheredBytes >= gatheredBytesMax) this.flush()
  }

  /** Sends the fixed frames. */
  flush(): void {
    const end = this.#gatheredBytes
    this.#gatheredBytes = 0
    if (end > 0 && !this.#isClosed && this.#write(this.#gathered.subarray(0, end), true)) this.#gathered = noBytes
  }

  #send(message: unknown, mayQueue: boolean): void {
    this.flush()
    if (this.#isClosed) return
    const frame = encodeInto(spare, headerBytes + (this.isAuthenticated ? prefixBytes : 0), message)
    if (this.isAuthenticated) frame.writeUInt32LE(frame.length - headerBytes, headerBytes)
    if (mayQueue && this.backlogBytes + frame.length > directBytesMax) {
      const payload = frame.subarray(headerBytes)
      checkSize(payload.length, Math.min(messageBytesMax, queuedBytesMax - this.#queuedBytes))
      this.#queue.push(frame.buffer === spare.buffer ? Buffer.from(payload) : payload)
      this.#queuedBytes += payload.length
      return
    }
    checkSize(frame.length - headerBytes, frameBytesMax)
    frame.writeUInt32LE(frame.length - headerBytes, 0)
    frame.writeUInt32LE(crc32(frame.subarray(headerBytes)), 4)
    if (this.#write(frame, frame.buffer === spare.buffer)) spare = Buffer.allocUnsafeSlow(spareBytes)
  }

  /** Returns true if the frames lie in a reusable buffer, and the connection has kept it. */
  #write(frames: Buffer, isReusable: boolean): boolean {
    // Behind a backlog, the frames are copied. Otherwise a small frame would keep the whole buffer alive.
    const bytes = this.backlogBytes > 0 && isReusable ? Buffer.from(frames) : frames
    const isOut = this.#connection.send(bytes, 0, bytes.length)
    if (this.backlogBytes > backlogBytesMax) this.close(new Error('the peer is not reading'))
    return !isOut && isReusable && bytes === frames
  }

  #sendParts(): void {
    while (this.#queue.length > 0 && this.backlogBytes < partBytesMax && !this.#isClosed) {
      const payload = this.#queue[0]!
      const part = payload.subarray(this.#sentBytes, this.#sentBytes + partBytesMax)
      this.#sentBytes = (this.#sentBytes + part.length) % payload.length
      if (this.#sentBytes === 0) this.#queuedBytes -= this.#queue.shift()!.length
      this.#send({ part, total: payload.length } satisfies Part, false)
    }
  }

  /** From now on the link sends no keep-alives, and stays open however long it is silent. */
  stopKeepAlives(): void {
    this.#timer.cancel()
  }

  /** Stops framing and hands the connection over. */
  release(): Connection {
    this.#isClosed = true
    this.#timer.cancel()
    return this.#connection
  }

  close(error: Error): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#timer.cancel()
    this.#queue.length = 0
    this.#joined = noBytes
    this.#connection.destroy()
    this.#onClose(error)
  }

  #receive(bytes: Uint8Array, start: number, end: number): void {
    if (this.isAuthenticated) this.#silentTicks = this.#unusedTicks = 0
    this.isInDoubt = false
    while (start < end && !this.#isClosed) {
      const length = Math.min(end - start, this.#target.length - this.#filledBytes)
      this.#target.set(bytes.subarray(start, start + length), this.#filledBytes)
      start += length
      this.#filledBytes += length
      if (this.#filledBytes < this.#target.length) return
      this.#filledBytes = 0
      if (this.#target === this.#header) this.#beginPayload()
      else this.#endPayload()
    }
  }

  #beginPayload(): void {
    const length = this.#header.readUInt32LE(0)
    checkSize(length, this.isAuthenticated ? frameBytesMax : handshakeBytesMax)
    if (length === 0) return
    if (length > sharedPayloadBytesMax) this.#target = Buffer.allocUnsafe(length)
    else {
      if (length > this.#receiveBuffer.length) this.#receiveBuffer = Buffer.allocUnsafe(2 * length)
      this.#target = this.#receiveBuffer.subarray(0, length)
    }
  }

  #endPayload(): void {
    const payload = this.#target
    this.#target = this.#header
    const start = this.isAuthenticated ? prefixBytes : 0
    const end = start > 0 && payload.length >= start ? payload.readUInt32LE(0) : payload.length
    if (end > payload.length || crc32(payload.subarray(0, end)) !== this.#header.readUInt32LE(4))
      throw peerErrors.bad_message({ problem: 'checksum mismatch' })
    if (this.isAuthenticated && end > start && payload[start] >= fixedTagMin) {
      this.onFixed(payload, end)
      return
    }
    if (end < payload.length) throw peerErrors.bad_message({ problem: 'trailing bytes' })
    const message = decode(payload.length > sharedPayloadBytesMax ? payload : Buffer.from(payload), start)
    if (this.isAuthenticated && isPart(message)) this.#join(message)
    else this.onMessage(message)
  }

  #join({ part, total }: Part): void {
    checkSize(total, messageBytesMax)
    if (this.#joinedBytes === 0) this.#joined = Buffer.allocUnsafe(total)
    const payload = this.#joined
    if (total !== payload.length || this.#joinedBytes + part.length > total) {
      throw peerErrors.bad_message({ problem: 'a part does not fit its message' })
    }
    payload.set(part, this.#joinedBytes)
    this.#joinedBytes += part.length
    if (this.#joinedBytes < total) return
    this.#joined = noBytes
    this.#joinedBytes = 0
    this.onMessage(decode(payload, prefixBytes))
  }

  #tick(): void {
    this.#receiveBuffer = noBytes
    if (this.#gatheredBytes === 0) this.#gathered = noBytes
    // The sender of a frame that is still arriving already waits for its answer.
    const isReceiving = this.#target !== this.#header || this.#filledBytes > 0
    if (this.isAuthenticated && !this.hasCalls() && this.backlogBytes === 0 && !isReceiving) this.#tickUnused()
    else this.#keepAlive()
  }

  #keepAlive(): void {
    this.#unusedTicks = 0
    if (this.isPeerBusy()) this.#silentTicks = 0
    this.#silentTicks++
    if (this.hasTimedOut) this.timeOut()
    else if (this.isAuthenticated) this.#connection.send(keepAlive, 0, headerBytes)
  }

  #tickUnused(): void {
    this.#silentTicks = 0
    if (++this.#unusedTicks > ticksPerTimeout) this.isInDoubt = true
    if (this.#unusedTicks % unusedKeepAliveTicks !== 0) return
    if (this.isDialer) this.#connection.send(keepAlive, 0, headerBytes)
    else if (this.#unusedTicks > 2 * unusedKeepAliveTicks) this.timeOut()
  }
}

function isPart(message: unknown): message is Part {
  const { part, total } = Object(message) as Partial<Part>
  return Buffer.isBuffer(part) && Number.isSafeInteger(total)
}

function checkSize(bytes: number, max: number): void {
  if (bytes > max) throw peerErrors.bad_message({ problem: `a frame of ${bytes} bytes exceeds the limit of ${max}` })
}
