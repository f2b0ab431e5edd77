/**
 * The binary order record, which is identical in memory, in events and in checkpoints. Spec: docs/formats/orders-v4.md
 *
 * A record stores its own scales (numbers of decimals), so it stays valid when the tick size gets smaller. Once an
 * order is archived, the store keeps only a receipt: the record without its first `liveBytes` bytes. The accessors of
 * the remaining fields work on both forms, because `at` is always the offset at which the full record would start.
 */

import { formatUnits } from '@orbitkv/records'
import { type Amount, add, amountOf, rescale } from '../commands/amounts.ts'
import type { TextInput } from '../commands/draft.ts'
import { limits, type Order, type OrderState, type Side, states } from '../types.ts'
import { codeOf, copyWords, equalWords, getU48, padded, readText, setU48 } from './schema.ts'

export const offsets = {
  price: 0,
  unfilled: 8,
  filled: 16,
  priority: 24,
  createdAt: 30,
  updatedAt: 36,
  length: 44,
  flags: 46,
  dataBytes: 47,
  id: 48,
  expiresAt: 54,
  version: 60,
  placedPrice: 64,
  placedQuantity: 72,
  priceScale: 80,
  quantityScale: 81,
  userBytes: 82,
  clientOrderIdBytes: 83,
  user: 84,
} as const
export const liveBytes = offsets.length
/** The extra bytes of an amount that is too large for its eight-byte field. */
export const highBytes = 16
const wideBytes = 5 * highBytes
export const recordBytesMax =
  offsets.user + limits.userBytesMax + limits.clientOrderIdBytesMax + limits.dataBytesMax + wideBytes

const sellFlag = 1
const wideFlag = 2
const stateShift = 4
const finishedMin = states.indexOf('filled')

export interface Scales {
  readonly priceScale: number
  readonly quantityScale: number
}

/** The amounts of an order, decoded. */
export class Amounts {
  price: Amount = 0
  unfilled: Amount = 0
  filled: Amount = 0
  /**
   * The original price and quantity. If `placedQuantity` is 0, the order came from format version 1, and `placedPrice`
   * holds a hash of its original terms instead (v1.ts).
   */
  placedPrice: Amount = 0
  placedQuantity: Amount = 0
}

const flagsOf = (view: DataView, at: number): number => view.getUint8(at + offsets.flags)
export const lengthOf = (view: DataView, at: number): number => view.getUint16(at + offsets.length, true)
export const idOf = (view: DataView, at: number): number => getU48(view, at + offsets.id)
export const versionOf = (view: DataView, at: number): number => view.getUint32(at + offsets.version, true)
/** The sequence number of the event that gave the order its place in the queue at its price. */
export const priorityOf = (view: DataView, at: number): number => getU48(view, at + offsets.priority)
export const createdAtOf = (view: DataView, at: number): number => getU48(view, at + offsets.createdAt)
export const updatedAtOf = (view: DataView, at: number): number => getU48(view, at + offsets.updatedAt)
export const expiryOf = (view: DataView, at: number): number => getU48(view, at + offsets.expiresAt)
export const sideOf = (view: DataView, at: number): Side => ((flagsOf(view, at) & sellFlag) === 0 ? 'buy' : 'sell')
export const stateOf = (view: DataView, at: number): OrderState => states[flagsOf(view, at) >> stateShift]!
export const isFinished = (view: DataView, at: number): boolean => flagsOf(view, at) >> stateShift >= finishedMin
export const priceScaleOf = (view: DataView, at: number): number => view.getUint8(at + offsets.priceScale)
export const quantityScaleOf = (view: DataView, at: number): number => view.getUint8(at + offsets.quantityScale)
export const scalesOf = (view: DataView, at: number): Scales => ({
  priceScale: priceScaleOf(view, at),
  quantityScale: quantityScaleOf(view, at),
})

export const userBytesOf = (view: DataView, at: number): number => view.getUint8(at + offsets.userBytes)
export const clientOrderIdBytesOf = (view: DataView, at: number): number =>
  view.getUint8(at + offsets.clientOrderIdBytes)
