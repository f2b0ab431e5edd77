/**
 * The codec interface. Codecs are stateless objects, and applications may define their own.
 *
 * `decode(encode(value))` must equal the value. The store gives an application's codec a copy of the bytes.
 * A key codec must also preserve order: bytes sort as the values do, and only equal values have equal bytes.
 */

import { codecErrors } from './errors.ts'

export interface Codec<Value> {
  /** Appears in error messages. A keyspace also records the names of its codecs. */
  readonly name: string
  /** A returned string is stored as UTF-8. Throws `codecs.cannot_encode` for an unsupported value. */
  encode(value: Value): Uint8Array | string
  /** Decodes `bytes[offset, offset + length)`. Throws `codecs.cannot_decode` for invalid bytes. */
  decode(bytes: Uint8Array, offset: number, length: number): Value
  /**
   * Enables prefix scans. Returns the exclusive upper bound of all keys with an encoded prefix, or undefined if there is
   * none.
   */
  readonly prefixEnd?: (prefix: Uint8Array) => Uint8Array | undefined
  /** Of `tuple`, the form that a partitioned keyspace stores. */
  readonly partitioned?: Codec<Value>
}

/** The name of the key codec of a partitioned keyspace. */
export const partitionedCodec = 'partitioned tuple'

/** The `encode` functions that refuse by themselves what their codec would not restore, and those codecs. */
export const exactEncoders: WeakSet<object> = /* @__PURE__ */ new WeakSet()

export function exact<Value>(codec: Codec<Value>): Codec<Value> {
  exactEncoders.add(codec.encode).add(codec)
  return codec
}

/** Whether this package has made the codec, so that its name says how it behaves. */
export function isBuiltIn(codec: object): boolean {
  return exactEncoders.has(codec)
}

/** The error for a value that a codec does not support. */
export function cannotEncode(codec: string, expected: string, value: unknown, cause?: unknown): Error {
  return codecErrors.cannot_encode({ codec, expected, found: describe(value) }, cause)
}

export function cannotDecode(codec: string, bytes: number, problem: string, cause?: unknown): Error {
  return codecErrors.cannot_decode({ codec, bytes, problem }, cause)
}

/** Describes a value for an error message. Anything but a number is shown as its type, since it may be long or secret. */
function describe(value: unknown): string {
  if (typeof value === 'number' || typeof value === 'bigint') return String(value)
  if (value === null) return 'null'
  return typeof value === 'object' ? (value.constructor?.name ?? 'an object') : typeof value
}
