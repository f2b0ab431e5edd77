/**
 * The framing of WebSocket (RFC 6455, section 5), for the server and for the client on Node. No extension is negotiated.
 *
 *   u8 final bit, opcode | u8 mask bit, length | u16 or u64 length, if that is 126 or 127 | 4 bytes of key, if masked | payload
 *
 * A key is held as the little-endian word of its four bytes, rotated so that its lowest byte masks the next byte of the payload.
 */

import { allocate } from './bytes.ts'

export const opcodes = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const
export const closeCodes = { protocolError: 1002, noCode: 1005, abnormal: 1006, tooLarge: 1009 } as const
/** The longest header of a frame without a mask. */
export const plainHeaderBytesMax = 10
/** The server hashes the key of a handshake with this text. */
export const handshakeSuffix = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'

const finalBit = 0x80
const maskBit = 0x80
const lengthIn16Bits = 126
const lengthIn64Bits = 127
const keyBytes = 4
/** Shorter spans do not repay the view that reads their words. */
const wordwiseBytesMin = 64
const noBytes: Uint8Array = new Uint8Array(0)

/** One final frame. A client gives the key of its mask. */
export function frameOf(opcode: number, payload: Uint8Array, key?: number): Uint8Array {
  const { length } = payload
  const start = headerBytesOf(length) + (key === undefined ? 0 : keyBytes)
  const frame = allocate(start + length)
  writeHeader(frame, 0, opcode, length)
  frame.set(payload, start)
  if (key === undefined) return frame
  frame[1] |= maskBit
  for (let at = 0; at < keyBytes; at++) frame[start - keyBytes + at] = key >>> (8 * at)
  applyMask(frame, start, frame.length, key)
  return frame
}

/** Makes `bytes[start, end)` a server's binary message, by writing a header before it. Returns where the header starts. */
export function frameInPlace(bytes: Uint8Array, start: number, end: number): number {
  const at = start - headerBytesOf(end - start)
  writeHeader(bytes, at, opcodes.binary, end - start)
  return at
}

function headerBytesOf(length: number): number {
  return length < lengthIn16Bits ? 2 : length < 2 ** 16 ? 4 : plainHeaderBytesMax
}

function writeHeader(bytes: Uint8Array, start: number, opcode: number, length: number): void {
  const count = headerBytesOf(length)
  bytes[start] = finalBit | opcode
  bytes[start + 1] = count === 2 ? length : count === 4 ? lengthIn16Bits : lengthIn64Bits
  for (let at = start + count - 1, rest = length; at > start + 1; at--, rest = Math.floor(rest / 256)) bytes[at] = rest
}

export interface WebSocketEvents {
  /** Gets each whole message and control frame, unmasked. The reader does not use the payload's memory again. */
  onFrame(opcode: number, payload: Uint8Array): void
  /** The peer has broken a rule. Nothing more is read. */
  onFault(closeCode: number, problem: string): void
}

/** Reads a stream in any chunks. Its memory follows the bytes that have arrived, and not the lengths that headers claim. */
export class WebSocketReader {
  readonly #events: WebSocketEvents
  readonly #isMasked: boolean
  readonly #messageBytesMax: number
  #state: 'header' | 'payload' | 'broken' = 'header'
  /** The present frame: its first byte, how much of its header has passed, where its key starts, and what is left. */
  #first = 0
  #headerAt = 0
  #keyStart = 0
  #key = 0
  #payloadLeft = 0
  /** The opcode of the message whose fragments are arriving, or 0. */
  #opcode = 0
  readonly #message = new Payload()
  /** A control frame may come between two fragments. */
  readonly #control = new Payload()

  /** `isMasked` says that the frames are a client's. */
  constructor(events: WebSocketEvents, isMasked: boolean, messageBytesMax: number) {
    this.#events = events
    this.#isMasked = isMasked
    this.#messageBytesMax = messageBytesMax
  }

  /** The bytes of a message that has not fully arrived. */
  get heldBytes(): number {
    return this.#message.length
  }

