/** The asynchronous reads of every engine: its synchronous reads, run as attempts (loads.ts), with the records copied. */

import type { Clock } from '@orbitkv/runtime'
import { ColdRecord, withFetchedValue } from './cold.ts'
import type { At, Keyspace, Range, ScanStep, State } from './contract.ts'
import { Loads, missed, retryCold } from './loads.ts'
import { copyKey, copyRecord, type RecordView } from './record.ts'

/** A scan yields to the event loop after this many records, since reads from memory never do. */
const recordsPerTurn = 256

/** Implements `State.getAsync`. */
export async function readAsync(
  state: Pick<State, 'get'>,
  keyspace: Keyspace,
  key: Uint8Array,
  at?: At,
): Promise<RecordView | undefined> {
  const record = retryCold(() => {
    const found = state.get(keyspace, key, 0, key.length, at)
    return found && owned(found)
  })
  return withFetchedValue(record instanceof Promise ? await record : record)
}

/**
 * Implements `State.rangeAsync`. Each record is read when it is reached. After a wait, a new cursor starts behind the last
 * key.
 */
export async function* scanAsync(
  state: Pick<State, 'range'>,
  clock: Clock,
  keyspace: Keyspace,
  range: Range,
): AsyncGenerator<RecordView> {
  const loads = new Loads()
  let cursor: Iterator<RecordView, undefined> | undefined
  let last: RecordView | undefined
  let count = 0
  const step = (): RecordView | undefined => {
    cursor ??= state
      .range(keyspace, last === undefined ? range : rangeAfter(range, copyKey(last), count))
      [Symbol.iterator]()
    const { value } = cursor.next()
    return value && owned(value)
  }
  try {
    for (;;) {
      const record = loads.attempt(step)
      if (record !== missed) {
        if (record === undefined) return
        last = record
        loads.advanced()
        yield record instanceof ColdRecord ? await record.fetch() : record
        if (++count % recordsPerTurn !== 0) continue
      }
      cursor?.return?.()
      cursor = undefined
      await (record === missed ? loads.wait() : clock.turn())
    }
  } finally {
    cursor?.return?.()
  }
}

/** Runs a scan's steps without blocking on the disk. The caller owns the records. */
export async function* stepsAsync(first: ScanStep, clock: Clock): AsyncGenerator<RecordView> {
  for (let next: ScanStep | undefined = first; next !== undefined; await clock.turn()) {
    const step: ScanStep = next
    let records: RecordView[] = []
    next = await retryCold(() => {
      records = []
      return step((record) => records.push(owned(record)))
    })
    for (const record of records) yield record instanceof ColdRecord ? await record.fetch() : record
  }
}

function owned(record: RecordView): RecordView {
  return record instanceof ColdRecord ? record : copyRecord(record)
}

/** The part of a range that follows its first `count` records, of which the last has `key`. */
function rangeAfter({ offset, limit, expected, ...range }: Range, key: Uint8Array, count: number): Range {
  const { gte, ...withoutLow } = range
  const { lte, ...withoutHigh } = range
  return {
    ...(range.reverse === true ? { ...withoutHigh, lt: key } : { ...withoutLow, gt: key }),
    ...(limit !== undefined && { limit: limit - count }),
    ...(expected !== undefined && expected > count && { expected: expected - count }),
  }
}
