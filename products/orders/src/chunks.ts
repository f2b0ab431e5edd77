/**
 * Chunks of events: the only thing that a command stores. Spec: docs/formats/orders-v1.md
 *
 * Each event holds the whole order after it, so replaying events rebuilds the book. The events that finish an order are
 * stored a second time, under the same key in another keyspace, where they outlive the history until they are archived.
 */

import { KiB } from '@orbitkv/base'
import { draft, type Rows, type WriteBatch } from '@orbitkv/records'
import { isActive } from './lifecycle.ts'
import { copyWords, field, keyspaces, orderBytes, putValue } from './schema.ts'
import { type EventType, eventTypes } from './types.ts'

/** Keeps a chunk below 64 KiB. */
export const chunkEventsMax = 400
/** The count of events comes first. */
export const firstEvent = 4
export const eventHeaderBytes = 4
const amountsBytes = 16
const eventBytesMax = eventHeaderBytes + amountsBytes + orderBytes
const word = 2 ** 32

export const eventCountOf = (chunk: DataView): number => chunk.getUint32(0, true)
export const eventTypeAt = (chunk: DataView, event: number): EventType => eventTypes[chunk.getUint8(event) - 1]!
export const orderStartOf = (chunk: DataView, event: number): number => event + chunk.getUint8(event + 1)
/** Also the end of its order, and the start of the next event. */
export const eventEndOf = (chunk: DataView, event: number): number => event + chunk.getUint16(event + 2, true)

/** The fields before the user are always stored, so they can be read in place. */
export const finishesOrder = (chunk: DataView, event: number): boolean =>
  !isActive(field.state.read(chunk, orderStartOf(chunk, event)))

/** Collects the events of one transaction. */
export class EventBuffer {
  view: DataView = new DataView(new ArrayBuffer(64 * KiB))
  #end = 0

  /** Copies the order in the draft row, and returns the event's offset. `quantity` is 0 for an event without amounts. */
  add(type: EventType, rows: Rows, price: number, quantity: number): number {
    if (this.#end + eventBytesMax > this.view.byteLength) {
      const larger = new Uint8Array(this.view.byteLength * 2)
      larger.set(new Uint8Array(this.view.buffer))
      this.view = new DataView(larger.buffer)
    }
    const { view } = this
    const start = this.#end
    let at = start + eventHeaderBytes
    if (quantity !== 0) {
      view.setUint32(at, price >>> 0, true)
      view.setUint32(at + 4, price / word, true)
      view.setUint32(at + 8, quantity >>> 0, true)
      view.setUint32(at + 12, quantity / word, true)
      at += amountsBytes
    }
    this.#end = copyWords(rows.view, draft, rows.usedBytes(draft), view, at)
    view.setUint8(start, eventTypes.indexOf(type) + 1)
    view.setUint8(start + 1, at - start)
    view.setUint16(start + 2, this.#end - start, true)
    return start
  }

  /** Adds an instrument's events, which follow sequence number `after`, to the batch. */
  writeTo(batch: WriteBatch, instrument: number, after: number, offsets: readonly number[]): void {
    for (let first = 0; first < offsets.length; first += chunkEventsMax) {
      const events = offsets.slice(first, first + chunkEventsMax)
      const last = after + first + events.length
      this.#put(batch, keyspaces.events, instrument, last, events)
      const finishing = events.filter((event) => finishesOrder(this.view, event))
      if (finishing.length > 0) this.#put(batch, keyspaces.finished, instrument, last, finishing)
    }
  }

  clear(): void {
    this.#end = 0
  }

  #put(batch: WriteBatch, keyspace: number, instrument: number, last: number, events: readonly number[]): void {
    const source = this.view
    const start = batch.reserve(firstEvent + events.length * eventBytesMax)
    const { view } = batch
    view.setUint32(start, events.length, true)
    let end = start + firstEvent
    for (const event of events) end = copyWords(source, event, eventEndOf(source, event), view, end)
    putValue(batch, keyspace, instrument, last, batch.bytes, start, end)
  }
}
