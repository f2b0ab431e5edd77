/**
 * A codec that extends JSON with the built-in types that JSON loses. Spec: docs/formats/keyspaces-v2.md
 *
 * A value that JSON can hold is stored as plain JSON, so this codec also reads what `json` wrote. Any other value is
 * stored as a marker, which no JSON text starts with, and JSON in which every array starts with the name of its type.
 */

import { fromLatin1, toBase64 } from '@orbitkv/bytes/portable'
import { type Codec, cannotDecode, cannotEncode, exact } from './codec.ts'
import { hasOwnClass, isBuffer, textAt, typeOf } from './text.ts'

const name = 'structured'
const marker = '!'
/** Anything deeper is a mistake, such as a circular reference. */
const depthMax = 256
const expected = 'plain objects, arrays, primitive values, Dates, Maps, Sets and Uint8Arrays'

/**
 * A codec for values that may contain Dates, Maps, Sets, Uint8Arrays, Buffers, bigints and undefined, such as `structured<User>()`.
 * It refuses what it cannot restore, such as an instance of a class. The type is not checked at run time.
 */
export function structured<Value>(): Codec<Value> {
  return exact<Value>({ name, encode, decode })
}

function encode(whole: unknown): string {
  let isJson = true
  function tag(type: string, parts: readonly unknown[], depth: number): unknown[] {
    isJson &&= type === 'Array'
    return [type, ...parts.map((part) => pack(part, depth + 1))]
  }
  function pack(value: unknown, depth: number): unknown {
    if (value === null || typeof value === 'string' || typeof value === 'boolean') return value
    if (Object.is(value, -0)) return tag('Number', ['-0'], depth)
    if (Number.isFinite(value)) return value
    if (depth > depthMax) throw cannotEncode(name, `at most ${depthMax} levels of nesting, without cycles`, value)
    const type = typeOf(value)
    if (hasOwnClass(Object(value))) throw cannotEncode(name, expected, value)
    if (type !== 'Object') return tag(type, partsOf(type, value), depth)
    return replaceValues({ ...(value as object) }, (part) => pack(part, depth + 1))
  }
  if (whole === undefined) throw cannotEncode(name, 'a value', whole)
  const packed = pack(whole, 0)
  return isJson ? JSON.stringify(whole) : marker + JSON.stringify(packed)
}

function partsOf(type: string, value: unknown): readonly unknown[] {
  if (type === 'Array' || type === 'Set' || type === 'Map') return [...(value as Iterable<unknown>)]
  if (type === 'Number' || type === 'BigInt') return [String(value)]
  if (type === 'Date') return [Number(value)]
  if (type === 'Uint8Array') return [toBase64(value as Uint8Array), ...(isBuffer(value) ? ['Buffer'] : [])]
  if (type === 'Undefined') return []
  throw cannotEncode(name, expected, value)
}

function decode<Value>(source: Uint8Array, offset: number, length: number): Value {
  const text = textAt(source, offset, length)
  try {
    return (text[0] === marker ? unpack(JSON.parse(text.slice(1))) : JSON.parse(text)) as Value
  } catch (cause) {
    throw cannotDecode(name, length, 'invalid JSON, or an unknown type', cause)
  }
}

function unpack(packed: unknown): unknown {
  if (typeof packed !== 'object' || packed === null) return packed
  if (!Array.isArray(packed)) return replaceValues(packed as Members, unpack)
  const type: unknown = packed[0]
  if (type === 'Date') return new Date(unpack(packed[1]) as number)
  const parts = packed.slice(1).map(unpack) as never[]
  if (type === 'Array') return parts
  if (type === 'Set') return new Set(parts)
  if (type === 'Map') return new Map(parts)
  if (type === 'Number') return Number(parts[0])
  if (type === 'BigInt') return BigInt(parts[0])
  if (type === 'Uint8Array') {
    const bytes = fromLatin1(atob(parts[0]))
    // A browser has no Buffer, and gets the plain bytes.
    return (parts[1] === 'Buffer' && globalThis.Buffer?.from(bytes.buffer)) || bytes
  }
  if (type === 'Undefined') return undefined
  throw new TypeError('unknown type')
}

type Members = Record<string, unknown>

/** Changes the object in place. Each key is its own already, so even `__proto__` is assigned as an ordinary member. */
function replaceValues(object: Members, convert: (value: unknown) => unknown): Members {
  for (const key of Object.keys(object)) if (typeof object[key] !== 'string') object[key] = convert(object[key])
  return object
}
