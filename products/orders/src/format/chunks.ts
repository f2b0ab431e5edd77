/**
 * The binary encoding of events, and of chunks: stored values that hold a series of events. Commands are stored only as
 * events. Spec: docs/formats/orders-v4.md
 *
 * Each event holds the order's complete new state, so replaying events rebuilds the book. The event history, the queue
 * for the archive (outbox) and the stubs of archived events (receipts) are all stored as chunks. The functions here
 * address an event by its offset in a `DataView`.
 */

import { KiB } from '@orbitkv/base'
import { formatUnits } from '@orbitkv/records'
import type { Amount } from '../commands/amounts.ts'
import type { TextInput } from '../commands/draft.ts'
import { type EventType, type Execution, eventTypes, limits, type OrderEvent } from '../types.ts'
import {
  getWide,
  highBytes,
  idOf,
  isFinished,
  lengthOf,
  liveBytes,
  priceScaleOf,
  quantityScaleOf,
  readOrder,
  recordBytesMax,
  setWide,
  sideOf,
  updatedAtOf,
  userOf,
} from './record.ts'
import { codeOf, copyWords, equalWords, formatVersion, getU48, padded, readText, setU48 } from './schema.ts'

export const chunkEventsMax = 400
/**
 * The maximum size of a chunk. It is below the 64 KiB value limit because archiving may append a chunk's stubs
 * (receipts) to existing ones (outbox.ts).
 */
export const chunkBytesMax = 54 * KiB
/** The offset of a chunk's first event, after its header. */
export const firstEvent = 8

const offsets = {
  length: 0,
  type: 2,
  flags: 3,
  sequence: 4,
  headerBytes: 10,
  idBytes: 11,
  // The remaining fields exist only in the events of fills and partial cancels.
  price: 12,
  quantity: 20,
  executedAt: 28,
  counterpart: 34,
  /** A trade id or, with `reportFlag`, a report id. */
  id: 40,
} as const
export const shortHeaderBytes = offsets.price
export const eventBytesMax = offsets.id + limits.tradeIdBytesMax + 2 * highBytes + recordBytesMax
const wideFlag = 1
const receiptFlag = 2
const reportFlag = 4
const lateFlag = 8
const receiptTimeBytes = 8
/**
 * The type code of a marker entry, which is not an event. It gives the archive batch of the stubs (receipts) after it.
 */
const batchMarker = 0xff

/**
 * Writes a chunk's header and returns its end offset. The header starts with six zero bytes, which distinguishes it
 * from a chunk in format version 1.
 */
export function writeChunkHeader(view: DataView, at: number): number {
  setU48(view, at, 0)
  view.setUint16(at + 6, formatVersion, true)
  return at + firstEvent
}

export const isCurrentChunk = (chunk: DataView): boolean => getU48(chunk, 0) === 0

export const typeOf = (view: DataView, event: number): EventType => eventTypes[view.getUint8(event + offsets.type) - 1]!
export const sequenceOf = (view: DataView, event: number): number => getU48(view, event + offsets.sequence)
/** The end of an event, which is also the start of the next. */
export const endOf = (view: DataView, event: number): number => event + view.getUint16(event + offsets.length, true)
const headerBytesOf = (view: DataView, event: number): number => view.getUint8(event + offsets.headerBytes)
export const isReceipt = (view: DataView, event: number): boolean =>
  (view.getUint8(event + offsets.flags) & receiptFlag) !== 0
export const isReport = (view: DataView, event: number): boolean =>
  (view.getUint8(event + offsets.flags) & reportFlag) !== 0
/** Whether the event fills an order that had already finished. It then replaces the event that finished the order. */
export const isLateFill = (view: DataView, event: number): boolean =>
  (view.getUint8(event + offsets.flags) & lateFlag) !== 0
export const isBatchMarker = (view: DataView, event: number): boolean =>
  view.getUint8(event + offsets.type) === batchMarker
/** The offset of the event's order record, for the accessors of record.ts. */
export const orderOf = (view: DataView, event: number): number =>
  event + headerBytesOf(view, event) - (isReceipt(view, event) ? liveBytes : 0)
