/** Codecs for strings, raw bytes, JSON, and MessagePack through a library that the caller supplies. */

import { isBytes } from '@orbitkv/base'
import { decodeText, prefixEnd } from '@orbitkv/bytes/portable'
import { type Codec, cannotDecode, cannotEncode, exact } from './codec.ts'

/** Strings, encoded as UTF-8. Keys sort by code point. */
export const utf8: Codec<string> = /* @__PURE__ */ exact({
  name: 'utf8',
  encode(value) {
    assertWellFormed('utf8', value)
    return value
  },
  decode: textAt,
  prefixEnd,
})

/** Raw bytes, stored unchanged. */
export const bytes: Codec<Uint8Array> = /* @__PURE__ */ exact({
  name: 'bytes',
  encode(value) {
    if (isBytes(value)) return value
    throw cannotEncode('bytes', 'a Uint8Array', value)
  },
  // On a Buffer, `source.slice` would return a view instead of a copy.
  decode: (source, offset, length) => Uint8Array.prototype.slice.call(source, offset, offset + length),
  prefixEnd,
})

/** A JSON value. */
export type Json = null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json | undefined }

/**
 * A JSON codec for a given type, such as `jsonOf<User>()`. The type is not checked at run time. It refuses a value that
 * JSON would change, such as a Date, a Map or a Set; `structured` keeps those.
 */
export function jsonOf<Value>(): Codec<Value> {
  return exact<Value>({ name: 'json', encode: encodeJson, decode: decodeJson })
}

function encodeJson(value: unknown): string {
  let text: string | undefined
  try {
    text = JSON.stringify(value)
  } catch (cause) {
    throw cannotEncode('json', 'a JSON-serializable value', value, cause)
  }
  if (text === undefined) throw cannotEncode('json', 'a JSON-serializable value', value)
  if (mayBeLost(value)) refuseLosses(value)
  return text
}

function decodeJson<Value>(source: Uint8Array, offset: number, length: number): Value {
  const text = textAt(source, offset, length)
  try {
    return JSON.parse(text) as Value
  } catch (cause) {
    throw cannotDecode('json', length, 'invalid JSON', cause)
  }
}

/** Most members are strings and finite numbers, which this test spares a call of `refuseLosses`. */
function mayBeLost(value: unknown): boolean {
  return typeof value !== 'string' && typeof value !== 'boolean' && value !== null && !Number.isFinite(value)
}

/** Visits only what `JSON.stringify` has visited, so it meets no cycle. */
function refuseLosses(value: unknown): void {
  if (typeof value !== 'object' || value === null)
    throw lossOf(typeof value === 'number' || value === undefined ? String(value) : `a ${typeof value}`)
  const isArray = Array.isArray(value)
  if (value.constructor !== (isArray ? Array : Object)) {
    if (!isArray && typeOf(value) !== 'Object') throw lossOf(`a ${typeOf(value)}`)
    if (hasOwnClass(value)) throw lossOf('an instance of a class')
  }
  if ('toJSON' in value && typeof value.toJSON === 'function') throw lossOf('an object with toJSON')
  if (isArray) {
    for (const item of value) if (mayBeLost(item)) refuseLosses(item)
  } else {
    for (const name in value) {
      // biome-ignore lint/suspicious/noPrototypeBuiltins: V8 removes this test from a for-in loop, but not Object.hasOwn
      if (!Object.prototype.hasOwnProperty.call(value, name)) continue
      const member: unknown = value[name as keyof object]
      // A member that is left out reads as undefined again.
      if (mayBeLost(member) && member !== undefined) refuseLosses(member)
    }
  }
}

function lossOf(what: string): Error {
  return new TypeError(`the codec json does not keep ${what}; convert it, or use the codec structured()`)
}

/** Whether a value is a Node Buffer, whose methods differ from those of a plain Uint8Array. */
export function isBuffer(value: unknown): boolean {
  return globalThis.Buffer?.isBuffer(value) === true
}

/** Whether an object has no class, in any realm. */
export function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** Whether an object has a class that a program has declared, such as a subclass of Map. A Buffer counts as plain bytes. */
export function hasOwnClass(value: object): boolean {
  return !isBytes(value) && !isPlain(typeOf(value) === 'Object' ? value : Object(Object.getPrototypeOf(value)))
}

/** The built-in type of a value, such as `Date`, in any realm. Instances of a program's classes have `Object`. */
export function typeOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1)
}

/** Any JSON value. Use `jsonOf` to give the values a type. */
export const json: Codec<Json> = /* @__PURE__ */ jsonOf<Json>()

/** The interface that `msgpack` needs from a library, such as `new Packr()` from msgpackr. */
export interface MessagePack {
  /** Encodes a value as MessagePack. */
  pack(value: unknown): Uint8Array
  /** Decodes what `pack` returned. */
  unpack(bytes: Uint8Array): unknown
}

/** The `decode` functions that copy their bytes themselves. */
export const decodesCopy: WeakSet<object> = /* @__PURE__ */ new WeakSet()

/** A MessagePack codec that uses the given library. The type is not checked at run time. */
export function msgpack<Value>(library: MessagePack): Codec<Value> {
  const codec: Codec<Value> = {
    name: 'msgpack',
    encode(value) {
      if (value === undefined) throw cannotEncode('msgpack', 'a value', value)
      try {
        return library.pack(value)
      } catch (cause) {
        throw cannotEncode('msgpack', 'a MessagePack-serializable value', value, cause)
      }
    },
    decode(source, offset, length) {
      try {
        // Copy first, because libraries return binary values as views of their input.
        return library.unpack(bytes.decode(source, offset, length)) as Value
      } catch (cause) {
        throw cannotDecode('msgpack', length, 'invalid MessagePack', cause)
      }
    },
  }
  decodesCopy.add(codec.decode)
  return codec
}

/** A lone surrogate has no UTF-8 encoding, so two different keys would get the same bytes. */
export function assertWellFormed(codec: string, value: unknown): asserts value is string {
  if (typeof value !== 'string') throw cannotEncode(codec, 'text', value)
  // Every supported Node version has this method, but the configured type library does not.
  const isWellFormed = (value as unknown as { isWellFormed(): boolean }).isWellFormed()
  if (!isWellFormed) throw cannotEncode(codec, 'text without lone surrogates', value)
}

/** Above this length, the native decoder is faster than a loop. */
const asciiLoopBytesMax = 24

export function textAt(source: Uint8Array, offset: number, length: number): string {
  if (length <= asciiLoopBytesMax) {
    let text = ''
    const end = offset + length
    for (let at = offset; at < end; at++) {
      const byte = source[at]
      if (byte > 0x7f) return decodeText(source.subarray(offset, end))
      text += String.fromCharCode(byte)
    }
    return text
  }
  return decodeText(source.subarray(offset, offset + length))
}
