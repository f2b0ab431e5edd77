/**
 * The stored form of orders. Spec: docs/formats/orders-v1.md
 *
 * Invariant: every key starts with the instrument's number, big-endian, whose upper half is the instrument's slot.
 */

import { defineTable, enumOf, formatUnits, text, u16, u32, u48, u53, type WriteBatch } from '@orbitkv/records'
import { isActive } from './lifecycle.ts'
import { type Order, sides, states } from './types.ts'

export const formatVersion = 1
export const keyspaces = { instruments: 386, pages: 387, finished: 388, receipts: 389, events: 390 }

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
    /** The orders that finished up to this event are archived. */
    archived: u48(),
    /** The last event of the batch that is being archived, or 0. */
    archiving: u48(),
    /** The pages include all events up to this one. */
    checkpointed: u48(),
    /** Of client hashes. Random, so that clients cannot choose ids that collide. */
    seed: u32(),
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
    byUser: { on: ['user', 'instrument'], ordered: true },
    byLevel: { on: ['instrument', 'side', 'price'], ordered: true, sum: 'unfilled' },
    byExpiry: { on: ['expiresAt'], ordered: true, where: (order) => order.expiresAt !== 0 },
  },
})

export const field = orderTable.fields
export const orderBytes = orderTable.recordBytes

/** The key of a page, a chunk of events or receipts: instrument and a 48-bit number. */
export const keyBytes = 10

/** What is read here of a record of the store. */
interface Stored {
  readonly bytes: Uint8Array
  readonly keyStart: number
  readonly valueStart: number
  readonly valueBytes: number
}

function writeKey(key: Uint8Array, at: number, instrument: number, number: number): void {
  for (let i = 0; i < 4; i++) key[at + i] = instrument >>> (24 - 8 * i)
  for (let i = keyBytes - 1, rest = number; i >= 4; i--, rest = Math.floor(rest / 256)) key[at + i] = rest
}

export function keyOf(instrument: number, number: number): Uint8Array {
  const key = new Uint8Array(keyBytes)
  writeKey(key, 0, instrument, number)
  return key
}

function readBigEndian(bytes: Uint8Array, start: number, end: number): number {
  let number = 0
  for (let at = start; at < end; at++) number = number * 256 + bytes[at]!
  return number
}

export const instrumentInKey = ({ bytes, keyStart }: Stored): number => readBigEndian(bytes, keyStart, keyStart + 4)
export const numberInKey = ({ bytes, keyStart }: Stored): number =>
  readBigEndian(bytes, keyStart + 4, keyStart + keyBytes)

/** Valid as long as the record is. */
export function viewOf({ bytes, valueStart, valueBytes }: Stored): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset + valueStart, valueBytes)
}

export function putValue(
  batch: WriteBatch,
  keyspace: number,
  instrument: number,
  number: number,
  value: Uint8Array,
  start: number,
  end: number,
): void {
  const key = batch.reserve(keyBytes)
  writeKey(batch.bytes, key, instrument, number)
  batch.put(keyspace, key, key + keyBytes, value, start, end)
}

export function deleteValue(batch: WriteBatch, keyspace: number, instrument: number, number: number): void {
  const key = batch.reserve(keyBytes)
  writeKey(batch.bytes, key, instrument, number)
  batch.delete(keyspace, key, key + keyBytes)
}

export const getU48 = (view: DataView, at: number): number =>
  view.getUint32(at, true) + view.getUint16(at + 4, true) * 2 ** 32

export function setU48(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true)
  view.setUint16(at + 4, value / 2 ** 32, true)
}

/** Copies whole four-byte words, and returns their end in the target. At a record's size, a native copy is slower. */
export function copyWords(source: DataView, start: number, end: number, target: DataView, at: number): number {
  for (let from = start; from < end; from += 4, at += 4) target.setInt32(at, source.getInt32(from, true), true)
  return at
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

const scratch = new DataView(new ArrayBuffer(orderBytes))

/** Reads an order that is stored without its trailing zeros. */
export function readStoredOrder(view: DataView, start: number, end: number, scales: Scales): Order {
  for (let at = copyWords(view, start, end, scratch, 0); at < orderBytes; at += 4) scratch.setInt32(at, 0)
  return readOrder(scratch, 0, scales)
}

/** One step of the stored hashes. */
export function mix(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e3779b1)
  return product ^ (product >>> 15)
}

/** Part of the format: a retry is compared with it long after the placement. */
export function fingerprintOf(view: DataView, base: number): number {
  let hash = view.getUint8(base + field.side.offset) + 1
  for (let at = 0; at < 16; at += 4) hash = mix(hash, view.getInt32(base + field.price.offset + at, true))
  return mix(hash, view.getInt32(base + field.expiresAt.offset, true)) >>> 16
}
