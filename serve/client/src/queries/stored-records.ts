/** The writes of a typed keyspace that need its records as they are stored, without defaults. */

import { deepCopy, drops, migrateAll, updated } from '@orbitkv/store/typed-queries'
import type { MigrateOptions } from '@orbitkv/store/typed-rules'
import type { Operation } from '../encoding.ts'
import { type RemoteKeyspace, TypedReader } from '../keyspace.ts'
import type { Bytes } from '../types.ts'

export function asStored<Key, Value>({
  declaration,
  codecs,
  raw,
}: RemoteKeyspace<Key, Value>): TypedReader<Key, Value> {
  return new TypedReader(declaration, { key: codecs.key, value: codecs.value }, raw)
}

export function migrate<Key, Value>(
  handle: RemoteKeyspace<Key, Value>,
  change: (value: never, key: Key) => Value | undefined,
  options: MigrateOptions | undefined,
): Promise<number> {
  return migrateAll(handle, asStored(handle), change, options)
}

/** Returns undefined for a put whose `output` has every field of its `value`. */
export function passing<Key, Value>(
  handle: RemoteKeyspace<Key, Value>,
  key: Key,
  value: Value,
  output: Value,
): Operation['passing'] {
  if (!drops(value, output)) return undefined
  const passed = deepCopy(value, output)
  const over = (bytes: Uint8Array): Bytes => {
    const stored = asStored(handle).decodeValue(key, bytes)
    return handle.encodeValue(key, updated(handle.codecs.schema!, handle.name, key, stored, passed, true) as Value)
  }
  return () => over
}