export const finishesOrder = (view: DataView, event: number): boolean => isFinished(view, orderOf(view, event))
export const hasAmounts = (view: DataView, event: number): boolean => headerBytesOf(view, event) > shortHeaderBytes
/** The time of an execution. The event must have amounts. */
export const executedAtOf = (view: DataView, event: number): number => getU48(view, event + offsets.executedAt)
/** Whether the event records an execution. False for fills in format version 1, which did not record executions. */
export const isExecution = (view: DataView, event: number): boolean =>
  hasAmounts(view, event) && executedAtOf(view, event) !== 0
/**
 * Whether the event is kept permanently, which is true of executions, of events that finish an order, and of those with
 * a report id. Such an event is stored in full until it is archived, and as a stub (receipt) afterwards.
 */
export const isKept = (view: DataView, event: number): boolean =>
  finishesOrder(view, event) || isExecution(view, event) || isReport(view, event)

/** The id of the trade's other order. */
export const counterpartOf = (view: DataView, event: number): number => getU48(view, event + offsets.counterpart)
export const tradeIdBytesOf = (view: DataView, event: number): number =>
  isReport(view, event) ? 0 : view.getUint8(event + offsets.idBytes)
export const reportIdBytesOf = (view: DataView, event: number): number =>
  isReport(view, event) ? view.getUint8(event + offsets.idBytes) : 0
/** A report id starts here too. */
export const tradeIdStartOf = (event: number): number => event + offsets.id
export const hasReportId = (view: DataView, event: number, { view: text, length }: TextInput): boolean =>
  reportIdBytesOf(view, event) === length && equalWords(view, tradeIdStartOf(event), text, 0, length)
export const hasTradeId = (view: DataView, event: number, { view: text, length }: TextInput): boolean =>
  tradeIdBytesOf(view, event) === length && equalWords(view, tradeIdStartOf(event), text, 0, length)

/** The price or quantity of a fill or partial cancel, at the scale of the event's order. */
export function takenOf(view: DataView, event: number, what: 'price' | 'quantity'): Amount {
  const low = event + offsets[what]
  if ((view.getUint8(event + offsets.flags) & wideFlag) === 0) return view.getFloat64(low, true)
  return getWide(view, low, event + headerBytesOf(view, event) - (what === 'price' ? 2 : 1) * highBytes)
}

/** The price and quantity of a fill or partial cancel. */
export interface Taken {
  readonly price: Amount
  readonly quantity: Amount
  /** The time of the execution, or 0 if the event is not an execution. */
  readonly executedAt: number
  readonly trade?: { readonly tradeId: TextInput; readonly counterpart: number } | undefined
  readonly reportId?: TextInput | undefined
  readonly isLate?: boolean | undefined
}

/** Writes an event's header and returns the offset for its order record. Call `endEvent` after writing the record. */
export function beginEvent(view: DataView, event: number, type: EventType, sequence: number, taken?: Taken): number {
  view.setUint16(event + offsets.type, codeOf(eventTypes, type) + 1, true)
  setU48(view, event + offsets.sequence, sequence)
  view.setUint8(event + offsets.idBytes, 0)
  const end = taken === undefined ? event + shortHeaderBytes : writeTaken(view, event, taken)
  view.setUint8(event + offsets.headerBytes, end - event)
  return end
}

function writeTaken(view: DataView, event: number, taken: Taken): number {
  const { price, quantity, executedAt, trade, reportId, isLate } = taken
  const flags = (reportId === undefined ? 0 : reportFlag) | (isLate ? lateFlag : 0)
  view.setUint8(event + offsets.flags, flags)
  setU48(view, event + offsets.executedAt, executedAt)
  setU48(view, event + offsets.counterpart, trade?.counterpart ?? 0)
  let end = tradeIdStartOf(event)
  const id = trade?.tradeId ?? reportId
  if (id !== undefined) {
    view.setUint8(event + offsets.idBytes, id.length)
    end = copyWords(id.view, 0, padded(id.length), view, end)
  }
  if (typeof price === 'number' && typeof quantity === 'number') {
    view.setFloat64(event + offsets.price, price, true)
    view.setFloat64(event + offsets.quantity, quantity, true)
    return end
  }
  view.setUint8(event + offsets.flags, flags | wideFlag)
  setWide(view, event + offsets.price, end, price)
  setWide(view, event + offsets.quantity, end + highBytes, quantity)
  return end + 2 * highBytes
}

