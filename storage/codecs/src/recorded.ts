/** The codecs that a keyspace has recorded, for tools that do not have the application's definition. */

import type { Codec } from './codec.ts'
import { float64, i32, u32, u64, u64Big } from './numbers.ts'
import { structured } from './structured.ts'
import { bytes, json, utf8 } from './text.ts'
import { partitionedTuple, tuple } from './tuple.ts'

/** The members of a keyspace's stored record that say how its records are encoded. */
export interface RecordedCodecs {
  readonly keyCodec: string
  readonly valueCodec?: string | undefined
}

/** A codec is undefined if only the application has it, as with `msgpack` or a codec of its own. */
export interface KeyspaceCodecs {
  readonly key: Codec<unknown> | undefined
  readonly value: Codec<unknown> | undefined
}

/** A keyspace that has recorded no value codec is read with the default one. */
export function codecsOf({ keyCodec, valueCodec = 'structured' }: RecordedCodecs): KeyspaceCodecs {
  const builtIn: Codec<unknown>[] = [
    utf8,
    bytes,
    tuple(),
    partitionedTuple,
    u32,
    i32,
    u64,
    u64Big,
    float64,
    json,
    structured(),
  ]
  return {
    key: builtIn.find(({ name }) => name === keyCodec),
    value: builtIn.find(({ name }) => name === valueCodec),
  }
}