  read(bytes: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end && this.#state !== 'broken'; ) {
      while (at < end && this.#state === 'header') this.#readHeader(bytes[at++])
      if (this.#state !== 'payload') return
      const isControl = (this.#first & opcodes.close) !== 0
      const isFinal = (this.#first & finalBit) !== 0
      const payload = isControl ? this.#control : this.#message
      const count = Math.min(end - at, this.#payloadLeft)
      this.#key = payload.append(bytes, at, count, isFinal ? this.#payloadLeft : Infinity, this.#key)
      this.#payloadLeft -= count
      at += count
      if (this.#payloadLeft > 0) return
      this.#state = 'header'
      if (!isFinal) continue
      const opcode = isControl ? this.#first & 0xf : this.#opcode
      if (!isControl) this.#opcode = 0
      this.#events.onFrame(opcode, payload.take())
    }
  }

  #readHeader(byte: number): void {
    const at = this.#headerAt++
    if (at === 0) this.#first = byte
    else if (at === 1) {
      const length = byte & ~maskBit
      this.#keyStart = length === lengthIn64Bits ? 10 : length === lengthIn16Bits ? 4 : 2
      this.#payloadLeft = length < lengthIn16Bits ? length : 0
      this.#key = 0
      if ((byte !== length) !== this.#isMasked) this.#fail(closeCodes.protocolError, 'only a client masks its frames')
    } else if (at < this.#keyStart) this.#payloadLeft = this.#payloadLeft * 256 + byte
    else this.#key |= byte << (8 * (at - this.#keyStart))
    const isWhole = at > 0 && this.#headerAt === this.#keyStart + (this.#isMasked ? keyBytes : 0)
    if (isWhole && this.#state === 'header') this.#beginPayload()
  }

  #beginPayload(): void {
    // With a reserved bit, this is no opcode.
    const opcode = this.#first & ~finalBit
    const isControl = opcode >= opcodes.close && opcode <= opcodes.pong
    const isExpected = isControl
      ? opcode !== this.#first && this.#payloadLeft < lengthIn16Bits
      : opcode <= opcodes.binary && (opcode === opcodes.continuation) === (this.#opcode !== 0)
    this.#headerAt = 0
    this.#state = 'payload'
    if (!isExpected) this.#fail(closeCodes.protocolError, `a frame that starts with ${this.#first} is unexpected`)
    else if (isControl) return
    else if (this.#message.length + this.#payloadLeft > this.#messageBytesMax)
      this.#fail(closeCodes.tooLarge, `a message has more than ${this.#messageBytesMax} bytes`)
    else this.#opcode ||= opcode
  }

  #fail(closeCode: number, problem: string): void {
    this.#state = 'broken'
    this.#message.take()
    this.#events.onFault(closeCode, problem)
  }
}

/** The bytes of a message or control frame so far. */
class Payload {
  length = 0
  #bytes = noBytes

  /** Adds `count` bytes, of at most `bytesLeft` that are still to come. Returns the key for the next byte. */
  append(source: Uint8Array, start: number, count: number, bytesLeft: number, key: number): number {
    const from = this.length
    const end = from + count
    if (end > this.#bytes.length) {
      const larger = allocate(Math.min(from + bytesLeft, 2 * end))
      if (from > 0) larger.set(this.#bytes.subarray(0, from))
      this.#bytes = larger
    }
    const bytes = this.#bytes
    if (count >= wordwiseBytesMin) bytes.set(source.subarray(start, start + count), from)
    else for (let at = 0; at < count; at++) bytes[from + at] = source[start + at]
    this.length = end
    return key === 0 ? key : applyMask(bytes, from, end, key)
  }

  take(): Uint8Array {
    const bytes = this.#bytes.length === this.length ? this.#bytes : this.#bytes.subarray(0, this.length)
    this.#bytes = noBytes
    this.length = 0
    return bytes
  }
}

/** Returns the key for the byte at `end`. */
function applyMask(bytes: Uint8Array, start: number, end: number, key: number): number {
  let at = start
  if (end - start >= wordwiseBytesMin) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, end)
    for (; at + 16 <= end; at += 16) {
      view.setInt32(at, view.getInt32(at, true) ^ key, true)
      view.setInt32(at + 4, view.getInt32(at + 4, true) ^ key, true)
      view.setInt32(at + 8, view.getInt32(at + 8, true) ^ key, true)
      view.setInt32(at + 12, view.getInt32(at + 12, true) ^ key, true)
    }
  }
  for (; at < end; at++) {
    bytes[at] ^= key
    key = (key >>> 8) | (key << 24)
  }
  return key
}
