/** Counts, pages and clears the keys of a typed keyspace. */

import { checkListing, clearAll, countOf, listOf, pageOf, pageOptionNames } from '@orbitkv/store/typed-queries'
import { encodedBounds, type PageOptions, type TypedPage, type TypedRange } from '@orbitkv/store/typed-rules'
import { writeAtomically } from '../atomic-write.ts'
import { deleteOperation, toBytes } from '../encoding.ts'
import type { TypedReader } from '../keyspace.ts'
import { fixedScansMax } from '../limits.ts'
import { RemoteReader } from '../reader.ts'
import type { RangeOptions, ReadOptions } from '../types.ts'
import { RemoteWriter } from '../writer.ts'
import { slotOfRange } from './ranges.ts'

export const readOptionNames: readonly string[] = ['timeout', 'signal', 'consistency', 'session']

export function readOptionsOf({ timeout, signal, consistency, session }: ReadOptions): ReadOptions {
  return { timeout, signal, consistency, session }
}

export async function count<Key, Value>(
  reader: TypedReader<Key, Value>,
  options: TypedRange<Key> & ReadOptions = {},
): Promise<number> {
  checkListing(options, readOptionNames)
  const counted = await countOnShards(reader.raw, reader.encodeRange(options), options.limit)
  return counted ?? atFixedRevisions(reader, () => countOf(keysOf(reader, options)))
}

/** Resolves to undefined unless every shard can count its part of the range without visiting it. */
export async function countOnShards(
  reader: TypedReader<unknown, unknown>['raw'],
  { gt, gte, lt, lte, ...options }: RangeOptions,
  limit = Infinity,
): Promise<number | undefined> {
  if (!(reader instanceof RemoteReader) || reader.scope.snapshot !== undefined) return undefined
  const { keyspace } = reader.scope
  const scan = { gt, gte, lt, lte, limit: 0, index: keyspace?.index }
  const sending = { slot: slotOfRange(scan), weight: Infinity }
  const count = await reader.remote.batcher.run({ op: 'scan', key: '', keyspace, scan }, options, sending)
  return typeof count === 'number' ? Math.min(count, limit) : undefined
}

/** Starts `scan` again, a few times, if the server has not kept the revisions that its range reads. */
export async function atFixedRevisions<Result>(
  { raw }: Pick<TypedReader<unknown, unknown>, 'raw'>,
  scan: () => Promise<Result>,
): Promise<Result> {
  for (let attempt = 0; attempt < fixedScansMax && raw instanceof RemoteWriter; attempt++) {
    try {
      return await scan()
    } catch (error) {
      if (!/\.(compacted|not_yet|cross_shard)$/.test(Object(error).code)) throw error
    }
  }
  return scan()
}

export function clear<Key, Value>(reader: TypedReader<Key, Value>, options: TypedRange<Key> = {}): Promise<number> {
  checkListing(options, [], 'clear')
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
  options: TypedRange<Key> & ReadOptions & PageOptions<Key, Value> = {},
): Promise<TypedPage<Key, Value>> {
  checkListing(options, [...readOptionNames, ...pageOptionNames])
  const whole = { ...encodedBounds(reader.codecs.key, options, toBytes), reverse: options.reverse === true }
  return pageOf(listOf(reader.name, reader.codecs.key, options), whole, options, async function* (range, limit) {
    for await (const entry of reader.raw.range({ ...readOptionsOf(options), ...range, limit })) {
      const checking = reader.codecChecked(entry.key)
      if (checking !== undefined) await checking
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
