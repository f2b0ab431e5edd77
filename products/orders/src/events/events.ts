/**
 * Reads and trims an instrument's event history. Events are stored in chunks, each keyed by the sequence number of its
 * last event.
 */

import { KiB } from '@orbitkv/base'
import type { Book } from '../book/book.ts'
import type { Instrument } from '../book/instruments.ts'
import { integerIn } from '../commands/checks.ts'
import { TextInput } from '../commands/draft.ts'
import { asUnreadable, ordersErrors } from '../errors.ts'
import {
  chunkEventsMax,
  copyKept,
  endOf,
  firstEvent,
  orderOf,
  readEvent,
  sequenceOf,
  writeChunkHeader,
} from '../format/chunks.ts'
import { hasUser } from '../format/record.ts'
import { deleteValue, keyOf, keysFrom, keyspaces, numberInKey, putValue } from '../format/schema.ts'
import { chunkOf } from '../format/v1.ts'
import { type EventPage, type EventQuery, limits, type OrderEvent } from '../types.ts'
import type { Span } from './outbox.ts'

const pageEventsMax = 1000
/** Limits the events scanned for a search, or for a page that is filtered by user. Other events are skipped without decoding. */
const scannedEventsMax = 20_000
const trimStepBytes = 128 * KiB
const user = new TextInput('user', limits.userBytesMax)

export function readEvents({ owner, instruments }: Book, query: EventQuery): EventPage {
  const instrument = instruments.named(query.instrument)
  const { sequence: newest, trimmed } = instrument.counters
  if (typeof query.after === 'number' && newest < query.after && query.after < instrument.sequenceMin - 1)
    throw ordersErrors.events_trimmed({ instrument: instrument.name, trimmed: instrument.sequenceMin - 1 })
  const after = integerIn('after', query.after ?? newest, 0, Math.max(newest, instrument.sequenceMin - 1))
  if (after < trimmed) throw ordersErrors.events_trimmed({ instrument: instrument.name, trimmed })
  const events: OrderEvent[] = []
  let sequence = after
  if (after >= newest) return { events, sequence }
  user.setString(query.user)
  let skippedUpTo = 0
  for (const record of owner.range(keyspaces.events, keysFrom(instrument.number, after + 1))) {
    const chunk = chunkOf(record, keyspaces.events, instrument)
    const before = sequenceOf(chunk, firstEvent) - 1
    if (sequence === after && before > after && after !== trimmed) skippedUpTo = before
    for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event)) {
      if (sequenceOf(chunk, event) > after && (!user.isGiven || hasUser(chunk, orderOf(chunk, event), user)))
        events.push(readEvent(chunk, event, instrument.name))
    }
    sequence = numberInKey(record)
    if (events.length >= pageEventsMax || sequence - after >= scannedEventsMax) break
  }
  // Sequence numbers jump when a history starts. A reader inside the gap has seen events that are now undone.
  const key = keyOf(instrument.number, after)
  if (skippedUpTo > 0 && owner.get(keyspaces.events, key, 0, key.length) === undefined)
    throw ordersErrors.events_trimmed({ instrument: instrument.name, trimmed: skippedUpTo })
  return { events, sequence }
}

/**
 * Searches the events between two sequence numbers, including those of the present transaction. It looks only at the `scannedEventsMax`
 * before the second number, and not at those that have been trimmed. Throws `orders.unreadable`.
 */
export function someEventBetween(
  { owner, events }: Book,
  instrument: Instrument,
  after: number,
  before: number,
  matches: (view: DataView, event: number) => boolean,
): boolean {
  const first = Math.max(after + 1, before - scannedEventsMax)
  if (first >= before) return false
  const isMatch = (view: DataView, event: number): boolean =>
    sequenceOf(view, event) >= first && sequenceOf(view, event) < before && matches(view, event)
  if (instrument.before !== undefined && instrument.pending.some((event) => isMatch(events.view, event))) return true
  try {
    for (const record of owner.range(keyspaces.events, keysFrom(instrument.number, first))) {
      const chunk = chunkOf(record, keyspaces.events, instrument)
      for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event))
        if (isMatch(chunk, event)) return true
      if (numberInKey(record) >= before - 1) break
    }
  } catch (error) {
    throw asUnreadable(instrument.name, error)
  }
  return false
}

/**
 * Deletes some old chunks of the history, keeping the newest `eventCount` events and all that recovery needs.
 * Executions and order-finishing events that are not yet archived move to the archive's queue (the outbox). Returns the
 * cost in bytes, or 0 if there is nothing to do. `gaps` remembers the jumps in the numbers between calls.
 */
export function trimEvents(book: Book, instrument: Instrument, eventCount: number, gaps: Span[] = []): number {
  const { sequence, trimmed, checkpointed } = instrument.counters
  if (Math.min(sequence - eventCount, checkpointed) - trimmed < chunkEventsMax) return 0
  const limit = Math.min(countBack(book, instrument, eventCount, gaps), checkpointed)
  if (limit - trimmed < chunkEventsMax) return 0
  return book.write(() => {
    let bytes = 0
    for (const record of book.owner.range(keyspaces.events, keysFrom(instrument.number, trimmed + 1))) {
      const last = numberInKey(record)
      if (last > limit || bytes >= trimStepBytes) break
      if (instrument.keyspaceOf(last) === keyspaces.events)
        moveToOutbox(book, instrument, chunkOf(record, keyspaces.events, instrument), last)
      deleteValue(book.batch, keyspaces.events, [instrument.number, last])
      book.touch(instrument).trimmed = last
      bytes += record.valueBytes
    }
    return bytes
  })
}

/** The sequence number after which there are `eventCount` events. The numbers that a history has skipped do not count. */
function countBack(book: Book, instrument: Instrument, eventCount: number, gaps: Span[]): number {
  const { sequence, trimmed } = instrument.counters
  let limit = sequence - eventCount
  for (let index = 0; index < book.histories.length && limit > trimmed; index++) {
    const gap = gaps.find(({ after, last }) => after < limit && limit <= last) ?? gapAt(book, instrument, limit)
    if (gap === undefined) break
    if (!gaps.includes(gap)) gaps.push(gap)
    limit -= gap.last - gap.after
  }
  return limit
}

/** The skipped numbers that include this one. */
function gapAt({ owner }: Book, instrument: Instrument, sequence: number): Span | undefined {
  const { number, counters } = instrument
  const [first = 0] = Array.from(owner.range(keyspaces.events, { ...keysFrom(number, sequence), limit: 1 }), (record) =>
    sequenceOf(chunkOf(record, keyspaces.events, instrument), firstEvent),
  )
  if (first <= sequence) return undefined
  const before = { gt: keyOf(number, counters.trimmed), lt: keyOf(number, sequence), reverse: true, limit: 1 }
  const [after = counters.trimmed] = Array.from(owner.range(keyspaces.events, before), numberInKey)
  return { after, last: first - 1 }
}

function moveToOutbox(book: Book, instrument: Instrument, chunk: DataView, last: number): void {
  const { batch } = book
  const start = batch.reserve(chunk.byteLength)
  const end = copyKept(chunk, batch.view, writeChunkHeader(batch.view, start))
  if (end > start + firstEvent) putValue(batch, keyspaces.outbox, [instrument.number, last], batch.bytes, start, end)
  book.touch(instrument).outboxed = last
}
