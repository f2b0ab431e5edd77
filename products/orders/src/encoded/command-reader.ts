/**
 * Reads the commands of an `ExecuteRequest` (orders.proto) without copying. A string field is kept as its start and end
 * offsets in the request.
 *
 * The node that authorizes the caller and the shard that runs the commands both use this reader, so they cannot
 * interpret a request differently.
 */

import { ordersErrors } from '../errors.ts'

const [varint, fixed64, delimited, fixed32] = [0, 1, 2, 5]

/** Field numbers of `Command`. */
export const fields = {
  type: 1,
  instrument: 2,
  id: 3,
  clientOrderId: 4,
  user: 5,
  side: 6,
  price: 7,
  quantity: 8,
  version: 9,
  expiresAt: 10,
  data: 11,
  tradeId: 12,
  buyId: 13,
  sellId: 14,
  buyVersion: 15,
  sellVersion: 16,
  reportId: 17,
  allowLate: 18,
} as const

const fieldCount = fields.allowLate + 1
const textFields = (
  ['instrument', 'clientOrderId', 'user', 'price', 'quantity', 'data', 'tradeId', 'reportId'] as const
).reduce((bits, name) => bits | (1 << fields[name]), 0)
const commandTag = 1 * 8 + delimited
const atomicTag = 2 * 8 + varint

/** A cache of instrument names, indexed by a hash of their bytes, which avoids allocating a string per command. */
const names = new Array<string>(1024).fill('')

const malformed = (): Error => ordersErrors.bad_request({ field: 'the request', expected: 'valid protobuf' })

export class CommandReader {
  readonly bytes: Uint8Array
  /** The request's `atomic` field. It is known only after the last command has been read. */
  isAtomic = false
  /** The position of the current command in the request, including its tag and length. */
  start = 0
  end = 0
  /** The number of an unknown field in the current command, or 0 if there is none. */
  unknownField = 0
  /** A bit for each field that the command has. */
  #present = 0
  /** These arrays are indexed by field number. They hold the values of integers and the offsets of strings. */
  readonly #integers = new Float64Array(fieldCount)
  readonly #starts = new Int32Array(fieldCount)
  readonly #ends = new Int32Array(fieldCount)
  #at = 0

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
  }

  /** Moves to the next command; false after the last. Throws `orders.bad_request`. */
  next(): boolean {
    const { length } = this.bytes
    while (this.#at < length) {
      this.start = this.#at
      const tag = this.#uint31()
      if (tag === commandTag) {
        this.#readCommand(this.#endOfField(length))
        return true
      }
      if (tag !== atomicTag) throw unknownField('ExecuteRequest', tag >>> 3)
      this.isAtomic = this.#varint() !== 0
    }
    return false
  }

  has(field: number): boolean {
    return (this.#present & (1 << field)) !== 0
  }

  integer(field: number): number | undefined {
    return this.has(field) ? this.#integers[field] : undefined
  }

  /** Copies a string field into `input`, if the command has that field. */
  copy(field: number, input: { setBytes(source: Uint8Array, start: number, end: number): void }): void {
    if (this.has(field)) input.setBytes(this.bytes, this.#starts[field]!, this.#ends[field]!)
  }

  textEquals(field: number, text: Uint8Array): boolean {
    const start = this.#starts[field]!
    if (this.#ends[field]! - start !== text.length) return false
    for (let i = 0; i < text.length; i++) if (this.bytes[start + i] !== text[i]) return false
    return true
  }

  instrument(): string {
    if (!this.has(fields.instrument)) return ''
    const { bytes } = this
    const start = this.#starts[fields.instrument]!
    const end = this.#ends[fields.instrument]!
    let hash = 0
    for (let at = start; at < end; at++) hash = (hash * 31 + bytes[at]!) & (names.length - 1)
    const cached = names[hash]!
    let same = 0
    while (same < cached.length && cached.charCodeAt(same) === bytes[start + same]) same++
    if (same === cached.length && same === end - start) return cached
    // Valid names are ASCII and shorter than 64 bytes, so this conversion preserves them.
    names[hash] = String.fromCharCode(...bytes.subarray(start, Math.min(end, start + 64)))
    return names[hash]
  }

  #readCommand(end: number): void {
    let present = 0
    this.end = end
    this.unknownField = 0
    while (this.#at < end) {
      const tag = this.#uint31()
      const field = tag >> 3
      if (field === 0) throw malformed()
      if (field >= fieldCount) {
        this.#skip(field, tag & 7, end)
        continue
      }
      const isText = ((textFields >> field) & 1) === 1
      if ((tag & 7) !== (isText ? delimited : varint)) throw malformed()
      present |= 1 << field
      if (isText) {
        const textEnd = this.#endOfField(end)
        this.#starts[field] = this.#at
        this.#ends[field] = this.#at = textEnd
      } else this.#integers[field] = this.#varint()
    }
    this.#present = present
    if (this.#at !== end) throw malformed()
  }

  /** Reads the length prefix of a string or message and returns its end offset, which must not exceed `endMax`. */
  #endOfField(endMax: number): number {
    const length = this.#uint31()
    if (length > endMax - this.#at) throw malformed()
    return this.#at + length
  }

  /** Reads a tag or a length. Nearly all take one byte. */
  #uint31(): number {
    const byte = this.bytes[this.#at]!
    if (byte < 0x80) {
      this.#at++
      return byte
    }
    const value = this.#varint()
    if (value > 0x7fff_ffff) throw malformed()
    return value | 0
  }

  #skip(field: number, wireType: number, endMax: number): void {
    this.unknownField = field
    if (wireType === varint) this.#varint()
    else if (wireType === delimited) this.#at = this.#endOfField(endMax)
    else if (wireType === fixed64 || wireType === fixed32) this.#at += wireType === fixed64 ? 8 : 4
    else throw malformed()
  }

  /** Reads an unsigned varint, rounded above 2^53. A negative integer therefore reads as too large for every field. */
  #varint(): number {
    const { bytes } = this
    let value = 0
    for (let weight = 1; this.#at < bytes.length && weight <= 2 ** 63; weight *= 128) {
      const byte = bytes[this.#at++]!
      value += (byte & 0x7f) * weight
      if (byte < 0x80) return value
    }
    throw malformed()
  }
}

/** The error for an unknown field. Such a field is rejected, because a newer client may depend on its effect. */
export function unknownField(message: string, number: number): Error {
  return ordersErrors.bad_request({
    field: `field ${number} of ${message}`,
    expected: 'absent: this server does not know it',
  })
}
