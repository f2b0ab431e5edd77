/**
 * Converts records between storage format version 1 and the current format. Spec: docs/formats/orders-v1.md
 *
 * Version 1 values are converted whenever they are read. They are written only while the cluster may still have a node
 * of cluster version 1, and `assertFitsV1` then rejects data that they cannot hold. Amounts in version 1 always use the
 * instrument's original scales (`firstScales`).
 */

import { type Amount, rescale } from '../commands/amounts.ts'
import { ordersErrors } from '../errors.ts'
import { eventTypes, type OrderState, type Side, sides, states } from '../types.ts'
import {
  beginEvent,
  endEvent,
  endOf,
  firstEvent,
  hasAmounts,
  isBatchMarker,
  isCurrentChunk,
  orderOf,
  sequenceOf,
  shortHeaderBytes,
  takenOf,
  typeOf,
  writeBatchMarker,
  writeChunkHeader,
  writeReceipt,
} from './chunks.ts'
import {
  Amounts,
  clientOrderIdBytesOf,
  clientOrderIdStartOf,
  dataBytesOf,
  expiryOf,
  idOf,
  offsets,
  priceScaleOf,
  quantityScaleOf,
  readAmounts,
  readPlacedAmounts,
  recordBytesMax,
  type Scales,
  setId,
  setState,
  sideOf,
  stateOf,
  userBytesOf,
  versionOf,
  writeAmounts,
  writeIdentity,
} from './record.ts'
import { copyWords, getU48, keyspaces, mix, numberInKey, type Stored, setU48, viewOf } from './schema.ts'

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
const userBytesMax = v1.clientOrderId - v1.user
const receiptHeaderBytes = 15
const word = 2 ** 32

/** The fields of an instrument that the conversions need. */
interface Origin {
  readonly number: number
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

// ---- reading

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

// ---- writing

export const needsUpgrade = (what: string, version = 2): Error => ordersErrors.upgrade_pending({ what, version })

/**
 * Throws `orders.upgrade_pending` if format version 1 cannot hold the event. `levelTotal` is the total quantity that
 * the order's price level would have afterwards, at the event's scale.
 */
export function assertFitsV1(view: DataView, event: number, levelTotal: Amount, { firstScales }: Origin): void {
  const order = orderOf(view, event)
  if (dataBytesOf(view, order) > 0) throw needsUpgrade('the field data')
  if (userBytesOf(view, order) > userBytesMax) throw needsUpgrade(`a user of more than ${userBytesMax} bytes`)
  const { price, unfilled, filled } = readAmounts(view, order, firstScales, amounts)
  const total = rescale(levelTotal, quantityScaleOf(view, order), firstScales.quantityScale)
  const all = [price, unfilled, filled, total, ...(hasAmounts(view, event) ? takenAt(view, event, firstScales) : [])]
  if (
    all.every((amount) => typeof amount === 'number' && amount >= 0) &&
    Number.isSafeInteger(Number(unfilled) + Number(filled))
  )
    return
  throw needsUpgrade('an amount that is negative, finer than before or above 2^53 - 1 units')
}

function takenAt(view: DataView, event: number, { priceScale, quantityScale }: Scales): (Amount | undefined)[] {
  const order = orderOf(view, event)
  return [
    rescale(takenOf(view, event, 'price'), priceScaleOf(view, order), priceScale),
    rescale(takenOf(view, event, 'quantity'), quantityScaleOf(view, order), quantityScale),
  ]
}

/** Encodes a chunk of version 1. The events must have passed `assertFitsV1`. */
export function eventsAsV1(source: DataView, events: readonly number[], { number, firstScales }: Origin): Uint8Array {
  const view = new DataView(new ArrayBuffer(4 + events.length * (20 + v1.end)))
  view.setUint32(0, events.length, true)
  let end = 4
  for (const event of events) {
    const start = end
    const order = orderOf(source, event)
    const taken = hasAmounts(source, event) ? takenAt(source, event, firstScales) : []
    const at = start + 4 + 8 * taken.length
    for (const [index, amount] of taken.entries()) view.setBigUint64(start + 4 + 8 * index, BigInt(amount!), true)
    readAmounts(source, order, firstScales, amounts)
    view.setUint32(at + v1.instrument, number, true)
    view.setUint32(at + v1.version, versionOf(source, order), true)
    for (const name of ['price', 'unfilled', 'filled'] as const)
      view.setBigUint64(at + v1[name], BigInt(amounts[name]), true)
    for (const name of ['id', 'createdAt', 'updatedAt', 'expiresAt'] as const)
      setU48(view, at + v1[name], getU48(source, order + offsets[name]))
    view.setUint16(at + v1.fingerprint, storedFingerprint(source, order, firstScales), true)
    view.setUint8(at + v1.side, sides.indexOf(sideOf(source, order)))
    view.setUint8(at + v1.state, states.indexOf(stateOf(source, order)))
    const idStart = clientOrderIdStartOf(source, order)
    copyWords(source, order + offsets.user, idStart, view, at + v1.user)
    end = copyWords(source, idStart, idStart + clientOrderIdBytesOf(source, order), view, at + v1.clientOrderId)
    view.setUint8(start, eventTypes.indexOf(typeOf(source, event)) + 1)
    view.setUint8(start + 1, at - start)
    view.setUint16(start + 2, end - start, true)
  }
  return new Uint8Array(view.buffer, 0, end)
}

/** Encodes the stubs of archived orders (receipts) from one archive batch as a value in format version 1. */
export function receiptsAsV1(chunk: DataView, { firstScales }: Origin): Uint8Array {
  const view = new DataView(new ArrayBuffer(chunk.byteLength))
  let end = 6
  const copyText = (start: number, bytes: number): void => {
    for (let i = 0; i < bytes; i++) view.setUint8(end++, chunk.getUint8(start + i))
  }
  for (let event = firstEvent; event < chunk.byteLength; event = endOf(chunk, event)) {
    if (isBatchMarker(chunk, event)) {
      setU48(view, 0, sequenceOf(chunk, event))
      continue
    }
    const order = orderOf(chunk, event)
    setU48(view, end, idOf(chunk, order))
    view.setUint32(end + 6, versionOf(chunk, order), true)
    view.setUint16(end + 10, storedFingerprint(chunk, order, firstScales), true)
    view.setUint8(end + 12, states.indexOf(stateOf(chunk, order)))
    view.setUint8(end + 13, userBytesOf(chunk, order))
    view.setUint8(end + 14, clientOrderIdBytesOf(chunk, order))
    end += receiptHeaderBytes
    copyText(order + offsets.user, userBytesOf(chunk, order))
    copyText(clientOrderIdStartOf(chunk, order), clientOrderIdBytesOf(chunk, order))
  }
  return new Uint8Array(view.buffer, 0, end)
}

export function storedFingerprint(view: DataView, at: number, scales: Scales): number {
  const { placedPrice, placedQuantity } = readPlacedAmounts(view, at, scales, amounts)
  if (placedQuantity === 0) return Number(placedPrice)
  return fingerprintOf(sideOf(view, at), Number(placedPrice), Number(placedQuantity), expiryOf(view, at))
}
