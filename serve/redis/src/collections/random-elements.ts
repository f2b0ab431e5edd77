/**
 * Picks random elements of a collection. A positive count returns that many distinct elements, a negative count allows
 * repeats, and the default is one element.
 */

import { type Range, type RecordView, randomKey, steppedKeysMax } from '@orbitkv/engine'
import { CommandError } from '../protocol/command-error.ts'
import { latin1 } from '../protocol/text.ts'
import type { Collection } from './collection.ts'
import type { Context } from './context.ts'
import { elementOrder, orderStart } from './element-keys.ts'

/** The maximum number of elements for a negative count. It is limited because each element is looked up separately. */
const repeatsMax = 10_000_000

/** Iterates over `count` random elements. Each record is valid until the iterator advances. */
export function* randomElements(call: Context, collection: Collection, count = 1): Iterable<RecordView> {
  const { length } = collection
  if (-count > repeatsMax) throw new CommandError('ERR value is out of range')
  if (count >= length) {
    yield* collection.records()
  } else if (!call.collections.scansToCount || (count === 1 && length <= steppedKeysMax)) {
    for (const index of randomIndexes(call, length, count)) yield collection.at(index)
  } else if (count !== 0) {
    const isScanCheaper = length <= steppedKeysMax * Math.abs(count)
    const keys = isScanCheaper
      ? keysAt(collection, randomIndexes(call, length, count))
      : walkedKeys(call, collection, count)
    for (const key of keys) yield* collection.records(elementOrder, { gte: key, limit: 1 })
  }
}

/** Picks random indexes below `length`. For a positive count, they are distinct and in ascending order. */
function randomIndexes({ random }: Pick<Context, 'random'>, length: number, count: number): readonly number[] {
  if (count < 0) return Array.from({ length: -count }, () => random.below(length))
  // Floyd's sampling algorithm: every subset is equally likely.
  const chosen = new Set<number>()
  for (let last = length - count; last < length; last++) {
    const index = random.below(last + 1)
    chosen.add(chosen.has(index) ? last : index)
  }
  return [...chosen].sort((a, b) => a - b)
}

/** Finds the keys at the given indexes in one scan. */
function keysAt(collection: Collection, indexes: readonly number[]): Uint8Array[] {
  const wanted = new Set(indexes)
  const found = new Map<number, Uint8Array>()
  let index = 0
  for (const key of collection.keys(elementOrder, {})) {
    if (wanted.has(index)) found.set(index, key)
    if (found.size === wanted.size) break
    index++
  }
  return indexes.map((index) => found.get(index) as Uint8Array)
}

/**
 * Picks keys by random descents of the trie that their prefixes form. This suits picking a few elements of many, where
 * repeats are rare.
 */
function walkedKeys({ random }: Context, collection: Collection, count: number): Uint8Array[] {
  const read = (range: Range): Uint8Array[] => [...collection.keys(elementOrder, range)]
  const prefix = orderStart(collection.generation, elementOrder)
  const pick = (): Uint8Array => randomKey(read, prefix, collection.length, random) as Uint8Array
  if (count < 0) return Array.from({ length: -count }, pick)
  const keys = new Map<string, Uint8Array>()
  for (let picks = 0; keys.size < count; picks++) {
    // If walks keep ending at the same keys, the trie is very unbalanced, so fall back to a scan.
    if (picks > 2 * count) return keysAt(collection, randomIndexes({ random }, collection.length, count))
    const key = pick()
    keys.set(latin1(key, 0, key.length), key)
  }
  return [...keys.values()]
}

interface RandomReply {
  /** If undefined, the reply is a single element or null. */
  readonly count: number | undefined
  /** Whether each element is a pair of values, which RESP3 wraps in its own array. */
  readonly isPaired: boolean
  readonly encode: (record: RecordView) => void
}

export function replyRandom(call: Context, collection: Collection | undefined, options: RandomReply): void {
  const { reply } = call
  const { count, isPaired, encode } = options
  if (count !== undefined) {
    const elements = collection === undefined ? 0 : count < 0 ? -count : Math.min(count, collection.length)
    reply.array(isPaired && !reply.isVersion3 ? elements * 2 : elements)
  } else if (collection === undefined) reply.null()
  if (collection !== undefined) for (const record of randomElements(call, collection, count)) encode(record)
}
