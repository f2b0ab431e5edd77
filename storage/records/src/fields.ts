/**
 * Field types. A field reads and writes its bytes in a record that starts at `base`. Spec: docs/formats/records-v1.md
 *
 * Invariant: equal values have equal bytes, and zero bytes are a valid value. Each type is a class of its own, so a call
 * on a known field compiles to a plain load or store.
 */

import { formatUnits, parseBigUnits, scaleMax } from './decimal.ts'

export abstract class Field<Value = unknown> {
  /** Set by `defineTable`, on its own copy of the field. */
  offset = 0
  abstract readonly bytes: number
  /** The type's name, as stored in the catalog. */
  abstract readonly type: string
  /** Describes the valid values, to follow "must be" in an error message. */
  abstract readonly expected: string
  /** Whether the arguments of the type are valid. */
  readonly isValid: boolean = true
  /** Decodes this field of the record that starts at `base`. */
  abstract read(view: DataView, base: number): Value
  /** Returns false for a value that the field cannot hold; its bytes are then unspecified. */
  abstract write(view: DataView, base: number, value: unknown): boolean

  /** Orders two records by this field, as a comparator of `Array.sort` does. */
  compare(left: DataView, leftBase: number, right: DataView, rightBase: number): number {
    const a = this.read(left, leftBase) as number
    const b = this.read(right, rightBase) as number
    return a < b ? -1 : a > b ? 1 : 0
  }
}

const word = 2 ** 32
const isInteger = (value: unknown, min: number, max: number): value is number =>
  Number.isInteger(value) && (value as number) >= min && (value as number) <= max

export class U16Field extends Field<number> {
  readonly bytes = 2
  readonly type = 'u16'
  readonly expected = 'an integer from 0 to 65535'

  read(view: DataView, base: number): number {
    return view.getUint16(base + this.offset, true)
  }

  write(view: DataView, base: number, value: unknown): boolean {
    if (!isInteger(value, 0, 0xffff)) return false
    view.setUint16(base + this.offset, value, true)
    return true
  }
}

export class U32Field extends Field<number> {
  readonly bytes = 4
  readonly type = 'u32'
  readonly expected = 'an integer from 0 to 2^32 - 1'

  read(view: DataView, base: number): number {
    return view.getUint32(base + this.offset, true)
  }

  write(view: DataView, base: number, value: unknown): boolean {
    if (!isInteger(value, 0, word - 1)) return false
    view.setUint32(base + this.offset, value, true)
    return true
  }
}

export class U48Field extends Field<number> {
  readonly bytes = 6
  readonly type = 'u48'
  readonly expected = 'an integer from 0 to 2^48 - 1'

  read(view: DataView, base: number): number {
    return view.getUint32(base + this.offset, true) + view.getUint16(base + this.offset + 4, true) * word
  }

  write(view: DataView, base: number, value: unknown): boolean {
    if (!isInteger(value, 0, 2 ** 48 - 1)) return false
    view.setUint32(base + this.offset, value >>> 0, true)
    view.setUint16(base + this.offset + 4, value / word, true)
    return true
  }
}

export class U53Field extends Field<number> {
  readonly bytes = 8
  readonly type = 'u53'
  readonly expected = 'an integer from 0 to 2^53 - 1'

  read(view: DataView, base: number): number {
    return view.getUint32(base + this.offset, true) + view.getUint32(base + this.offset + 4, true) * word
  }

  write(view: DataView, base: number, value: unknown): boolean {
    if (!isInteger(value, 0, Number.MAX_SAFE_INTEGER)) return false
    view.setUint32(base + this.offset, value >>> 0, true)
    view.setUint32(base + this.offset + 4, value / word, true)
    return true
  }
}

export class U64Field extends Field<bigint> {
  readonly bytes = 8
  readonly type = 'u64'
  readonly expected = 'a bigint from 0 to 2^64 - 1'

  read(view: DataView, base: number): bigint {
    return view.getBigUint64(base + this.offset, true)
  }

  write(view: DataView, base: number, value: unknown): boolean {
    if (typeof value !== 'bigint' || BigInt.asUintN(64, value) !== value) return false
    view.setBigUint64(base + this.offset, value, true)
    return true
  }
}

export class DecimalField extends Field<string> {
  readonly bytes = 8
  readonly type: string
  readonly expected: string
  override readonly isValid: boolean
  readonly scale: number

  constructor(scale: number) {
    super()
    this.scale = scale
    this.type = `decimal(${scale})`
    this.expected = `a decimal string with at most ${scale} decimals that fits in 64 bits`
    this.isValid = isInteger(scale, 0, scaleMax)
  }

