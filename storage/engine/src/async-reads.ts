/** The asynchronous reads of every engine: its synchronous reads, run as attempts (loads.ts), with the records copied. */

import type { Clock } from '@orbitkv/runtime'
import { ColdRecord, withFetchedValue } from './cold.ts'
import type { At, Keyspace, Range, State } from './contract.ts'
import { Loads, retryCold } from './loads.ts'
import { copyKey, copyRecord, type RecordView } from './record.ts'

/** A scan copies this many records, or this many bytes of them, and then yields to the event loop. */
const pageRecordsMax = 256
const pageBytesMax = 1024 * 1024
/** The size of the first page of a scan whose length is unknown. */
const firstPageRecords = 16

/** Implements `State.getAsync`. */
export async function readAsync(
  state: Pick<State, 'get'>,
  keyspace: Keyspace,
  key: Uint8Array,
  at?: At,
): Promise<RecordView | undefined> {
  const record = await retryCold(() => {
    const found = state.get(keyspace, key, 0, key.length, at)
    return found && owned(found)
  })
  return withFetchedValue(record)
}

/** Implements `State.rangeAsync`. No cursor stays open while the scan waits: each page starts after the last key. */
export async function* scanAsync(
  state: Pick<State, 'range'>,
  clock: Clock,
  keyspace: Keyspace,
  range: Range,
): AsyncGenerator<RecordView> {
  let rest = range
  let left = range.limit ?? Number.POSITIVE_INFINITY
  let wanted = range.limit ?? range.expected ?? firstPageRecords
  for (;;) {
    const limit = Math.min(Math.max(wanted, 1), left, pageRecordsMax)
    const { records, isLast } = await retryCold(() => readPage(state.range(keyspace, { ...rest, limit }), limit))
    left -= records.length
    if (records.length > 0) rest = rangeAfter(range, copyKey(records[records.length - 1]))
    for (const record of records) yield record instanceof ColdRecord ? await record.fetch() : record
    if (isLast || left === 0) return
    wanted = 2 * limit
    await clock.turn()
  }
}

/** Copies records up to the limits of a page. An error ends a page that has records, and is thrown by the next one. */
function readPage(found: Iterable<RecordView>, limit: number): { records: RecordView[]; isLast: boolean } {
  const records: RecordView[] = []
  let bytes = 0
  try {
    for (const record of found) {
      records.push(owned(record))
      bytes += record.keyBytes + record.valueBytes
      if (bytes >= pageBytesMax) return { records, isLast: false }
    }
  } catch (error) {
    if (records.length === 0 || Loads.isMiss(error)) throw error
    return { records, isLast: false }
  }
  return { records, isLast: records.length < limit }
}

function owned(record: RecordView): RecordView {
  return record instanceof ColdRecord ? record : copyRecord(record)
}

/** The part of a range that follows `key` in scan order, without an offset or a limit. */
function rangeAfter({ offset, limit, ...range }: Range, key: Uint8Array): Range {
  const { gte, ...withoutLow } = range
  const { lte, ...withoutHigh } = range
  return range.reverse === true ? { ...withoutHigh, lt: key } : { ...withoutLow, gt: key }
}
