/**
 * Incrementally sorts record locations by keyspace, key and revision.
 *
 * A record sorts by its keyspace followed by its key. The bytes that all records have in common at the start are
 * skipped, and the next 8 bytes are cached as the record's "head". The records themselves are compared only when their
 * heads are equal.
 */

import { compareBytes } from '@orbitkv/bytes'
import { type Log, LogRecord } from '@orbitkv/log'
import { HeadSort } from './head-sort.ts'
import type { LocationList } from './location-list.ts'

/** Records between clock checks. */
const recordsPerCheck = 64
const keyspaceBytes = 4

export class KeyOrder {
  readonly #log: Log
  readonly #locations: LocationList
  readonly #sort: HeadSort
  readonly #first = new LogRecord()
  readonly #record = new LogRecord()
  #shared = Number.MAX_SAFE_INTEGER
  #prefixed = 0
  #headed = 0

  /** The records must not move until `step` has returned true. */
  constructor(log: Log, locations: LocationList) {
    this.#log = log
    this.#locations = locations
    this.#sort = new HeadSort(locations.length, (a, b) =>
      compareRecords(this.#read(this.#first, a), this.#read(this.#record, b)),
    )
  }

  get length(): number {
    return this.#locations.length
  }

  /** Returns the index in the location list of the record that has position `index` in sorted order. */
  at(index: number): number {
    return this.#sort.item(index)
  }

  /** Frees the sort's memory, but not the list. The order cannot be used afterwards. */
  free(): void {
    this.#sort.free()
  }

  /** Sorts while `hasTimeLeft` returns true. Returns true when the sort is complete. */
  step(hasTimeLeft: () => boolean): boolean {
    while (this.#prefixed < this.length) {
      this.#narrowPrefix(this.#prefixed++)
      if (this.#prefixed % recordsPerCheck === 0 && !hasTimeLeft()) return false
    }
    while (this.#headed < this.length) {
      this.#setHead(this.#headed++)
      if (this.#headed % recordsPerCheck === 0 && !hasTimeLeft()) return false
    }
    return this.#sort.step(hasTimeLeft)
  }

  #narrowPrefix(item: number): void {
    const first = this.#read(this.#first, 0)
    const record = this.#read(this.#record, item)
    const end = Math.min(this.#shared, keyspaceBytes + Math.min(first.keyBytes, record.keyBytes))
    let shared = 0
    while (shared < end && byteAt(first, shared) === byteAt(record, shared)) shared++
    this.#shared = shared
  }

  #setHead(item: number): void {
    const record = this.#read(this.#record, item)
    this.#sort.setHead(item, wordAt(record, this.#shared), wordAt(record, this.#shared + 4))
  }

  #read(record: LogRecord, item: number): LogRecord {
    const { bytesOf, wordsOf } = this.#log
    const segment = this.#locations.segment(item)
    const start = this.#locations.offset8(item) << 3
    return record.moveTo(bytesOf[segment], wordsOf[segment], start)
  }
}

/** A byte of the concatenated keyspace and key; 0 past the end. */
function byteAt({ keyspace, bytes, keyStart, keyBytes }: LogRecord, index: number): number {
  if (index < keyspaceBytes) return (keyspace >>> (8 * (keyspaceBytes - 1 - index))) & 0xff
  const at = index - keyspaceBytes
  return at < keyBytes ? bytes[keyStart + at] : 0
}

function wordAt(record: LogRecord, index: number): number {
  let word = 0
  for (let i = index; i < index + 4; i++) word = (word << 8) | byteAt(record, i)
  return word >>> 0
}

/** Compares two records by keyspace, then key, then revision. */
export function compareRecords(a: LogRecord, b: LogRecord): number {
  if (a.keyspace !== b.keyspace) return a.keyspace - b.keyspace
  const { bytes, keyStart, keyBytes } = b
  const order = compareBytes(a.bytes, a.keyStart, a.keyStart + a.keyBytes, bytes, keyStart, keyStart + keyBytes)
  return order !== 0 ? order : a.revision - b.revision
}