  read(view: DataView, base: number): string {
    return formatUnits(view.getBigInt64(base + this.offset, true), this.scale)
  }

  write(view: DataView, base: number, value: unknown): boolean {
    const units = parseBigUnits(value, this.scale)
    if (units === undefined || BigInt.asIntN(64, units) !== units) return false
    view.setBigInt64(base + this.offset, units, true)
    return true
  }

  override compare(left: DataView, leftBase: number, right: DataView, rightBase: number): number {
    const a = leftBase + this.offset
    const b = rightBase + this.offset
    return (
      left.getInt32(a + 4, true) - right.getInt32(b + 4, true) || left.getUint32(a, true) - right.getUint32(b, true)
    )
  }
}

export class EnumField<Name extends string> extends Field<Name> {
  readonly bytes = 1
  readonly type = 'enum'
  readonly expected: string
  override readonly isValid: boolean
  readonly values: readonly Name[]

  constructor(values: readonly Name[]) {
    super()
    this.values = values
    this.expected = `one of ${values.join(', ')}`
    this.isValid = isInteger(values.length, 1, 256) && new Set(values).size === values.length
  }

  read(view: DataView, base: number): Name {
    return this.values[view.getUint8(base + this.offset)]!
  }

  write(view: DataView, base: number, value: unknown): boolean {
    const index = this.values.indexOf(value as Name)
    view.setUint8(base + this.offset, index)
    return index >= 0
  }

  override compare(left: DataView, leftBase: number, right: DataView, rightBase: number): number {
    return left.getUint8(leftBase + this.offset) - right.getUint8(rightBase + this.offset)
  }
}

const textBytesMax = 4096
const scratch = Buffer.alloc(textBytesMax)

export class TextField extends Field<string> {
  readonly bytes: number
  readonly type: string
  readonly expected: string
  override readonly isValid: boolean

  constructor(bytes: number) {
    super()
    this.bytes = bytes
    this.type = `text(${bytes})`
    this.expected = `well-formed text of at most ${bytes} bytes in UTF-8, without NUL`
    this.isValid = isInteger(bytes, 1, textBytesMax)
  }

  read(view: DataView, base: number): string {
    let length = 0
    for (const at = base + this.offset; length < this.bytes; length++) {
      const byte = view.getUint8(at + length)
      if (byte === 0) break
      scratch[length] = byte
    }
    return scratch.toString('utf8', 0, length)
  }

  write(view: DataView, base: number, value: unknown): boolean {
    if (typeof value !== 'string' || value.length > this.bytes) return false
    const start = base + this.offset
    const end = start + this.bytes
    let at = start
    for (let i = 0; i < value.length; i++) {
      const code = value.charCodeAt(i)
      if (code === 0 || code > 0x7f) return writeUtf8(view, start, this.bytes, value)
      view.setUint8(at++, code)
    }
    for (; at + 4 <= end; at += 4) view.setInt32(at, 0)
    for (; at < end; at++) view.setUint8(at, 0)
    return true
  }

  override compare(left: DataView, leftBase: number, right: DataView, rightBase: number): number {
    for (let i = this.offset; i < this.offset + this.bytes; i++) {
      const byte = left.getUint8(leftBase + i)
      const difference = byte - right.getUint8(rightBase + i)
      if (difference !== 0 || byte === 0) return difference
    }
    return 0
  }
}

function writeUtf8(view: DataView, start: number, bytes: number, value: string): boolean {
  if (/[\0\p{Surrogate}]/u.test(value) || Buffer.byteLength(value) > bytes) return false
  const length = scratch.write(value)
  for (let i = 0; i < bytes; i++) view.setUint8(start + i, i < length ? scratch[i]! : 0)
  return true
}

/** Holds the integers from 0 to 65,535. */
export const u16 = (): U16Field => new U16Field()
/** Holds the integers from 0 to 2^32 - 1. */
export const u32 = (): U32Field => new U32Field()
/** Holds milliseconds since 1970 until the year 10889. */
export const u48 = (): U48Field => new U48Field()
/** The unsigned integers that a JavaScript number holds exactly. */
export const u53 = (): U53Field => new U53Field()
/** Holds the integers from 0 to 2^64 - 1, as a `bigint`. */
export const u64 = (): U64Field => new U64Field()
/** A signed 64-bit count of 10^-scale, read and written as a string. */
export const decimal = (scale: number): DecimalField => new DecimalField(scale)
/** Holds one of the given names. */
export const enumOf = <const Name extends string>(...values: readonly Name[]): EnumField<Name> => new EnumField(values)
/** Holds a string of at most `bytes` bytes of UTF-8. */
export const text = (bytes: number): TextField => new TextField(bytes)
