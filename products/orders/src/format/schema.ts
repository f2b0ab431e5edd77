/**
 * The keyspaces and keys of the order store. Spec: docs/formats/orders-v4.md
 *
 * Invariant: every key starts with the instrument's number, big-endian, whose upper half is the instrument's slot. The
 * exceptions are in retired.ts.
 */

import { keyspaceTable } from '@orbitkv/engine'
import type { WriteBatch } from '@orbitkv/records'
import { slotOf } from '@orbitkv/routing'
import { slotKeyspacesOf } from '@orbitkv/shard'

export const formatVersion = 2
/** The format of an instrument that has had a report id or a late fill. Spec: docs/formats/orders-v6.md */
export const reportsFormatVersion = 6
export const keyspaces: Record<keyof typeof keyspaceTable.orders, number> = keyspaceTable.orders
/** The keyspaces whose keys start with a slot. */
export const slotKeyspaces: readonly number[] = slotKeyspacesOf.orders
export const u48Max = 2 ** 48 - 1

export function slotOfInstrument(name: string): number {
  const bytes = Buffer.from(name)
  return slotOf(bytes, 0, bytes.length)
}

/** The fields of a store's record that this package reads. */
export interface Stored {
  readonly bytes: Uint8Array
  readonly keyStart: number
  readonly keyBytes: number
  readonly valueStart: number
  readonly valueBytes: number
}

/** Builds a key: the instrument's number, followed by 48-bit numbers. */
export function keyOf(instrument: number, ...numbers: number[]): Uint8Array {
  const key = new Uint8Array(4 + 6 * numbers.length)
  writeKey(key, 0, instrument, numbers)
  return key
}

function writeKey(key: Uint8Array, at: number, instrument: number, numbers: readonly number[]): void {
  for (let shift = 24; shift >= 0; shift -= 8) key[at++] = instrument >>> shift
  for (const number of numbers) {
    const high = number / 2 ** 32
    key[at++] = high >>> 8
    key[at++] = high
    for (let shift = 24; shift >= 0; shift -= 8) key[at++] = number >>> shift
  }
}

function readBigEndian(bytes: Uint8Array, start: number, end: number): number {
  let number = 0
  for (let at = start; at < end; at++) number = number * 256 + bytes[at]!
  return number
}

export const instrumentInKey = ({ bytes, keyStart }: Stored): number => readBigEndian(bytes, keyStart, keyStart + 4)
/** The first 48-bit number in a key. */
export const numberInKey = ({ bytes, keyStart }: Stored): number => readBigEndian(bytes, keyStart + 4, keyStart + 10)

/** The range of an instrument's keys whose first 48-bit number is at least `number`. */
export function keysFrom(instrument: number, number: number): { gte: Uint8Array; lt: Uint8Array } {
  return { gte: keyOf(instrument, number), lt: keyOf(instrument + 1) }
}

export const viewOfBytes = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length)

/** A view of a record's value, valid as long as the record is. */
export function viewOf({ bytes, valueStart, valueBytes }: Stored): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset + valueStart, valueBytes)
}

export function copyOf(view: DataView): Uint8Array<ArrayBuffer> {
  return new Uint8Array(view.buffer, view.byteOffset, view.byteLength).slice()
}

export function jsonOf<Value>({ bytes, valueStart, valueBytes }: Stored): Value {
  return JSON.parse(Buffer.from(bytes.buffer, bytes.byteOffset + valueStart, valueBytes).toString())
}

/** A key without its keyspace. */
export type Key = readonly [instrument: number, ...numbers: number[]]

/** Adds a put to the batch. The value must not change until the batch is written. */
export function putValue(
  batch: WriteBatch,
  keyspace: number,
  key: Key,
  value: Uint8Array,
  start = 0,
  end = value.length,
): void {
  const keyStart = stageKey(batch, key)
  batch.put(keyspace, keyStart, keyStart + keyBytesOf(key), value, start, end)
}

export function deleteValue(batch: WriteBatch, keyspace: number, key: Key): void {
  const keyStart = stageKey(batch, key)
  batch.delete(keyspace, keyStart, keyStart + keyBytesOf(key))
}

/** Deletes the keys from `first` (inclusive) to `end` (exclusive). */
export function deleteRange(batch: WriteBatch, keyspace: number, first: Key, end: Key): void {
  const keyStart = stageKey(batch, first)
  batch.deleteRange(keyspace, keyStart, keyStart + keyBytesOf(first), keyOf(...end))
}

const keyBytesOf = (key: Key): number => 6 * key.length - 2

function stageKey(batch: WriteBatch, key: Key): number {
  const start = batch.reserve(keyBytesOf(key))
  writeKey(batch.bytes, start, key[0], key.slice(1))
  return start
}

export function getU48(view: DataView, at: number): number {
  const high = view.getUint16(at + 4, true)
  return high === 0 ? view.getUint32(at, true) : view.getUint32(at, true) + high * 2 ** 32
}

export function setU48(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true)
  view.setUint16(at + 4, value / 2 ** 32, true)
}

/** `indexOf` for a short list of constants. Unlike the built-in, it is inlined. */
export function codeOf<Value>(values: readonly Value[], value: Value): number {
  for (let code = 0; code < values.length; code++) if (values[code] === value) return code
  return -1
}

export const padded = (bytes: number): number => (bytes + 3) & ~3

/**
 * Copies whole four-byte words, and returns the end offset in the target. For data as small as an order record, this
 * loop is faster than a native copy.
 */
export function copyWords(source: DataView, start: number, end: number, target: DataView, at: number): number {
  for (let from = start; from < end; from += 4, at += 4) target.setInt32(at, source.getInt32(from, true), true)
  return at
}

/** Compares text that is padded with zeros to whole words. */
export function equalWords(a: DataView, aStart: number, b: DataView, bStart: number, bytes: number): boolean {
  for (let i = 0; i < bytes; i += 4) if (a.getInt32(aStart + i, true) !== b.getInt32(bStart + i, true)) return false
  return true
}

const textScratch = Buffer.alloc(256)
const textScratchView = viewOfBytes(textScratch)

export function readText(view: DataView, start: number, bytes: number): string {
  copyWords(view, start, start + bytes, textScratchView, 0)
  return textScratch.toString('utf8', 0, bytes)
}

/** One round of the hash function. It is part of the stored format. */
export function mix(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e3779b1)
  return product ^ (product >>> 15)
}
