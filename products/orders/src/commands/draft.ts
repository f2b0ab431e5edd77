/**
 * The executor's input and output: a decoded command (the draft) and its outcome. Instances are reused, so a batch is
 * decoded from objects (commands.ts) or from bytes without allocation.
 *
 * No setter throws: an invalid value is remembered, and the executor rejects the command.
 */

import { isUtf8 } from 'node:buffer'
import type { PlainError } from '@orbitkv/routing'
import { type CommandType, limits, type OrderState, type Side } from '../types.ts'
import { type Amount, amountOf, rescale } from './amounts.ts'

export interface CommandBatch {
  /**
   * Decodes the next command into the cleared draft; returns false after the last. An `orders.*` error rejects the
   * command.
   */
  read(command: CommandDraft): boolean
  /** Either `accept` or `reject` is called for each command, in order. Later commands may have been read by then. */
  accept(outcome: Outcome): void
  reject(error: PlainError): void
}

/** A mutable `Ack`. The executor reuses it, so it is valid only until the next command. */
export class Outcome {
  id = 0
  state: OrderState = 'open'
  version = 0
  sequence = 0
  duplicate = false
  /** The id of a trade's sell order, and 0 for other commands. */
  sellId = 0
  sellState: OrderState = 'open'
  sellVersion = 0
}

/**
 * A decoded command that has not been validated yet. Absent numbers are undefined, and the executor checks their
 * ranges.
 */
export class CommandDraft {
  type: CommandType | undefined = undefined
  instrument = ''
  /** For a trade, `id` and `version` refer to the buy order. */
  id: number | undefined = undefined
  version: number | undefined = undefined
  sellId: number | undefined = undefined
  sellVersion: number | undefined = undefined
  side: Side | undefined = undefined
  expiresAt: number | undefined = undefined
  /** An operator has named an order by its id and no user, so the order may be anybody's. */
  isForAnyUser = false
  allowLate = false
  readonly user = new TextInput('user', limits.userBytesMax)
  readonly clientOrderId = new TextInput('clientOrderId', limits.clientOrderIdBytesMax)
  readonly tradeId = new TextInput('tradeId', limits.tradeIdBytesMax)
  readonly reportId = new TextInput('reportId', limits.reportIdBytesMax)
  readonly data = new TextInput('data', limits.dataBytesMax)
  readonly price = new DecimalInput()
  readonly quantity = new DecimalInput()

  clear(): void {
    this.type = this.side = undefined
    this.id = this.version = this.sellId = this.sellVersion = this.expiresAt = undefined
    this.instrument = ''
    this.isForAnyUser = this.allowLate = false
    this.user.length =
      this.clientOrderId.length =
      this.tradeId.length =
      this.reportId.length =
      this.data.length =
        absent
    this.price.scale = this.quantity.scale = absent
  }
}

const absent = -1
const invalid = -2

/** A text field of a command: well-formed UTF-8 without NUL, padded with zeros to a multiple of four bytes. */
export class TextInput {
  readonly field: string
  readonly bytesMax: number
  readonly view: DataView
  /** The length in bytes. Negative if the text is absent or invalid. */
  length = absent
  readonly #bytes: Uint8Array

  constructor(field: string, bytesMax: number) {
    this.field = field
    this.bytesMax = bytesMax
    this.#bytes = new Uint8Array(bytesMax + 4)
    this.view = new DataView(this.#bytes.buffer)
  }

  get isGiven(): boolean {
    return this.length !== absent
  }

  setString(text: unknown): void {
    this.length = text === undefined ? absent : invalid
    if (typeof text !== 'string' || text.length > this.bytesMax) return
    const target = this.#bytes
    let length = 0
    for (; length < text.length; length++) {
      const code = text.charCodeAt(length)
      if (code === 0 || code > 0x7f) break
      target[length] = code
    }
    if (length === text.length) this.#end(length)
    else this.#setUnicode(text)
  }

  setBytes(source: Uint8Array, start: number, end: number): void {
    this.length = invalid
    if (end - start > this.bytesMax) return
    const target = this.#bytes
    let allBits = 0
    for (let i = start; i < end; i++) {
      const byte = source[i]!
      if (byte === 0) return
      allBits |= byte
      target[i - start] = byte
    }
    if (allBits <= 0x7f || isUtf8(source.subarray(start, end))) this.#end(end - start)
  }

  #setUnicode(text: string): void {
    if (/\p{Surrogate}/u.test(text)) return
    const bytes = Buffer.from(text)
    this.setBytes(bytes, 0, bytes.length)
  }

  #end(length: number): void {
    this.view.setInt32(length, 0)
    this.length = length
  }
}

const decimalBytesMax = 64
const [zero, nine, point, minus] = [0x30, 0x39, 0x2e, 0x2d]
const scratch = new Uint8Array(decimalBytesMax)

/** A decimal such as `12.5` or `-3`, held as an integer and a scale. */
export class DecimalInput {
  digits: Amount = 0
  /** The number of digits after the point. Negative if the decimal is absent or malformed. */
  scale = absent

  get isGiven(): boolean {
    return this.scale !== absent
  }

  /** Returns the value in units of 10^-scale, or undefined if it is absent, malformed or has too many decimals. */
  unitsAt(scale: number): Amount | undefined {
    return this.scale < 0 ? undefined : rescale(this.digits, this.scale, scale)
  }

  setString(text: unknown): void {
    this.scale = text === undefined ? absent : invalid
    if (typeof text !== 'string' || text.length > decimalBytesMax) return
    for (let i = 0; i < text.length; i++) scratch[i] = Math.min(text.charCodeAt(i), 0xff)
    this.setBytes(scratch, 0, text.length)
  }

  setBytes(source: Uint8Array, start: number, end: number): void {
    this.scale = invalid
    const first = source[start] === minus ? start + 1 : start
    if (first >= end || end - start > decimalBytesMax) return
    let pointAt = end
    for (let i = first; i < end; i++) {
      const code = source[i]!
      if (code === point && pointAt === end && i > first && i < end - 1) pointAt = i
      else if (code < zero || code > nine) return
    }
    while (end > pointAt + 1 && source[end - 1] === zero) end--
    let digits = 0
    // `digits` loses precision only above 2^53 and never decreases, so the check below detects any rounding.
    for (let i = first; i < end; i++) if (i !== pointAt) digits = digits * 10 + (source[i]! - zero)
    if (digits <= Number.MAX_SAFE_INTEGER) this.digits = first === start ? digits : 0 - digits
    else this.digits = amountOf(BigInt(String.fromCharCode(...source.subarray(start, end)).replace('.', '')))
    this.scale = Math.max(end - pointAt - 1, 0)
  }
}
