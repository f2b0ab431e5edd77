/**
 * Reads a watch's changes from the log. Used to catch up from an old revision, and to expand a range delete, which is one
 * log record but one event per key.
 *
 * Invariants: only copies are kept between two steps, because the log's memory is reused; and the revision before the
 * current batch stays readable, because the watcher pins it.
 *
 * A miss is thrown only before a batch's first event. Later in a batch, the reader yields `missed` and can be continued.
 */

import { keyAfter } from '@orbitkv/bytes'
import {
  type CommittedBatch,
  copyKey,
  type Engine,
  type Keyspace,
  Loads,
  missed,
  type Range,
  type RecordView,
} from '@orbitkv/engine'
import { asPrevious, type PendingEvent, previousOf, removal, toPendingEvent, toPrevious } from './changes.ts'
import { covers, intersect, type KeyInterval } from './key-interval.ts'
import type { WatchChange } from './types.ts'

export interface Reading {
  readonly engine: Engine
  readonly interval: KeyInterval
  /** Whether events include the previous entry. */
  readonly previous: boolean
  /** The first revision to report. */
  readonly from: number
  /** The log's batches, starting at or before `from`. */
  readonly changes: Iterable<CommittedBatch>
  /** Counts the records that are read. */
  readonly meter: { records: number }
}

/** A change, the revision of a batch without a match, or a miss, after which the next step repeats the read. */
export type ReadStep = WatchChange | number | typeof missed

/** A range delete within a batch. `after` is the number of single-key changes that precede it. */
interface RangeDelete {
  readonly start: Uint8Array
  readonly end: Uint8Array | undefined
  readonly after: number
}

/**
 * Yields the matching changes in order. For a batch with no match, it yields the batch's revision instead, so that the
 * caller can pause there.
 */
export function* readChanges(reading: Reading): Generator<ReadStep, void> {
  for (const batch of reading.changes) {
    let held: PendingEvent | undefined
    if (batch.revision >= reading.from) {
      for (const change of changesOf(reading, batch)) {
        if (change === missed) yield missed
        else {
          if (held !== undefined) yield held as WatchChange
          held = change
        }
      }
    }
    if (held === undefined) yield batch.revision
    else {
      held.last = true
      yield held as WatchChange
    }
  }
}

function changesOf(reading: Reading, batch: CommittedBatch): Iterable<PendingEvent | typeof missed> {
  const { engine, interval, previous, meter } = reading
  const events: PendingEvent[] = []
  const deletes: RangeDelete[] = []
  for (const record of batch.records) {
    const { kind, keyspace, bytes, keyStart, keyBytes } = record
    meter.records++
    if (keyspace !== interval.keyspace) continue
    if (kind === 'delete-range') deletes.push({ ...rangeOf(record), after: events.length })
    else if (covers(interval, bytes, keyStart, keyStart + keyBytes)) {
      try {
        events.push(toPendingEvent(record, batch.time, previous ? previousOf(engine, record, events) : undefined))
      } catch (error) {
        // Go on, so that the batch's previous entries load together.
        if (!Loads.gathers(error)) throw error
      }
    }
  }
  Loads.throwIfMissed()
  return deletes.length === 0 ? events : withDeletes(reading, batch, events, deletes)
}

export function rangeOf(record: RecordView): { start: Uint8Array; end: Uint8Array | undefined } {
  const { bytes, valueStart, valueBytes } = record
  const end = valueBytes === 0 ? undefined : bytes.slice(valueStart, valueStart + valueBytes)
  return { start: copyKey(record), end }
}

/**
 * Yields the events of a batch that contains range deletes. Each key in a deleted range gets one delete event, whether
 * it existed before the batch or was put earlier in it.
 */
function* withDeletes(
  reading: Reading,
  { revision, time }: CommittedBatch,
  events: readonly PendingEvent[],
  deletes: readonly RangeDelete[],
): Generator<PendingEvent | typeof missed> {
  const { engine, interval, previous } = reading
  /** The latest event for each key that this batch has changed so far. */
  const within = new Map<string, PendingEvent>()
  let done = 0
  const next = (): PendingEvent => {
    const pending = events[done++]
    const name = nameOf(pending.key)
    const before = within.get(name)
    if (before !== undefined && previous) pending.previous = asPrevious(before)
    within.set(name, pending)
    return pending
  }
  for (const [index, { start, end, after }] of deletes.entries()) {
    while (done < after) yield next()
    const overlap = intersect(interval, start, end)
    if (overlap === undefined) continue
    const alreadyDeleted = deletes.slice(0, index).map((earlier) => ({ ...interval, ...earlier }))
    for (const record of resumedRange(engine, interval.keyspace, { ...overlap, at: revision - 1 })) {
      if (record === missed) {
        yield missed
        continue
      }
      const key = copyKey(record)
      if (within.has(nameOf(key)) || alreadyDeleted.some((range) => covers(range, key, 0, key.length))) continue
      const { expiresAt } = record
      const kind = expiresAt !== 0 && expiresAt <= time ? 'expire' : 'delete'
      yield removal(kind, key, revision, time, previous ? toPrevious(record) : undefined)
    }
    const range = { ...interval, start, end }
    for (const [name, pending] of within) {
      if (pending.kind !== 'put' || !covers(range, pending.key, 0, pending.key.length)) continue
      const deleted = removal('delete', pending.key, revision, time, previous ? asPrevious(pending) : undefined)
      within.set(name, deleted)
      yield deleted
    }
  }
  while (done < events.length) yield next()
}

/** Scans a range in ascending order. After a miss, it continues behind the last record. */
function* resumedRange(engine: Engine, keyspace: Keyspace, range: Range): Generator<RecordView | typeof missed> {
  for (let last: Uint8Array | undefined; ; yield missed) {
    try {
      for (const record of engine.range(keyspace, last === undefined ? range : { ...range, gte: keyAfter(last) })) {
        last = copyKey(record)
        yield record
      }
      return
    } catch (error) {
      if (!Loads.hasMissed) throw error
    }
  }
}

function nameOf(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
}
