/**
 * Builders for Parquet columns. Values are written directly in their page encoding, so none is allocated as an object.
 */

import { assert, KiB } from '@orbitkv/base'
import { formatUnits } from '@orbitkv/records'
import type { Amount } from '../commands/amounts.ts'
import { copyWords, padded, viewOfBytes } from '../format/schema.ts'

export type ParquetColumn = IntegerColumn | TextColumn | DictionaryColumn

const [zero, point] = [0x30, 0x2e]
const lengthBytes = 4
const int32Max = 2 ** 31 - 1
/** A look-up decompresses one page of each column. */
export const pageRows = 256

class Pages {
  count = 0
  protected bytes = Buffer.allocUnsafeSlow(4 * KiB)
  protected view = viewOfBytes(this.bytes)
  protected end = 0
  readonly #starts: number[] = []

  /** Returns pages of `pageRows` values, or one page with all. */
  pages(isPaged: boolean): Uint8Array[] {
    if (!isPaged) return [this.bytes.subarray(0, this.end)]
    return this.#starts.map((start, index) => this.bytes.subarray(start, this.#starts[index + 1] ?? this.end))
  }

  /** Makes room for one more value, and returns the offset at which to write it. */
  protected begin(bytesMax: number): number {
    if (this.end + bytesMax > this.bytes.length) {
      const larger = Buffer.allocUnsafeSlow(4 * (this.end + bytesMax))
      this.bytes.copy(larger, 0, 0, this.end)
      this.bytes = larger
      this.view = viewOfBytes(larger)
    }
    if (this.count++ % pageRows === 0) this.#starts.push(this.end)
    return this.end
  }
}

/** `INT64` in the encoding `PLAIN`. */
export class IntegerColumn extends Pages {
  min = Number.POSITIVE_INFINITY
  max = Number.NEGATIVE_INFINITY

  add(value: number): void {
    const at = this.begin(8)
    this.view.setUint32(at, value >>> 0, true)
    this.view.setInt32(at + 4, Math.floor(value / 2 ** 32), true)
    this.end = at + 8
    if (value < this.min) this.min = value
    if (value > this.max) this.max = value
  }
}

/** `STRING` in the encoding `PLAIN`: a u32 length before each text. */
export class TextColumn extends Pages {
  add(text = ''): void {
    const at = this.begin(lengthBytes + 3 * text.length)
    this.#finish(at, this.bytes.write(text, at + lengthBytes))
  }

  /** Adds a text from an order record, where it is padded to whole words. */
  addStored(source: DataView, start: number, bytes: number): void {
    const at = this.begin(lengthBytes + padded(bytes))
    copyWords(source, start, start + bytes, this.view, at + lengthBytes)
    this.#finish(at, bytes)
  }

  /** Adds an amount, in the same form as `formatUnits`. */
  addAmount(units: Amount, scale: number): void {
    if (typeof units === 'number' && units >= 0 && units <= int32Max) this.#addDigits(units | 0, scale)
    else this.add(formatUnits(units, scale))
  }

  #addDigits(units: number, scale: number): void {
    for (; scale > 0 && units % 10 === 0; scale--) units = (units / 10) | 0
    let digits = 1
    for (let rest = units; rest >= 10; rest = (rest / 10) | 0) digits++
    const length = scale === 0 ? digits : Math.max(digits, scale + 1) + 1
    const at = this.begin(lengthBytes + length)
    const { bytes } = this
    for (let written = 0; written < length; written++) {
      const isPoint = written === scale && scale > 0
      bytes[at + lengthBytes + length - 1 - written] = isPoint ? point : zero + (units % 10)
      if (!isPoint) units = (units / 10) | 0
    }
    this.#finish(at, length)
  }

  #finish(at: number, length: number): void {
    this.view.setUint32(at, length, true)
    this.end = at + lengthBytes + length
  }
}

/** `STRING` with few different values, in the encoding `RLE_DICTIONARY`. */
export class DictionaryColumn extends Pages {
  readonly values: string[] = []

  add(value: string): void {
    const { values } = this
    let index = 0
    while (index < values.length && values[index] !== value) index++
    if (index === values.length) assert(values.push(value) <= 256, 'an index of the dictionary is one byte')
    const at = this.begin(1)
    this.bytes[at] = index
    this.end = at + 1
  }

  dictionaryPage(): Uint8Array {
    const texts = new TextColumn()
    for (const value of this.values) texts.add(value)
    return texts.pages(false)[0]!
  }

  override pages(isPaged: boolean): Uint8Array[] {
    return super.pages(isPaged).map((indexes) => {
      const header = Uint8Array.from(indexPageHeader(indexes.length))
      return Buffer.concat([header, indexes], header.length + 8 * Math.ceil(indexes.length / 8))
    })
  }
}

/**
 * Starts a page of dictionary indexes in Parquet's RLE/bit-packed format: one byte for the bit width (always 8), and a
 * varint with the number of groups. The indexes follow in groups of eight.
 */
export function indexPageHeader(rowCount: number): number[] {
  const header = [8]
  let varint = 2 * Math.ceil(rowCount / 8) + 1
  for (; varint > 0x7f; varint >>>= 7) header.push((varint & 0x7f) | 0x80)
  return [...header, varint]
}