/** Sets the event's length once its order is written, and returns its end. */
export function endEvent(view: DataView, event: number): number {
  const order = orderOf(view, event)
  const end = order + lengthOf(view, order)
  view.setUint16(event + offsets.length, end - event, true)
  return end
}

/** Copies a chunk's permanent events (see `isKept`) to `target`, without the chunk header. Returns the end offset. */
export function copyKept(chunk: DataView, target: DataView, at: number): number {
  for (let event = firstEvent, end = chunk.byteLength; event < end; event = endOf(chunk, event))
    if (isKept(chunk, event)) at = copyWords(chunk, event, endOf(chunk, event), target, at)
  return at
}

/** The time of an event. Undefined for the receipt of a finished order from before storage format 3. */
export function timeOf(view: DataView, event: number): number | undefined {
  const order = orderOf(view, event)
  if (!isReceipt(view, event)) return updatedAtOf(view, order)
  if (isExecution(view, event)) return executedAtOf(view, event)
  const recordEnd = order + lengthOf(view, order)
  return recordEnd < endOf(view, event) ? getU48(view, recordEnd) : undefined
}

/**
 * Writes a receipt: a copy of an event without the order fields that only the archive keeps. With `isTimed`, it keeps
 * the event's time. Returns its end.
 */
export function writeReceipt(source: DataView, event: number, target: DataView, at: number, isTimed = false): number {
  const order = orderOf(source, event)
  let end = copyWords(
    source,
    order + liveBytes,
    endOf(source, event),
    target,
    copyWords(source, event, order, target, at),
  )
  if (isTimed && !isExecution(source, event)) {
    setU48(target, end, updatedAtOf(source, order))
    target.setUint16(end + 6, 0)
    end += receiptTimeBytes
  }
  target.setUint16(at + offsets.length, end - at, true)
  target.setUint8(at + offsets.flags, source.getUint8(event + offsets.flags) | receiptFlag)
  return end
}

/** Writes a batch marker, with the archive batch's id in the sequence number field. Returns the end offset. */
export function writeBatchMarker(view: DataView, at: number, batch: number): number {
  view.setUint16(at + offsets.length, shortHeaderBytes, true)
  view.setUint16(at + offsets.type, batchMarker, true)
  setU48(view, at + offsets.sequence, batch)
  view.setUint16(at + offsets.headerBytes, shortHeaderBytes, true)
  return at + shortHeaderBytes
}

function readTaken(view: DataView, event: number): Pick<Execution, 'price' | 'quantity' | 'tradeId' | 'reportId'> {
  const order = orderOf(view, event)
  const price = formatUnits(takenOf(view, event, 'price'), priceScaleOf(view, order))
  const quantity = formatUnits(takenOf(view, event, 'quantity'), quantityScaleOf(view, order))
  const bytes = view.getUint8(event + offsets.idBytes)
  if (bytes === 0) return { price, quantity }
  const id = readText(view, tradeIdStartOf(event), bytes)
  return isReport(view, event) ? { price, quantity, reportId: id } : { price, quantity, tradeId: id }
}

export function readEvent(view: DataView, event: number, instrument: string): OrderEvent {
  const order = readOrder(view, orderOf(view, event), instrument)
  const plain = { sequence: sequenceOf(view, event), type: typeOf(view, event), order }
  return hasAmounts(view, event) ? { ...plain, ...readTaken(view, event) } : plain
}

export function readExecution(view: DataView, event: number, instrument: string): Execution {
  const order = orderOf(view, event)
  return {
    instrument,
    sequence: sequenceOf(view, event),
    orderId: idOf(view, order),
    user: userOf(view, order),
    side: sideOf(view, order),
    executedAt: executedAtOf(view, event),
    ...readTaken(view, event),
  }
}
