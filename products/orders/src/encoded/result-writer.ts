/** Writes an `ExecuteResponse` of orders.proto, one result at a time. */

import type { PlainError } from '@orbitkv/routing'
import type { Outcome } from '../commands/draft.ts'
import { codeOf } from '../format/schema.ts'
import { type OrderState, states } from '../types.ts'

const [varint, delimited] = [0, 2]
const tag = (field: number, wireType: number): number => field * 8 + wireType
/** The maximum size of an encoded acknowledgement. It is below 128, so the length prefix takes one byte. */
const ackBytesMax = 64
const typicalAckBytes = 18
const headerBytesMax = 6

export function endOfResult(response: Uint8Array, start: number): number {
  let length = 0
  let at = start + 1
  for (let shift = 0; ; shift += 7) {
    length |= (response[at]! & 0x7f) << shift
    if (response[at++]! < 0x80) break
  }
  return at + length
}

export class ResultWriter {
  #bytes: Buffer
  #at = 0

  constructor(resultCount: number) {
    this.#bytes = Buffer.allocUnsafe(resultCount * typicalAckBytes + ackBytesMax)
  }

  accept(outcome: Outcome): void {
    this.#reserve(ackBytesMax)
    const result = this.#open(1)
    this.#order(outcome.id, outcome.state, outcome.version)
    this.#integer(4, outcome.sequence)
    if (outcome.duplicate) this.#integer(5, 1)
    if (outcome.sellId !== 0) {
      const sell = this.#open(7)
      this.#order(outcome.sellId, outcome.sellState, outcome.sellVersion)
      this.#close(sell)
    }
    this.#close(result)
  }

  reject({ code = '', message, retry = 'no' }: PlainError): void {
    const error = new ResultWriter(0)
    for (const [index, text] of [code, message, retry].entries()) error.#delimited(index + 1, Buffer.from(text))
    const result = new ResultWriter(0)
    result.#delimited(6, error.finish())
    this.#delimited(1, result.finish())
  }

  /** Copies the result that starts at `start` in another response, and returns its end there. */
  copy(response: Uint8Array, start: number): number {
    const end = endOfResult(response, start)
    this.#reserve(end - start)
    for (let from = start; from < end; from++) this.#bytes[this.#at++] = response[from]!
    return end
  }

  finish(): Uint8Array {
    return this.#bytes.subarray(0, this.#at)
  }

  #order(id: number, state: OrderState, version: number): void {
    this.#integer(1, id)
    this.#integer(2, codeOf(states, state) + 1)
    this.#integer(3, version)
  }

  /** Starts a message of less than 128 bytes, and returns where its contents start. */
  #open(field: number): number {
    this.#bytes[this.#at] = tag(field, delimited)
    this.#at += 2
    return this.#at
  }

  #close(start: number): void {
    this.#bytes[start - 1] = this.#at - start
  }

  #delimited(field: number, contents: Uint8Array): void {
    this.#reserve(headerBytesMax + contents.length)
    this.#bytes[this.#at++] = tag(field, delimited)
    this.#varint(contents.length)
    this.#bytes.set(contents, this.#at)
    this.#at += contents.length
  }

  #integer(field: number, value: number): void {
    this.#bytes[this.#at++] = tag(field, varint)
    this.#varint(value)
  }

  #varint(value: number): void {
    const bytes = this.#bytes
    for (; value > 0x7fff_ffff; value = Math.floor(value / 128)) bytes[this.#at++] = (value & 0x7f) | 0x80
    for (; value > 0x7f; value >>>= 7) bytes[this.#at++] = (value & 0x7f) | 0x80
    bytes[this.#at++] = value
  }

  #reserve(bytes: number): void {
    if (this.#at + bytes <= this.#bytes.length) return
    const larger = Buffer.allocUnsafe(2 * (this.#at + bytes))
    this.#bytes.copy(larger, 0, 0, this.#at)
    this.#bytes = larger
  }
}
