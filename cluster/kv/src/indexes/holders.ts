/**
 * Narrows the validation of a look-up that has found a record by a unique value. Any write that takes the value checks that
 * record's shard. So the commit needs only that shard, and locks only the key and the value.
 */

import { hasCode } from '@orbitkv/base'
import { equalBytes } from '@orbitkv/bytes'
import { decodeTuple } from '@orbitkv/codecs'
import type { ShardOwner } from '@orbitkv/store'
import type { Condition, RangeCondition, Write } from '../messages.ts'
import { indexesOf } from './entries.ts'

/** A write without mutations stays as it is, since its coordinator may then have no part. */
export function withHolders(owner: ShardOwner, write: Write): Write {
  if (write.mutations.length === 0 || !write.conditions.some((one) => 'range' in one)) return write
  const narrowed = (one: Condition): Condition => {
    const holder = 'range' in one ? holderOf(owner, one) : undefined
    return holder === undefined ? one : { ...one, holder }
  }
  return { ...write, conditions: write.conditions.map(narrowed) }
}

/** The index key that the holder of a narrowed condition has. */
export function heldValueOf({ range }: Pick<RangeCondition, 'range'>): Uint8Array {
  return range.gte.subarray(0, -1)
}

/** An entry is `INDEX_KEY 0 KEY`. The range of such a look-up goes from `INDEX_KEY 0` to just after the entry. */
function holderOf(owner: ShardOwner, { keyspace, index, range, count }: RangeCondition): Uint8Array | undefined {
  const { gte, lt } = range
  if (keyspace === undefined || count !== 1 || lt === undefined || lt.length <= gte.length) return undefined
  if (gte.at(-1) !== 0 || lt.at(-1) !== 0 || !equalBytes(gte, lt.subarray(0, gte.length))) return undefined
  const found = indexesOf(owner, keyspace).find(({ record }) => record.name === index?.name)
  if (!found?.record.unique || found.record.fields === undefined || found.isLocal) return undefined
  try {
    const isWholeValue = decodeTuple(gte, 0, gte.length - 1).length === found.record.fields.length
    return isWholeValue ? lt.slice(gte.length, -1) : undefined
  } catch (error) {
    // The zero was the end of a bound's last element.
    if (hasCode(error, 'codecs.cannot_decode')) return undefined
    throw error
  }
}
