/** Refuses a value that its codec would not restore. Stores and clients encode their values here. */

import { isBytes } from '@orbitkv/base'
import { encodeText, toLatin1 } from '@orbitkv/bytes/portable'
import { type Codec, cannotEncode, exactEncoders } from './codec.ts'
import { hasOwnClass, isBuffer, typeOf } from './text.ts'

/** The built-in codecs check a value while they encode it. Any other has to decode it again. */
export function encodeExactly<Value>(codec: Codec<Value>, value: Value): Uint8Array | string {
  const encoded = codec.encode(value)
  if (exactEncoders.has(codec.encode)) return encoded
  const bytes = isBytes(encoded) ? new Uint8Array(encoded) : encodeText(encoded)
  if (isRestored(value, codec.decode(bytes, 0, bytes.length))) return encoded
  throw cannotEncode(codec.name, 'a value that it restores (convert it, or use the codec structured())', value)
}

/** Whether `copy` has everything that `value` has. It may have further members, such as a codec's defaults. */
export function isRestored(value: unknown, copy: unknown, compared: Set<unknown> = new Set()): boolean {
  if (typeof value !== 'object' || value === null) return value === copy || Object.is(value, copy)
  const type = typeOf(value)
  if (type !== typeOf(copy)) return false
  if (hasOwnClass(value) && value.constructor !== Object(copy).constructor) return false
  if (type === 'Date') return Object.is(Number(value), Number(copy))
  // A codec of plain bytes may be given a Buffer, as `bytes` may. Inside a value, the type of the member would change.
  if (compared.size > 0 && isBuffer(value) && !isBuffer(copy)) return false
  if (type === 'Uint8Array') return toLatin1(value as Uint8Array) === toLatin1(copy as Uint8Array)
  // An object that is being compared already is part of a cycle.
  if (compared.has(value)) return true
  compared.add(value)
  const [parts, copied] = [value, copy].map((one) => (Symbol.iterator in value ? [...Object(one)] : Object(one)))
  const isWhole =
    isRestored(parts.length, copied.length, compared) &&
    Object.keys(parts).every((name) => isRestored(parts[name], copied[name], compared))
  compared.delete(value)
  return isWhole
}
