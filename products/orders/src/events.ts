/**
 * The event history: for each instrument, chunks of events under the sequence number of their last one.
 * Events are stored in the batch that changes their orders, so neither exists without the other.
 */

import { KiB } from '@orbitkv/base'
import { draft, formatUnits, type Rows, type WriteBatch } from '@orbitkv/records'
import { type Book, integerIn } from './book.ts'
import { ordersErrors } from './errors.ts'
import { bufferOf } from './finished.ts'
import type { Instrument } from './instruments.ts'
import { keyBytes, keysFrom, keyspaces, numberInKey, orderBytes, readStoredOrder, writeKey } from './schema.ts'
import { type EventPage, type EventQuery, type EventType, eventTypes, type OrderEvent } from './types.ts'

/** Keeps a chunk below 64 KiB. */
const chunkEventsMax = 400
const pageEventsMax = 1000
const trimmedChunksMax = 1000
const headerBytes = 4
const amountsBytes = 16
const eventBytesMax = headerBytes + amountsBytes + orderBytes
const word = 2 ** 32

/** Collects the events of one transaction. */
export class EventBuffer {
  #view = new DataView(new ArrayBuffer(64 * KiB))
  #end = 0

  /** Copies the order in the draft row, and returns the event's offset. `quantity` is 0 for an event without amounts. */
  add(type: EventType, rows: Rows, price: number, quantity: number): number {
    if (this.#end + eventBytesMax > this.#view.byteLength) {
      const larger = new Uint8Array(this.#view.byteLength * 2)
      larger.set(new Uint8Array(this.#view.buffer))
      this.#view = new DataView(larger.buffer)
    }
    const view = this.#view
    const start = this.#end
    const length = rows.usedBytes(draft)
    let at = start + headerBytes
    if (quantity !== 0) {
      view.setUint32(at, price >>> 0, true)
      view.setUint32(at + 4, price / word, true)
      view.setUint32(at + 8, quantity >>> 0, true)
      view.setUint32(at + 12, quantity / word, true)
      at += amountsBytes
    }
    const source = rows.view
    for (let i = 0; i < length; i += 4) view.setInt32(at + i, source.getInt32(i, true), true)
    this.#end = at + length
    view.setUint8(start, eventTypes.indexOf(type) + 1)
    view.setUint8(start + 1, at - start)
    view.setUint16(start + 2, this.#end - start, true)
    return start
  }

  /** Adds an instrument's events, which follow sequence number `after`, to the batch. */
  writeTo(batch: WriteBatch, instrument: number, after: number, offsets: readonly number[]): void {
    const source = this.#view
    for (let first = 0; first < offsets.length; first += chunkEventsMax) {
      const count = Math.min(chunkEventsMax, offsets.length - first)
      const start = batch.reserve(4 + count * eventBytesMax + keyBytes)
      const { view, bytes } = batch
      view.setUint32(start, count, true)
      let end = start + 4
      for (let index = first; index < first + count; index++) {
        const offset = offsets[index]!
        const length = source.getUint16(offset + 2, true)
        for (let i = 0; i < length; i += 4) view.setInt32(end + i, source.getInt32(offset + i, true), true)
        end += length
      }
      writeKey(view, end, instrument, after + first + count)
      batch.put(keyspaces.events, end, end + keyBytes, bytes, start, end)
    }
  }

  clear(): void {
    this.#end = 0
  }
}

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
    const chunk = bufferOf(record)
    sequence = numberInKey(record.bytes, record.keyStart) - chunk.readUInt32LE(0)
    for (let at = 4; at < chunk.length; at += chunk.readUInt16LE(at + 2)) {
      if (++sequence <= after) continue
      const event = readEvent(chunk, at, sequence, instrument)
      if (query.user === undefined || query.user === event.order.user) events.push(event)
    }
    if (sequence - after >= pageEventsMax) break
  }
  return { events, sequence }
}

function readEvent(chunk: Buffer, at: number, sequence: number, instrument: Instrument): OrderEvent {
  const type = eventTypes[chunk[at]! - 1]!
  const orderOffset = chunk[at + 1]!
  const order = readStoredOrder(chunk, at + orderOffset, chunk.readUInt16LE(at + 2) - orderOffset, instrument)
  if (orderOffset === headerBytes) return { sequence, type, order }
  const price = formatUnits(chunk.readBigUInt64LE(at + headerBytes), instrument.priceScale)
  const quantity = formatUnits(chunk.readBigUInt64LE(at + headerBytes + 8), instrument.quantityScale)
  return { sequence, type, order, price, quantity }
}

/** Deletes some of the chunks that lie wholly before the newest `kept` events. */
export function trimEvents(book: Book, instrument: Instrument, kept: number): void {
  const { owner, instruments, batch } = book
  const trimmed = instruments.get(instrument, 'trimmed')
  const limit = instruments.get(instrument, 'sequence') - kept
  if (limit - trimmed < chunkEventsMax) return
  const range = { ...keysFrom(instrument.number, trimmed + 1), limit: trimmedChunksMax }
  book.write(() => {
    for (const record of owner.range(keyspaces.events, range)) {
      const last = numberInKey(record.bytes, record.keyStart)
      if (last > limit) break
      const key = batch.reserve(keyBytes)
      writeKey(batch.view, key, instrument.number, last)
      batch.delete(keyspaces.events, key, key + keyBytes)
      instruments.set(instrument, 'trimmed', last)
    }
  })
}
