/**
 * Random elements of a collection. A count asks for that many different ones, a negative count for that many with
 * repeats, no count for one.
 */

import type { RecordView } from '@orbitkv/engine'
import { CommandError } from '../protocol/command-error.ts'
import type { Collection } from './collection.ts'
import type { Context } from './context.ts'

/** Repeats that one command may ask for: each is found by itself. */
const repeatsMax = 10_000_000

/** Places, from 0 on, in ascending order where they are different. */
export function randomPlaces({ random }: Context, length: number, count: number | undefined): readonly number[] {
  if (count === undefined) return [random.below(length)]
  if (count < 0) {
    if (-count > repeatsMax) throw new CommandError('ERR value is out of range')
    return Array.from({ length: -count }, () => random.below(length))
  }
  if (count >= length) return Array.from({ length }, (_, place) => place)
  // Floyd's way to choose: each set of places is as likely as any other.
  const chosen = new Set<number>()
  for (let last = length - count; last < length; last++) {
    const place = random.below(last + 1)
    chosen.add(chosen.has(place) ? last : place)
  }
  return [...chosen].sort((a, b) => a - b)
}

interface RandomReply {
  /** No count was given: one element, or null. */
  readonly isSingle: boolean
  /** Each element is two replies, which RESP3 puts into an array of their own. */
  readonly isPaired: boolean
  readonly encode: (record: RecordView) => void
}

export function replyRandom(
  { reply }: Context,
  collection: Collection | undefined,
  places: readonly number[],
  { isSingle, isPaired, encode }: RandomReply,
): void {
  if (!isSingle) reply.array(isPaired && !reply.isVersion3 ? places.length * 2 : places.length)
  else if (collection === undefined) reply.null()
  if (collection !== undefined) for (const place of places) encode(collection.at(place))
}
