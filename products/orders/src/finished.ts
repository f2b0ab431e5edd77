/**
 * What the store keeps of a finished order: its last event until it is archived, and then a receipt for ever.
 * Receipts keep placements idempotent, and say which batch of the archive has the order. Spec: docs/formats/orders-v1.md
 *
 * Invariant: orders are archived in the order in which they finished, so those up to `archived` have receipts.
 */

import { assert } from '@orbitkv/base'
import type { Book } from './book.ts'
import { chunkEventsMax, eventCountOf, eventEndOf, firstEvent, orderStartOf } from './chunks.ts'
import { asUnreadable } from './errors.ts'
import type { Instrument } from './instruments.ts'
import {
  deleteValue,
  field,
  getU48,
  keyOf,
  keyspaces,
  numberInKey,
  putValue,
  readStoredOrder,
  setU48,
  viewOf,
} from './schema.ts'
import { type Order, states } from './types.ts'

export interface Receipt extends Pick<Order, 'id' | 'version' | 'state' | 'user' | 'clientOrderId'> {
  readonly fingerprint: number
}

export type FinishedOrder = Receipt &
  ({ readonly order: Order } | { readonly order?: undefined; readonly batch: number })

/** Finished orders of one instrument: those of the events after one sequence number, up to and including another. */
export interface Span {
  readonly after: number
  readonly last: number
  readonly count: number
}

const batchBytes = 6
const receiptHeaderBytes = 15
/** A value of receipts ends with the chunk that brings it to this many. */
const valueReceiptsMin = 256
const valueBytesMax =
  batchBytes + (valueReceiptsMin + chunkEventsMax) * (receiptHeaderBytes + field.user.bytes + field.clientOrderId.bytes)

export function finishedOrderAt(view: DataView, start: number, end: number, instrument: Instrument): FinishedOrder {
  const order = readStoredOrder(view, start, end, instrument)
  const { id, version, state, user, clientOrderId } = order
  return { id, version, state, user, clientOrderId, fingerprint: field.fingerprint.read(view, start), order }
}

export class FinishedOrders {
  readonly #book: Book

  constructor(book: Book) {
    this.#book = book
  }

  /** Reads at most one page and one other value, however many orders have finished. Throws `orders.unreadable`. */
  get(instrument: Instrument, id: number): FinishedOrder | undefined {
    try {
      return this.#find(instrument, id)
    } catch (error) {
      throw asUnreadable(instrument.name, error)
    }
  }

  #find(instrument: Instrument, id: number): FinishedOrder | undefined {
    const { instruments, pages } = this.#book
    const sequence = pages.finishOf(instrument, id)
    if (sequence === 0) return undefined
    const isArchived = sequence <= instruments.get(instrument, 'archived')
    const keyspace = isArchived ? keyspaces.receipts : keyspaces.finished
    for (const record of this.#range(keyspace, instrument, sequence - 1))
      return isArchived ? findReceipt(viewOf(record), id) : findInChunk(viewOf(record), id, instrument)
    return undefined
  }

  /** The orders of the batch that is being archived. Without one, starts a batch of at most `countMax`, at least a chunk. */
  planBatch(instrument: Instrument, countMax: number): Span {
    const { instruments } = this.#book
    const after = instruments.get(instrument, 'archived')
    const pending = instruments.get(instrument, 'archiving')
    let last = after
    let count = 0
    for (const record of this.#range(keyspaces.finished, instrument, after, pending || undefined)) {
      const more = eventCountOf(viewOf(record))
      if (pending === 0 && count > 0 && count + more > countMax) break
      count += more
      last = numberInKey(record)
    }
    assert(count > 0, 'a backlog has orders')
    instruments.set(instrument, 'archiving', last)
    return { after, last, count }
  }

