/** Separates the store's memory from codecs that an application has written. */

import { isBytes } from '@orbitkv/base'
import type { Codec } from './codec.ts'
import { float64, i32, u32, u64, u64Big } from './numbers.ts'
import { structured } from './structured.ts'
import { bytes, decodesCopy, json, utf8 } from './text.ts'
import { partitionedTuple, tuple } from './tuple.ts'

/** Returns a codec whose values share no memory with the store. The built-in ones need no copy for that. */
export function isolated<Value>(codec: Codec<Value>): Codec<Value> {
  const builtIn: Codec<unknown>[] = [
    utf8,
    json,
    structured(),
    tuple(),
    partitionedTuple,
    bytes,
    u32,
    u64,
    u64Big,
    i32,
    float64,
  ]
  if (decodesCopy.has(codec.decode) || builtIn.some(({ decode }) => decode === codec.decode)) return codec
  return {
    name: codec.name,
    encode(value) {
      const encoded = codec.encode(value)
      return isBytes(encoded) ? new Uint8Array(encoded) : encoded
    },
    decode: (source, offset, length) => codec.decode(bytes.decode(source, offset, length), 0, length),
    ...(codec.prefixEnd !== undefined && { prefixEnd: codec.prefixEnd.bind(codec) }),
  }
}