export const dataBytesOf = (view: DataView, at: number): number => view.getUint8(at + offsets.dataBytes)
export const clientOrderIdStartOf = (view: DataView, at: number): number =>
  at + offsets.user + padded(userBytesOf(view, at))
export const dataStartOf = (view: DataView, at: number): number =>
  clientOrderIdStartOf(view, at) + padded(clientOrderIdBytesOf(view, at))
const textEndOf = (view: DataView, at: number): number => dataStartOf(view, at) + padded(dataBytesOf(view, at))

export const userOf = (view: DataView, at: number): string => readText(view, at + offsets.user, userBytesOf(view, at))
export const clientOrderIdOf = (view: DataView, at: number): string =>
  readText(view, clientOrderIdStartOf(view, at), clientOrderIdBytesOf(view, at))

export const hasUser = (view: DataView, at: number, { view: text, length }: TextInput): boolean =>
  userBytesOf(view, at) === length && equalWords(view, at + offsets.user, text, 0, length)
export const hasClientOrderId = (view: DataView, at: number, { view: text, length }: TextInput): boolean =>
  clientOrderIdBytesOf(view, at) === length && equalWords(view, clientOrderIdStartOf(view, at), text, 0, length)
/** Whether the order's `data` equals this text. Absent data is treated as empty. */
export const hasData = (view: DataView, at: number, { view: text, length }: TextInput): boolean =>
  dataBytesOf(view, at) === Math.max(length, 0) && equalWords(view, dataStartOf(view, at), text, 0, length)

export function setState(view: DataView, at: number, state: OrderState): void {
  view.setUint8(at + offsets.flags, (flagsOf(view, at) & (sellFlag | wideFlag)) | (codeOf(states, state) << stateShift))
}

interface Text {
  readonly view: DataView
  readonly length: number
}

/** Begins the record of a new order, without its id and times. `writeAmounts` completes it. */
export function writeIdentity(
  view: DataView,
  at: number,
  side: Side,
  user: Text,
  clientOrderId: Text,
  data: Text,
): void {
  const dataBytes = Math.max(data.length, 0)
  view.setUint16(at + liveBytes - 2, 0)
  view.setUint8(at + offsets.flags, side === 'sell' ? sellFlag : 0)
  view.setUint32(at + offsets.version, 1, true)
  view.setUint8(at + offsets.userBytes, user.length)
  view.setUint8(at + offsets.clientOrderIdBytes, clientOrderId.length)
  view.setUint8(at + offsets.dataBytes, dataBytes)
  let end = copyWords(user.view, 0, user.length, view, at + offsets.user)
  end = copyWords(clientOrderId.view, 0, clientOrderId.length, view, end)
  copyWords(data.view, 0, dataBytes, view, end)
}

export function setId(view: DataView, at: number, id: number): void {
  setU48(view, at + offsets.id, id)
  setU48(view, at + offsets.priority, id)
}

/** Reads a signed 192-bit integer whose low 64 bits are at offset `low` and whose upper 128 bits are at `high`. */
export function getWide(view: DataView, low: number, high: number): Amount {
  const upper = (view.getBigInt64(high + 8, true) << 64n) | view.getBigUint64(high, true)
  return amountOf((upper << 64n) | view.getBigUint64(low, true))
}

export function setWide(view: DataView, low: number, high: number, amount: Amount): void {
  const value = BigInt(amount)
  view.setBigUint64(low, value, true)
  view.setBigUint64(high, value >> 64n, true)
  view.setBigInt64(high + 8, value >> 128n, true)
}

/** The offsets of the five amounts, in the order in which the extra bytes of large amounts are stored. */
const amountOffsets = [offsets.price, offsets.unfilled, offsets.filled, offsets.placedPrice, offsets.placedQuantity]

/** Reads an amount at the record's own scale. */
export function amountAt(view: DataView, at: number, offset: (typeof amountOffsets)[number]): Amount {
  if ((flagsOf(view, at) & wideFlag) === 0) return view.getFloat64(at + offset, true)
  return getWide(view, at + offset, textEndOf(view, at) + amountOffsets.indexOf(offset) * highBytes)
}

/**
 * `priceOf`, `unfilledOf` and `readAmounts` convert to the given scales, which must have enough decimals for the
 * record's amounts.
 */
