/** Sequential writing and bounds-checked reading of big-endian fields. A blob is a u32 length and that many bytes. */

import { decodeText, encodeTextInto, utf8BytesPerCharMax } from '@orbitkv/bytes/portable'
import { readErrors } from './malformed.ts'

const capacityMin = 256

/** Node's pool saves an allocation and the zeroing. Only bytes that were written are ever handed out. */
export function allocate(bytes: number): Uint8Array {
  const pooled = globalThis.Buffer?.allocUnsafe(bytes)
  return pooled === undefined ? new Uint8Array(bytes) : new Uint8Array(pooled.buffer, pooled.byteOffset, bytes)
}

export class ByteWriter {
  length = 0
  /** Its memory, which is replaced when it grows. */
  declare bytes: Uint8Array

  constructor(capacity: number = capacityMin) {
    this.bytes = allocate(capacity)
  }

  /** A view, which later writes leave unchanged. */
  written(start = 0, end: number = this.length): Uint8Array {
    return this.bytes.subarray(start, end)
  }

  /** Starts again in the same memory, which changes the views that were taken. */
  clear(): void {
    this.length = 0
  }

  u8(value: number): void {
    this.#reserve(1)
    this.bytes[this.length++] = value
  }

  u32(value: number): void {
    this.#reserve(4)
    this.#setU32(this.length, value)
    this.length += 4
  }

  /** A safe integer. */
  u64(value: number): void {
    this.u32(Math.floor(value / 2 ** 32))
    this.u32(value >>> 0)
  }

  raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    this.bytes.set(bytes, this.length)
    this.length += bytes.length
  }

  /** Text is written as UTF-8. */
  blob(value: Uint8Array | string): void {
    if (typeof value !== 'string') {
      this.u32(value.length)
      this.raw(value)
      return
    }
    this.#reserve(4 + utf8BytesPerCharMax * value.length)
    const bytes = encodeTextInto(value, this.bytes, this.length + 4)
    this.#setU32(this.length, bytes)
    this.length += 4 + bytes
  }

  #setU32(offset: number, value: number): void {
    const bytes = this.bytes
    bytes[offset] = value >>> 24
    bytes[offset + 1] = value >>> 16
    bytes[offset + 2] = value >>> 8
    bytes[offset + 3] = value
  }

  #reserve(bytes: number): void {
    if (this.length + bytes <= this.bytes.length) return
    const larger = allocate(Math.max(4 * this.length, this.length + bytes + capacityMin))
    larger.set(this.written())
    this.bytes = larger
  }
}

export class ByteReader {
  declare protected readonly bytes: Uint8Array
  protected offset = 0
  readonly #buffer: ArrayBufferLike
  readonly #bufferOffset: number

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
    this.#buffer = bytes.buffer
    this.#bufferOffset = bytes.byteOffset
  }

  get isAtEnd(): boolean {
    return this.offset === this.bytes.length
  }

  u8(): number {
    return this.bytes[this.#take(1)]!
  }

  u32(): number {
    const bytes = this.bytes
    const at = this.#take(4)
    return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
  }

  u64(): number {
    const value = this.u32() * 2 ** 32 + this.u32()
    if (value > Number.MAX_SAFE_INTEGER) throw readErrors.malformed({ problem: 'a number is not below 2^53' })
    return value
  }

  /** A view of the input. */
  blob(): Uint8Array {
    const length = this.u32()
    return new Uint8Array(this.#buffer, this.#bufferOffset + this.#take(length), length)
  }

  #take(bytes: number): number {
    const start = this.offset
    if (bytes > this.bytes.length - start) throw readErrors.malformed({ problem: 'it ends inside a field' })
    this.offset += bytes
    return start
  }
}

export function decodeJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decodeText(bytes))
  } catch (cause) {
    throw readErrors.malformed({ problem: 'a field is not JSON' }, cause)
  }
}

export function decodeShortText(bytes: Uint8Array): string {
  return isShortAscii(bytes) ? String.fromCharCode.apply(null, bytes as unknown as number[]) : decodeText(bytes)
}

/** Most names are, and calling the decoder costs more than this check. */
function isShortAscii(bytes: Uint8Array): boolean {
  if (bytes.length > 256) return false
  for (let at = 0; at < bytes.length; at++) if (bytes[at]! > 0x7f) return false
  return true
}
