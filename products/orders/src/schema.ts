/**
 * The stored form of orders. Spec: docs/formats/orders-v1.md
 *
 * Invariant: every key starts with the instrument's number, big-endian, whose upper half is the instrument's slot.
 */

import { defineTable, enumOf, formatUnits, text, u16, u32, u48, u53 } from '@orbitkv/records'
import { isActive } from './lifecycle.ts'
import { type Order, sides, states } from './types.ts'

export const formatVersion = 1
export const keyspaces = { instruments: 386, open: 387, finished: 388, clientIds: 389, events: 390, batches: 391 }

export const instrumentTable = defineTable('instruments', {
  fields: {
    number: u32(),
    format: u16(),
    priceScale: u16(),
    quantityScale: u16(),
    name: text(32),
    sequence: u48(),
    /** Events up to this one are deleted. */
    trimmed: u48(),
    open: u48(),
    finished: u48(),
    /** The highest id in the batch that is being archived, or 0. */
    archiving: u48(),
  },
  key: ['number'],
})

/** Two cache lines. Prices and quantities are in units of the instrument's scales. */
export const orderTable = defineTable('orders', {
  fields: {
    instrument: u32(),
    version: u32(),
    price: u53(),
    unfilled: u53(),
    filled: u53(),
    id: u48(),
    createdAt: u48(),
    updatedAt: u48(),
    expiresAt: u48(),
    /** Of the terms that it was placed with. */
    fingerprint: u16(),
    side: enumOf(...sides),
    state: enumOf(...states),
    user: text(32),
    clientOrderId: text(36),
  },
  key: ['instrument', 'id'],
  indexes: {
    byClientId: { on: ['instrument', 'user', 'clientOrderId'], unique: true },
    byUser: { on: ['user', 'instrument'], ordered: true },
    byLevel: { on: ['instrument', 'side', 'price'], ordered: true, sum: 'unfilled' },
    byExpiry: { on: ['expiresAt'], ordered: true, where: (order) => order.expiresAt !== 0 },
  },
})

export const field = orderTable.fields
export const orderBytes = orderTable.recordBytes

/** The key of an order, a chunk of events or an archive batch: instrument and a 48-bit number. */
export const keyBytes = 10

export function writeKey(view: DataView, at: number, instrument: number, number: number): void {
  view.setUint32(at, instrument)
  view.setUint16(at + 4, number / 2 ** 32)
  view.setUint32(at + 6, number >>> 0)
}

export function keyOf(instrument: number, number: number): Uint8Array {
  const key = new Uint8Array(keyBytes)
  writeKey(new DataView(key.buffer), 0, instrument, number)
  return key
}

export function numberInKey(bytes: Uint8Array, keyStart: number): number {
  let number = 0
  for (let i = 4; i < keyBytes; i++) number = number * 256 + bytes[keyStart + i]!
  return number
}

/** The keys of an instrument from a number on. */
export function keysFrom(instrument: number, number: number): { gte: Uint8Array; lte: Uint8Array } {
  return { gte: keyOf(instrument, number), lte: keyOf(instrument, 2 ** 48 - 1) }
}

export interface Scales {
  readonly name: string
  readonly priceScale: number
  readonly quantityScale: number
}

export function readOrder(view: DataView, base: number, { name, priceScale, quantityScale }: Scales): Order {
  const state = field.state.read(view, base)
  const unfilled = field.unfilled.read(view, base)
  const filled = field.filled.read(view, base)
  return {
    instrument: name,
    id: field.id.read(view, base),
    clientOrderId: field.clientOrderId.read(view, base),
    user: field.user.read(view, base),
    side: field.side.read(view, base),
    state,
    price: formatUnits(field.price.read(view, base), priceScale),
    quantity: formatUnits(filled + unfilled, quantityScale),
    filled: formatUnits(filled, quantityScale),
    remaining: isActive(state) ? formatUnits(unfilled, quantityScale) : '0',
    version: field.version.read(view, base),
    createdAt: field.createdAt.read(view, base),
    updatedAt: field.updatedAt.read(view, base),
    expiresAt: field.expiresAt.read(view, base),
  }
}

const scratch = new Uint8Array(orderBytes)
const scratchView = new DataView(scratch.buffer)

/** Reads an order that is stored without its trailing zeros. */
export function readStoredOrder(bytes: Uint8Array, start: number, length: number, scales: Scales): Order {
  for (let i = 0; i < orderBytes; i++) scratch[i] = i < length ? bytes[start + i]! : 0
  return readOrder(scratchView, 0, scales)
}

/** Part of the format: a retry is compared with it long after the placement. */
export function fingerprintOf(view: DataView, base: number): number {
  const mix = (hash: number, word: number): number => {
    const product = Math.imul(hash ^ word, 0x9e3779b1)
    return product ^ (product >>> 15)
  }
  let hash = view.getUint8(base + field.side.offset) + 1
  for (let at = 0; at < 16; at += 4) hash = mix(hash, view.getInt32(base + field.price.offset + at, true))
  return mix(hash, view.getInt32(base + field.expiresAt.offset, true)) >>> 16
}
