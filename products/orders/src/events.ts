/** The event history: for each instrument, chunks of events under the sequence number of their last one. */

import { formatUnits } from '@orbitkv/records'
import { type Book, integerIn } from './book.ts'
import {
  chunkEventsMax,
  eventCountOf,
  eventEndOf,
  eventHeaderBytes,
  eventTypeAt,
  firstEvent,
  orderStartOf,
} from './chunks.ts'
import { ordersErrors } from './errors.ts'
import type { Instrument } from './instruments.ts'
import { deleteValue, keysFrom, keyspaces, numberInKey, readStoredOrder, viewOf } from './schema.ts'
import type { EventPage, EventQuery, OrderEvent } from './types.ts'

const pageEventsMax = 1000
const trimmedChunksMax = 10_000

export function readEvents({ owner, instruments }: Book, query: EventQuery): EventPage {
  const instrument = instruments.named(query.instrument)
  const newest = instruments.get(instrument, 'sequence')
  const after = integerIn('after', query.after ?? newest, 0, newest)
  const trimmed = instruments.get(instrument, 'trimmed')
  if (after < trimmed) throw ordersErrors.events_trimmed({ instrument: instrument.name, trimmed })
  const events: OrderEvent[] = []
  let sequence = after
  if (after === newest) return { events, sequence }
  for (const record of owner.range(keyspaces.events, keysFrom(instrument.number, after + 1))) {
    const chunk = viewOf(record)
    sequence = numberInKey(record) - eventCountOf(chunk)
    for (let at = firstEvent; at < chunk.byteLength; at = eventEndOf(chunk, at)) {
      if (++sequence <= after) continue
      const event = readEvent(chunk, at, sequence, instrument)
      if (query.user === undefined || query.user === event.order.user) events.push(event)
    }
    if (sequence - after >= pageEventsMax) break
  }
  return { events, sequence }
}

function readEvent(chunk: DataView, at: number, sequence: number, instrument: Instrument): OrderEvent {
  const type = eventTypeAt(chunk, at)
  const amounts = at + eventHeaderBytes
  const order = readStoredOrder(chunk, orderStartOf(chunk, at), eventEndOf(chunk, at), instrument)
  if (orderStartOf(chunk, at) === amounts) return { sequence, type, order }
  const price = formatUnits(chunk.getBigUint64(amounts, true), instrument.priceScale)
  const quantity = formatUnits(chunk.getBigUint64(amounts + 8, true), instrument.quantityScale)
  return { sequence, type, order, price, quantity }
}

/** Deletes some of the chunks that lie wholly before the newest `kept` events, and that recovery does not need. */
export function trimEvents(book: Book, instrument: Instrument, kept: number): void {
  const { owner, instruments, batch } = book
  const trimmed = instruments.get(instrument, 'trimmed')
  const limit = Math.min(instruments.get(instrument, 'sequence') - kept, instruments.get(instrument, 'checkpointed'))
  if (limit - trimmed < chunkEventsMax) return
  const range = { ...keysFrom(instrument.number, trimmed + 1), limit: trimmedChunksMax }
  book.write(() => {
    for (const record of owner.range(keyspaces.events, range)) {
      const last = numberInKey(record)
      if (last > limit) break
      deleteValue(batch, keyspaces.events, instrument.number, last)
      instruments.set(instrument, 'trimmed', last)
    }
  })
}
