/**
 * Converts records of storage format version 1 to the current format, whenever they are read. Spec: docs/formats/orders-v1.md
 *
 * Amounts in version 1 always use the instrument's original scales (`firstScales`).
 */

import { eventTypes, type OrderState, type Side, sides, states } from '../types.ts'
import {
  beginEvent,
  endEvent,
  firstEvent,
  isCurrentChunk,
  shortHeaderBytes,
  writeBatchMarker,
  writeChunkHeader,
  writeReceipt,
} from './chunks.ts'
import {
  Amounts,
  offsets,
  recordBytesMax,
  type Scales,
  setId,
  setState,
  writeAmounts,
  writeIdentity,
} from './record.ts'
import { getU48, keyspaces, mix, numberInKey, type Stored, setU48, viewOf } from './schema.ts'

const v1 = {
  instrument: 0,
  version: 4,
  price: 8,
  unfilled: 16,
  filled: 24,
  id: 32,
  createdAt: 38,
  updatedAt: 44,
  expiresAt: 50,
  fingerprint: 56,
  side: 58,
  state: 59,
  user: 60,
  clientOrderId: 92,
  end: 128,
} as const
const receiptHeaderBytes = 15
const word = 2 ** 32

/** The fields of an instrument that the conversions need. */
interface Origin {
  readonly firstScales: Scales
}

const amounts = new Amounts()
const newText = () => ({ view: new DataView(new ArrayBuffer(40)), length: 0 })
const [user, clientOrderId, noData] = [newText(), newText(), newText()]
const scratch = new DataView(new ArrayBuffer(2 * recordBytesMax))

/** The 16-bit hash of a placement's terms that version 1 stores. */
export function fingerprintOf(side: Side, price: number, quantity: number, expiresAt: number): number {
  return [price, price / word, quantity, quantity / word, expiresAt].reduce(mix, sides.indexOf(side) + 1) >>> 16
}

/**
 * Returns a stored chunk of events in the current format, converting it if necessary. The view is valid as long as the
 * record is.
 */
export function chunkOf(record: Stored, keyspace: number, { firstScales }: Origin): DataView {
  const value = viewOf(record)
  if (isCurrentChunk(value)) return value
  const upgrade = keyspace === keyspaces.receipts ? upgradeReceipts : upgradeEvents
  return upgrade(value, numberInKey(record), firstScales)
}

/**
 * Converts a version 1 chunk, which stores no sequence numbers, by numbering its events consecutively up to `last`. A
 * chunk in the archive's queue (the outbox) omits events, so there only the order of the numbers is correct.
 */
function upgradeEvents(chunk: DataView, last: number, scales: Scales): DataView {
  const view = new DataView(new ArrayBuffer(2 * chunk.byteLength + recordBytesMax))
  let end = writeChunkHeader(view, 0)
  let sequence = last - chunk.getUint32(0, true)
  for (let at = 4; at < chunk.byteLength; at += chunk.getUint16(at + 2, true)) {
    const orderStart = at + chunk.getUint8(at + 1)
    const taken =
      orderStart > at + 4
        ? { price: getU53(chunk, at + 4), quantity: getU53(chunk, at + 12), executedAt: 0 }
        : undefined
    const order = beginEvent(view, end, eventTypes[chunk.getUint8(at) - 1]!, ++sequence, taken)
    upgradeOrder(chunk, orderStart, at + chunk.getUint16(at + 2, true), scales, view, order)
    end = endEvent(view, end)
  }
  return new DataView(view.buffer, 0, end)
}

function upgradeReceipts(value: DataView, last: number, scales: Scales): DataView {
  const starts: number[] = []
  for (let at = 6; at < value.byteLength; at += receiptHeaderBytes + value.getUint8(at + 13) + value.getUint8(at + 14))
    starts.push(at)
  const view = new DataView(new ArrayBuffer(firstEvent + shortHeaderBytes + 4 * value.byteLength))
  let end = writeBatchMarker(view, writeChunkHeader(view, 0), getU48(value, 0))
  for (const [index, at] of starts.entries()) {
    const state = states[value.getUint8(at + 12)] as OrderState & ('filled' | 'cancelled' | 'expired')
    const order = beginEvent(scratch, 0, state, last - starts.length + index + 1)
    const userEnd = at + receiptHeaderBytes + value.getUint8(at + 13)
    loadText(user, value, at + receiptHeaderBytes, userEnd)
    loadText(clientOrderId, value, userEnd, userEnd + value.getUint8(at + 14))
    writeIdentity(scratch, order, 'buy', user, clientOrderId, noData)
    setId(scratch, order, getU48(value, at))
    setState(scratch, order, state)
    setU48(scratch, order + offsets.expiresAt, 0)
    scratch.setUint32(order + offsets.version, value.getUint32(at + 6, true), true)
    writeAmounts(scratch, order, scales, { ...new Amounts(), placedPrice: value.getUint16(at + 10, true) })
    endEvent(scratch, 0)
    end = writeReceipt(scratch, 0, view, end)
  }
  return new DataView(view.buffer, 0, end)
}

/** Visits the orders in a version 1 checkpoint page, converted to the current format. Each is valid until the next. */
export function visitPage(page: DataView, { firstScales }: Origin, visit: (view: DataView, at: number) => void): void {
  for (let at = 8 + 12 * page.getUint16(6, true); at < page.byteLength; at += page.getUint32(at, true)) {
    upgradeOrder(page, at + 4, at + page.getUint32(at, true), firstScales, scratch, 0)
    visit(scratch, 0)
  }
}

function upgradeOrder(source: DataView, start: number, end: number, scales: Scales, view: DataView, at: number): void {
  const version = source.getUint32(start + v1.version, true)
  loadText(user, source, start + v1.user, start + v1.clientOrderId)
  loadText(clientOrderId, source, start + v1.clientOrderId, end)
  writeIdentity(view, at, sides[source.getUint8(start + v1.side)]!, user, clientOrderId, noData)
  setId(view, at, getU48(source, start + v1.id))
  setState(view, at, states[source.getUint8(start + v1.state)]!)
  view.setUint32(at + offsets.version, version, true)
  setU48(view, at + offsets.createdAt, getU48(source, start + v1.createdAt))
  setU48(view, at + offsets.updatedAt, getU48(source, start + v1.updatedAt))
  setU48(view, at + offsets.expiresAt, getU48(source, start + v1.expiresAt))
  amounts.price = getU53(source, start + v1.price)
  amounts.unfilled = getU53(source, start + v1.unfilled)
  amounts.filled = getU53(source, start + v1.filled)
  // Format version 1 stores only a hash of the original terms, so they are known only if the order has never changed.
  amounts.placedPrice = version === 1 ? amounts.price : source.getUint16(start + v1.fingerprint, true)
  amounts.placedQuantity = version === 1 ? amounts.unfilled : 0
  writeAmounts(view, at, scales, amounts)
}

function loadText(text: typeof user, source: DataView, start: number, end: number): void {
  let length = 0
  for (; start + length < end && source.getUint8(start + length) !== 0; length++)
    text.view.setUint8(length, source.getUint8(start + length))
  text.view.setInt32(length, 0)
  text.length = length
}

const getU53 = (view: DataView, at: number): number => view.getUint32(at, true) + view.getUint32(at + 4, true) * word