  /** Adds whole chunks of a batch to `orders`, until they are `countMin` more. Returns where to go on. */
  read(instrument: Instrument, after: number, last: number, countMin: number, orders: Order[]): number {
    const lengthMin = orders.length + countMin
    for (const record of this.#range(keyspaces.finished, instrument, after, last)) {
      const chunk = viewOf(record)
      for (let at = firstEvent; at < chunk.byteLength; at = eventEndOf(chunk, at))
        orders.push(readStoredOrder(chunk, orderStartOf(chunk, at), eventEndOf(chunk, at), instrument))
      if (orders.length >= lengthMin) return numberInKey(record)
    }
    return last
  }

  /** Replaces the orders of an archived batch with their receipts. */
  completeBatch(instrument: Instrument, { after, last, count }: Span): void {
    const { batch, instruments } = this.#book
    const value = new DataView(new ArrayBuffer(valueBytesMax))
    setU48(value, 0, last)
    let end = batchBytes
    let receipts = 0
    for (const record of this.#range(keyspaces.finished, instrument, after, last)) {
      const chunk = viewOf(record)
      const sequence = numberInKey(record)
      for (let at = firstEvent; at < chunk.byteLength; at = eventEndOf(chunk, at), receipts++)
        end = writeReceipt(chunk, orderStartOf(chunk, at), eventEndOf(chunk, at), value, end)
      deleteValue(batch, keyspaces.finished, instrument.number, sequence)
      if (receipts < valueReceiptsMin && sequence < last) continue
      putValue(
        batch,
        keyspaces.receipts,
        instrument.number,
        sequence,
        new Uint8Array(value.buffer.slice(0, end)),
        0,
        end,
      )
      end = batchBytes
      receipts = 0
    }
    instruments.set(instrument, 'archived', last)
    instruments.set(instrument, 'archiving', 0)
    instruments.set(instrument, 'finished', instruments.get(instrument, 'finished') - count)
  }

  #range(keyspace: number, { number }: Instrument, after: number, last = 2 ** 48 - 1) {
    return this.#book.owner.range(keyspace, { gt: keyOf(number, after), lte: keyOf(number, last) })
  }
}

function findInChunk(chunk: DataView, id: number, instrument: Instrument): FinishedOrder | undefined {
  for (let at = firstEvent; at < chunk.byteLength; at = eventEndOf(chunk, at)) {
    const start = orderStartOf(chunk, at)
    if (field.id.read(chunk, start) === id) return finishedOrderAt(chunk, start, eventEndOf(chunk, at), instrument)
  }
  return undefined
}

/** Returns the end of the receipt. */
function writeReceipt(order: DataView, start: number, end: number, value: DataView, at: number): number {
  setU48(value, at, field.id.read(order, start))
  value.setUint32(at + 6, field.version.read(order, start), true)
  value.setUint16(at + 10, field.fingerprint.read(order, start), true)
  value.setUint8(at + 12, order.getUint8(start + field.state.offset))
  let next = at + receiptHeaderBytes
  for (const [index, { offset, bytes }] of [field.user, field.clientOrderId].entries()) {
    const text = start + offset
    let length = 0
    while (length < bytes && text + length < end && order.getUint8(text + length) !== 0)
      value.setUint8(next++, order.getUint8(text + length++))
    value.setUint8(at + 13 + index, length)
  }
  return next
}

function findReceipt(value: DataView, id: number): FinishedOrder | undefined {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength)
  for (let at = batchBytes, end = at; at < bytes.length; at = end) {
    const userEnd = at + receiptHeaderBytes + bytes[at + 13]!
    end = userEnd + bytes[at + 14]!
    if (getU48(value, at) !== id) continue
    return {
      id,
      version: value.getUint32(at + 6, true),
      fingerprint: value.getUint16(at + 10, true),
      state: states[bytes[at + 12]!]!,
      user: bytes.toString('utf8', at + receiptHeaderBytes, userEnd),
      clientOrderId: bytes.toString('utf8', userEnd, end),
      batch: getU48(value, 0),
    }
  }
  return undefined
}
