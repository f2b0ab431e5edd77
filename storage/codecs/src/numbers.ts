/**
 * Order-preserving codecs for fixed-size numbers. They are big-endian, with the sign bit inverted for signed types, and all
 * bits inverted for negative floats.
 */

import { type Codec, cannotDecode, cannotEncode, exact } from './codec.ts'

/** Scratch space for one number. */
const scratch = new DataView(new ArrayBuffer(8))
const scratchBytes = new Uint8Array(scratch.buffer)

interface Numbers<Value> {
  readonly name: string
  readonly bytes: number
  readonly expected: string
  readonly accepts: (value: unknown) => boolean
  readonly write: (value: Value) => void
  readonly read: () => Value
}

function numbers<Value>({ name, bytes, expected, accepts, write, read }: Numbers<Value>): Codec<Value> {
  return exact({
    name,
    encode(value) {
      if (!accepts(value)) throw cannotEncode(name, expected, value)
      write(value)
      return scratchBytes.slice(0, bytes)
    },
    decode(source, offset, length) {
      if (length !== bytes) throw cannotDecode(name, length, `expected ${bytes}`)
      for (let i = 0; i < bytes; i++) scratchBytes[i] = source[offset + i]
      return read()
    },
  })
}

/** Integers from 0 to 2^32 - 1, in 4 bytes. */
export const u32: Codec<number> = /* @__PURE__ */ numbers({
  name: 'u32',
  bytes: 4,
  expected: 'an integer from 0 to 2^32 - 1',
  accepts: (value) => typeof value === 'number' && value >>> 0 === value,
  write: (value) => scratch.setUint32(0, value),
  read: () => scratch.getUint32(0),
})

/** Integers from -2^31 to 2^31 - 1, in 4 bytes. */
export const i32: Codec<number> = /* @__PURE__ */ numbers({
  name: 'i32',
  bytes: 4,
  expected: 'an integer from -2^31 to 2^31 - 1',
  accepts: (value) => typeof value === 'number' && (value | 0) === value,
  write: (value) => scratch.setInt32(0, value ^ 0x80000000),
  read: () => scratch.getInt32(0) ^ 0x80000000,
})

/** Integers from 0 to 2^53 - 1, in 8 bytes. The encoding is the same as that of `u64Big`. */
export const u64: Codec<number> = /* @__PURE__ */ numbers({
  name: 'u64',
  bytes: 8,
  expected: 'an integer from 0 to 2^53 - 1',
  accepts: (value) => Number.isSafeInteger(value) && (value as number) >= 0,
  write(value) {
    scratch.setUint32(0, Math.floor(value / 2 ** 32))
    scratch.setUint32(4, value >>> 0)
  },
  read() {
    const value = scratch.getUint32(0) * 2 ** 32 + scratch.getUint32(4)
    if (Number.isSafeInteger(value)) return value
    throw cannotDecode('u64', 8, 'the number is 2^53 or more: use u64Big')
  },
})

/** Bigints from 0 to 2^64 - 1, in 8 bytes. */
export const u64Big: Codec<bigint> = /* @__PURE__ */ numbers({
  name: 'u64Big',
  bytes: 8,
  expected: 'a bigint from 0 to 2^64 - 1',
  accepts: (value) => typeof value === 'bigint' && value >= 0n && value < 1n << 64n,
  write: (value) => scratch.setBigUint64(0, value),
  read: () => scratch.getBigUint64(0),
})

/** Any number except NaN, which has no order, in 8 bytes. -0 is stored as 0, because equal values need equal bytes. */
export const float64: Codec<number> = /* @__PURE__ */ numbers({
  name: 'float64',
  bytes: 8,
  expected: 'a number other than NaN',
  accepts: (value) => typeof value === 'number' && !Number.isNaN(value),
  write: floatBytes,
  read() {
    flipFloat(scratch.getUint32(0) < 0x80000000)
    return scratch.getFloat64(0)
  },
})

/** The 8 bytes of a float, which sort in numeric order. They stay valid until the next number is encoded or decoded. */
export function floatBytes(value: number): Uint8Array {
  scratch.setFloat64(0, value + 0)
  flipFloat(value < 0)
  return scratchBytes
}

/** Inverts every bit of a negative number, and only the sign bit of any other. */
function flipFloat(isNegative: boolean): void {
  scratch.setUint32(0, scratch.getUint32(0) ^ (isNegative ? -1 : 0x80000000))
  if (isNegative) scratch.setUint32(4, ~scratch.getUint32(4))
}
