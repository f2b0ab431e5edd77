/** Counts, pages and clears the keys of a typed keyspace. */

import { checkClearing, checkListing, clearAll, countOf, pageOf } from '@orbitkv/store/typed-queries'
import { encodedBounds, type PageCursor, type TypedPage, type TypedRange } from '@orbitkv/store/typed-rules'
import { writeAtomically } from '../atomic-write.ts'
import { deleteOperation, toBytes } from '../encoding.ts'
import type { TypedReader } from '../keyspace.ts'
import { fixedScansMax } from '../limits.ts'
import type { RangeOptions, ReadOptions } from '../types.ts'
import { RemoteWriter } from '../writer.ts'

export const readOptionNames: readonly string[] = ['timeout', 'signal', 'consistency', 'session']

export function readOptionsOf({ timeout, signal, consistency, session }: ReadOptions): ReadOptions {
  return { timeout, signal, consistency, session }
}

export function count<Key, Value>(
  reader: TypedReader<Key, Value>,
  options: TypedRange<Key> & ReadOptions = {},
): Promise<number> {
  checkListing(options, readOptionNames, reader.isStrict)
  return atFixedRevisions(reader, (start) => countOf(keysOf(reader, { ...options, ...start })))
}

/**
 * Gives `scan` the cursor that reads each shard at one revision, so that it meets each record once. If the server
 * cannot keep those revisions, the last attempt reads each page from the present state. The ranges of a
 * strict client fix their own revisions, so its last attempt can fail too.
 */
export async function atFixedRevisions<Result>(
  { raw, isStrict }: Pick<TypedReader<unknown, unknown>, 'raw' | 'isStrict'>,
  scan: (start: Pick<RangeOptions, 'cursor'>) => Promise<Result>,
): Promise<Result> {
  for (let attempt = 0; attempt < fixedScansMax && raw instanceof RemoteWriter; attempt++) {
    try {
      return await scan(isStrict ? {} : { cursor: 'fixed' })
    } catch (error) {
      const { code } = Object(error)
      // An older server does not know that cursor.
      if (code === 'kv.bad_token') break
      if (!/\.(compacted|not_yet|cross_shard)$/.test(code)) throw error
    }
  }
  return scan({})
}

export function clear<Key, Value>(reader: TypedReader<Key, Value>, options: TypedRange<Key> = {}): Promise<number> {
  checkClearing(options, reader.isStrict)
  const { remote, keyspace } = reader.declaration
  return clearAll(keysOf(reader, { ...options, consistency: 'strong' }), (keys) =>
    writeAtomically(
      remote,
      { intent: 'batch', conditions: [], operations: keys.map((key) => deleteOperation(keyspace, key)) },
      {},
    ),
  )
}

export function page<Key, Value>(
  reader: TypedReader<Key, Value>,
  options: TypedRange<Key> & ReadOptions & PageCursor = {},
): Promise<TypedPage<Key, Value>> {
  checkListing(options, [...readOptionNames, 'cursor'], reader.isStrict)
  const whole = { ...encodedBounds(reader.codecs.key, options, toBytes), reverse: options.reverse === true }
  return pageOf(whole, options, async function* (range, limit) {
    for await (const entry of reader.raw.range({ ...readOptionsOf(options), ...range, limit })) {
      yield [entry.key, reader.decodeEntry(entry)]
    }
  })
}

async function* keysOf<Key, Value>(
  reader: TypedReader<Key, Value>,
  options: TypedRange<Key> & ReadOptions,
): AsyncIterable<Uint8Array> {
  for await (const { key } of reader.raw.range({ ...reader.encodeRange(options), keysOnly: true })) yield key
}
