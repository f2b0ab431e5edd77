/**
 * Fields and members that are too long for a key. Spec: docs/formats/redis-collections-v2.md
 *
 * The key holds a prefix and a digest (element-keys.ts). The rest of the member, its tail, is the value of a separate
 * record under that digest, written and deleted with the element.
 */

import { copyValue, engineErrors, putChange, type RecordView } from '@orbitkv/engine'
import {
  digestBytes,
  elementHeadBytes,
  memberBytesMax,
  prefixBytes,
  scoreHeadBytes,
  scoreOrder,
} from './element-keys.ts'
import { PendingRecord } from './pending-record.ts'

/**
 * The value of a long member's record in the score index. It marks the member as long, because that key has no room for
 * the extra byte that does so in an element key.
 */
export const longMark: Uint8Array = Uint8Array.of(1)

/** Wraps the records of one index so that their keys appear to hold the full members. */
export function* withFullMembers(
  records: Iterable<RecordView>,
  order: number,
  tailOf: (digest: Uint8Array) => RecordView | undefined,
): Iterable<RecordView> {
  const inlineBytes = (order === scoreOrder ? scoreHeadBytes : elementHeadBytes) + prefixBytes
  for (const record of records) {
    const isLong = order === scoreOrder ? record.valueBytes > 0 : record.keyBytes > elementHeadBytes + memberBytesMax
    if (!isLong) {
      yield record
      continue
    }
    const { bytes, keyStart, keyspace } = record
    const stored = bytes.slice(keyStart, keyStart + inlineBytes + digestBytes)
    const value = copyValue(record)
    const tail = tailOf(stored.subarray(inlineBytes))
    if (tail === undefined) {
      throw engineErrors.corrupt({
        file: 'a collection',
        offset: keyStart,
        problem: 'the tail record of a long member is missing',
      })
    }
    const key = Buffer.concat([stored.subarray(0, inlineBytes), copyValue(tail)])
    yield new PendingRecord().moveTo(putChange(keyspace, key, value))
  }
}