export const priceOf = (view: DataView, at: number, { priceScale }: Scales): Amount =>
  rescale(amountAt(view, at, offsets.price), priceScaleOf(view, at), priceScale)!
export const unfilledOf = (view: DataView, at: number, { quantityScale }: Scales): Amount =>
  rescale(amountAt(view, at, offsets.unfilled), quantityScaleOf(view, at), quantityScale)!

export function readAmounts(view: DataView, at: number, scales: Scales, amounts: Amounts): Amounts {
  amounts.price = priceOf(view, at, scales)
  amounts.unfilled = unfilledOf(view, at, scales)
  amounts.filled = rescale(amountAt(view, at, offsets.filled), quantityScaleOf(view, at), scales.quantityScale)!
  return readPlacedAmounts(view, at, scales, amounts)
}

/** Reads only the original price and quantity, which remain in the store after the order is archived. */
export function readPlacedAmounts(view: DataView, at: number, scales: Scales, amounts: Amounts): Amounts {
  const price = amountAt(view, at, offsets.placedPrice)
  const quantity = amountAt(view, at, offsets.placedQuantity)
  amounts.placedPrice = quantity === 0 ? price : rescale(price, priceScaleOf(view, at), scales.priceScale)!
  amounts.placedQuantity = rescale(quantity, quantityScaleOf(view, at), scales.quantityScale)!
  return amounts
}

/** Writes the amounts, the scales and the record's length. There must be room for `recordBytesMax`. */
export function writeAmounts(view: DataView, at: number, scales: Scales, amounts: Amounts): void {
  const { price, unfilled, filled, placedPrice, placedQuantity } = amounts
  const textEnd = textEndOf(view, at)
  view.setUint8(at + offsets.priceScale, scales.priceScale)
  view.setUint8(at + offsets.quantityScale, scales.quantityScale)
  if (
    typeof price === 'number' &&
    typeof unfilled === 'number' &&
    typeof filled === 'number' &&
    typeof placedPrice === 'number' &&
    typeof placedQuantity === 'number'
  ) {
    view.setFloat64(at + offsets.price, price, true)
    view.setFloat64(at + offsets.unfilled, unfilled, true)
    view.setFloat64(at + offsets.filled, filled, true)
    view.setFloat64(at + offsets.placedPrice, placedPrice, true)
    view.setFloat64(at + offsets.placedQuantity, placedQuantity, true)
    view.setUint8(at + offsets.flags, flagsOf(view, at) & ~wideFlag)
    view.setUint16(at + offsets.length, textEnd - at, true)
    return
  }
  for (const [index, amount] of [price, unfilled, filled, placedPrice, placedQuantity].entries())
    setWide(view, at + amountOffsets[index]!, textEnd + index * highBytes, amount)
  view.setUint8(at + offsets.flags, flagsOf(view, at) | wideFlag)
  view.setUint16(at + offsets.length, textEnd + wideBytes - at, true)
}

export function readOrder(view: DataView, at: number, instrument: string): Order {
  const quantityScale = quantityScaleOf(view, at)
  const unfilled = amountAt(view, at, offsets.unfilled)
  const filled = amountAt(view, at, offsets.filled)
  const order: { -readonly [Field in keyof Order]: Order[Field] } = {
    instrument,
    id: idOf(view, at),
    clientOrderId: clientOrderIdOf(view, at),
    user: userOf(view, at),
    side: sideOf(view, at),
    state: stateOf(view, at),
    price: formatUnits(amountAt(view, at, offsets.price), priceScaleOf(view, at)),
    quantity: formatUnits(add(filled, unfilled), quantityScale),
    filled: formatUnits(filled, quantityScale),
    remaining: isFinished(view, at) ? '0' : formatUnits(unfilled, quantityScale),
    version: versionOf(view, at),
    createdAt: createdAtOf(view, at),
    updatedAt: updatedAtOf(view, at),
    expiresAt: expiryOf(view, at),
  }
  const dataBytes = dataBytesOf(view, at)
  if (dataBytes > 0) order.data = readText(view, dataStartOf(view, at), dataBytes)
  if (!isFinished(view, at)) order.priority = priorityOf(view, at)
  return order
}
