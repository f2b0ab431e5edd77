/**
 * A `Reply` that encodes for the Lua VM, so that commands need not know that a script called them.
 *
 * It follows RESP2 conventions unless the script asked for RESP3. It holds one reply at a time: call `begin`, run the
 * command, then read `value`.
 */

import { encodeText } from '@orbitkv/bytes'
import { formatDouble } from '../protocol/doubles.ts'
import type { ProtocolVersion, Reply, SavedMark } from '../protocol/reply.ts'
import { OutputLimitReached } from '../protocol/reply.ts'
import { nilStatus } from './lua-driver.ts'
import { Bytes, valueKinds } from './lua-values.ts'

export class LuaReply implements Reply {
  readonly value = new Bytes()
  isVersion3 = false
  /** It stays false, because a script may catch the errors of its commands. */
  hasFailed = false
  readonly #bytesMax: number
  #marked = 0

  /** A reply larger than `bytesMax` does not fit in the VM and aborts the script. */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  begin(): void {
    this.value.clear()
    this.#marked = 0
  }

  useProtocol(version: ProtocolVersion): void {
    this.isVersion3 = version === 3
  }

  mark(): void {
    this.#marked = this.value.length
  }

  saveMark(): SavedMark {
    return { slices: 0, end: this.#marked }
  }

  restoreMark({ end }: SavedMark): void {
    this.#marked = end
  }

  rewind(): void {
    this.value.length = this.#marked
  }

  ok(): void {
    this.status('OK')
  }

  status(text: string): void {
    this.#text(valueKinds.status, text)
  }

  error(text: string): void {
    this.#text(valueKinds.error, text.replace(/[\r\n]/g, ' '))
  }

  integer(value: number | bigint): void {
    this.value.header(valueKinds.integer, 8)
    this.value.integer(BigInt(value))
  }

  /** The VM converts null to false. With RESP3, a top-level null becomes nil instead. */
  null(): void {
    if (this.isVersion3 && this.value.length === 0) this.status(nilStatus)
    else this.value.header(valueKinds.null, 0)
  }

  nullArray(): void {
    this.null()
  }

  bulk(bytes: Uint8Array, start: number, end: number): void {
    if (this.value.length + end - start > this.#bytesMax) throw new OutputLimitReached()
    this.value.header(valueKinds.bulk, end - start)
    this.value.copy(bytes, start, end)
  }

  bulkText(text: string): void {
    this.#text(valueKinds.bulk, text)
  }

  bulkInteger(value: number | bigint): void {
    this.bulkText(value.toString())
  }

  verbatim(text: string): void {
    if (!this.isVersion3) {
      this.bulkText(text)
      return
    }
    const bytes = encodeText(text)
    this.value.header(valueKinds.verbatim, 4 + 3 + bytes.length)
    this.value.unsigned(3)
    this.value.copy(encodeText('txt'))
    this.value.copy(bytes)
  }

  double(value: number): void {
    if (!this.isVersion3) {
      this.bulkText(formatDouble(value))
      return
    }
    this.value.header(valueKinds.double, 8)
    this.value.double(value)
  }

  doubleText(text: string): void {
    if (this.isVersion3) this.double(Number(text))
    else this.bulkText(text)
  }

  boolean(value: boolean): void {
    if (!this.isVersion3) {
      this.integer(value ? 1 : 0)
      return
    }
    this.value.header(valueKinds.boolean, 1)
    this.value.copy(Uint8Array.of(value ? 1 : 0))
  }

  bigNumber(text: string): void {
    this.#text(this.isVersion3 ? valueKinds.bigNumber : valueKinds.bulk, text)
  }

  array(count: number): void {
    this.value.header(valueKinds.array, count)
  }

  push(count: number): void {
    this.array(count)
  }

  map(count: number): void {
    if (this.isVersion3) this.value.header(valueKinds.map, count)
    else this.array(count * 2)
  }

  set(count: number): void {
    if (this.isVersion3) this.value.header(valueKinds.set, count)
    else this.array(count)
  }

  /** No command that scripts may call uses raw replies. */
  raw(): never {
    throw new TypeError('a raw reply cannot be passed to a script')
  }

  #text(kind: number, text: string): void {
    const bytes = encodeText(text)
    this.value.header(kind, bytes.length)
    this.value.copy(bytes)
  }
}
