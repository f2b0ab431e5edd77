/**
 * Adds to a counter on its shard, with the functions of the client's and the embedded store's `increment`.
 *
 * The shard reports no error of a codec. It returns the value that it has found, from which the client computes the same sum
 * or error with the key's own type.
 */

import { encodeText } from '@orbitkv/bytes/portable'
import { type Codec, encodeExactly, float64, i32, json, structured, u32, u64, u64Big } from '@orbitkv/codecs'
import { sumOf } from '@orbitkv/store/typed-codec'
import type { Increment } from './messages.ts'

/** The client adds to a longer value, which would hold up the shard's thread and swell the record of a track. */
export const counterBytesMax = 4096

const counterCodecs: readonly Codec<unknown>[] = [u32, i32, u64, u64Big, float64, json, structured()]
const codecsByName = new Map(counterCodecs.map((codec) => [codec.name, codec]))

/** The encoded sum, or undefined if the value cannot be added to. */
export function encodedSum({ codec: name, step }: Increment, value: Uint8Array | undefined): Uint8Array | undefined {
  const codec = codecsByName.get(name)
  if (codec === undefined) return undefined
  try {
    const by = step === '' ? undefined : step.endsWith('n') ? BigInt(step.slice(0, -1)) : Number(step)
    const sum = encodeExactly(codec, sumOf('', codec, '', value && codec.decode(value, 0, value.length), by))
    return typeof sum === 'string' ? encodeText(sum) : sum
  } catch {
    return undefined
  }
}
