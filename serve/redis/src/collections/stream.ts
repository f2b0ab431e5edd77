/**
 * Stream storage. Entries are keyed by ID in index 0, and consumer groups use indexes 2 to 5 (stream-groups.ts). An empty
 * stream keeps its key. The collection header continues with:
 *
 *   24 last ID | 40 first ID | 56 largest deleted ID | 72 u64 entries ever added      (big-endian)
 *
 * An entry's value alternates fields and values:
 *
 *   0 u32 string count | { u8 length below 255, or 255 and u32 length | bytes } for each string      (little-endian)
 *
 * Invariant: `firstId` is the ID of a live entry, or 0 if the stream is empty. Records before it have been trimmed and await
 * garbage collection (gc-markers.ts). A command that modifies a stream must call `save` once, at the end, unless it changed only
 * pending entries.
 */

import { copyBytes } from '@orbitkv/bytes'
import type { RecordView } from '@orbitkv/engine'
import type { Arguments } from '../protocol/arguments.ts'
import type { Scratch } from '../protocol/scratch.ts'
import { type Collection, findCollection, newCollection, readCollection, streamTag } from './collection.ts'
import type { Context } from './context.ts'
import { elementHeadBytes, elementOrder, groupOrder, orderStart } from './element-keys.ts'
import { streamStateBytes } from './header.ts'
import { absent } from './sizes.ts'
import { formatId, idBytes, idMax, idToBytes, readId, type StreamId, writeId } from './stream-ids.ts'

/** An inclusive range of entry IDs. */
export interface EntryRange {
  readonly first: StreamId
  readonly last: StreamId
  readonly isReverse?: boolean
  readonly limit?: number
}

export const allEntries: EntryRange = { first: 0n, last: idMax }

/** A stream's metadata, apart from its length. */
export interface StreamState {
  lastId: StreamId
  firstId: StreamId
  /** The largest ID that was deleted individually rather than trimmed, or 0 if there is none. */
  maxDeletedId: StreamId
  /** The number of entries ever added. */
  entriesAdded: bigint
}

const stateBytes = new Uint8Array(streamStateBytes)
const stateView = new DataView(stateBytes.buffer)

export class Stream implements StreamState {
  readonly collection: Collection
  lastId: StreamId = 0n
  firstId: StreamId = 0n
  maxDeletedId: StreamId = 0n
  entriesAdded = 0n

  constructor(collection: Collection) {
    this.collection = collection
    if (collection.state.length > 0) Object.assign(this, readState(collection.state))
  }

  get length(): number {
    return this.collection.length
  }

  /** Appends an entry whose value is `value[0, end)`. */
  add(id: StreamId, value: Uint8Array, end: number): void {
    this.collection.put(idToBytes(id), 0, idBytes, value, 0, end, absent)
    if (this.collection.length === 0) this.firstId = id
    this.collection.length++
    this.entriesAdded++
    this.lastId = id
  }

  has(id: StreamId): boolean {
    return this.length > 0 && id >= this.firstId && this.collection.has(idToBytes(id))
  }

  /** Deletes an existing entry. Call `updateFirstId` after the last deletion. */
  remove(id: StreamId): void {
    this.collection.delete(idToBytes(id), 0, idBytes)
    this.collection.length--
  }

  /** Trims the first `count` entries without deleting them one by one; garbage collection removes them later. */
  trim(count: number): void {
    this.firstId = count === this.length ? 0n : this.#idAt(count)
    this.collection.subtract(count)
    this.collection.discardTrimmed()
  }

  /** The ID of the entry at a zero-based index. */
  #idAt(index: number): StreamId {
    return entryId(this.collection.at(index, { gte: firstKeyOf(this.collection, this.firstId) }))
  }

  /** The IDs of trimmed entries that have not been garbage-collected yet. */
  trimmedIds(): StreamId[] {
    const bounds = { lt: firstKeyOf(this.collection, this.firstId) }
    return Array.from(this.collection.records(elementOrder, bounds), entryId)
  }

  /** Recomputes `firstId` after entries were removed. */
  updateFirstId(): void {
    const first = this.firstId
    this.firstId = 0n
    if (this.length === 0) return
    for (const record of this.entries({ first, last: idMax, limit: 1 })) this.firstId = entryId(record)
  }

  /** Iterates over the entries in a range. Each record is valid until the iterator advances. */
  entries({ isReverse = false, limit, ...range }: EntryRange): Iterable<RecordView> {
    const bounds = this.#bounds(range)
    if (bounds === undefined) return []
    const options = limit === undefined ? { reverse: isReverse } : { reverse: isReverse, limit }
    return this.collection.records(elementOrder, { ...bounds, ...options })
  }

  count({ limit = Number.POSITIVE_INFINITY, ...range }: EntryRange): number {
    const bounds = this.#bounds(range)
    return bounds === undefined ? 0 : this.collection.count(elementOrder, { ...bounds, limit })
  }

  #bounds({ first, last }: EntryRange): { gte: Uint8Array; lte: Uint8Array } | undefined {
    const start = first > this.firstId ? first : this.firstId
    if (this.length === 0 || start > last) return undefined
    return {
      gte: this.collection.elementKey(idToBytes(start)),
      lte: this.collection.elementKey(idToBytes(last)),
    }
  }

  /**
   * Writes the stream's header. It does not wake blocked clients, so after adding an entry, also call
   * `collection.wake`.
   */
  save(): void {
    this.store()
    this.collection.write()
  }

  /** Encodes the stream's metadata into the collection, without saving it. */
  store(): void {
    const view = stateView
    writeId(view, 0, this.lastId)
    writeId(view, idBytes, this.firstId)
    writeId(view, 2 * idBytes, this.maxDeletedId)
    view.setBigUint64(3 * idBytes, this.entriesAdded)
    this.collection.state = stateBytes.slice()
  }
}

/** Returns the key of a stream's first live record. Earlier records of the same stream are trimmed entries. */
export function firstKeyOf({ generation }: Pick<Collection, 'generation'>, firstId: StreamId): Uint8Array {
  if (firstId === 0n) return orderStart(generation, groupOrder)
  const key = orderStart(generation, elementOrder)
  return Buffer.concat([key, idToBytes(firstId)])
}

export function readState(state: Uint8Array): StreamState {
  stateBytes.set(state)
  return {
    lastId: readId(state, 0),
    firstId: readId(state, idBytes),
    maxDeletedId: readId(state, 2 * idBytes),
    entriesAdded: stateView.getBigUint64(3 * idBytes),
  }
}

export function findStream(call: Context, index: number): Stream | undefined {
  const collection = findCollection(call, index, streamTag)
  return collection === undefined ? undefined : new Stream(collection)
}

/** Like `findStream`, and counts a keyspace hit or miss. For read commands. */
export function readStream(call: Context, index: number): Stream | undefined {
  const collection = readCollection(call, index, streamTag)
  return collection === undefined ? undefined : new Stream(collection)
}

/** Creates a stream. The caller must save it. */
export function newStream(call: Context, index: number): Stream {
  return new Stream(newCollection(call, call.arguments.copy(index), streamTag))
}

/** Replies with an unsigned 64-bit counter as a signed integer. As in Redis, values from 2^63 up appear negative. */
export function replyCounter({ reply }: Context, value: bigint): void {
  reply.integer(BigInt.asIntN(64, value))
}

export function entryId({ bytes, keyStart }: RecordView): StreamId {
  return readId(bytes, keyStart + elementHeadBytes)
}

/** A length byte with this value means that a 4-byte length follows. */
const longMark = 255
const countBytes = 4
const lengthBytesMax = 5

/** Encodes the arguments from index `first` on as an entry value in scratch memory. Returns its length. */
export function packFields(args: Arguments, first: number, scratch: Scratch): number {
  let bytesMax = countBytes
  for (let index = first; index < args.count; index++) bytesMax += lengthBytesMax + args.length(index)
  const bytes = scratch.reserve(bytesMax)
  const view = new DataView(bytes.buffer, bytes.byteOffset)
  view.setUint32(0, args.count - first, true)
  let offset = countBytes
  for (let index = first; index < args.count; index++) {
    const length = args.length(index)
    bytes[offset++] = Math.min(length, longMark)
    if (length >= longMark) {
      view.setUint32(offset, length, true)
      offset += 4
    }
    copyBytes(bytes, offset, args.bytes, args.start(index), args.end(index))
    offset += length
  }
  return offset
}

/** Calls `each` for every string of an entry value. Returns the string count, or undefined if the value is malformed. */
export function unpackFields(
  value: Uint8Array,
  start: number,
  end: number,
  each: (start: number, end: number) => void,
): number | undefined {
  if (end - start < countBytes) return undefined
  const view = new DataView(value.buffer, value.byteOffset)
  const count = view.getUint32(start, true)
  let offset = start + countBytes
  for (let i = 0; i < count; i++) {
    if (offset >= end) return undefined
    let length = value[offset++]
    if (length === longMark) {
      if (offset + 4 > end) return undefined
      length = view.getUint32(offset, true)
      offset += 4
    }
    if (offset + length > end) return undefined
    each(offset, offset + length)
    offset += length
  }
  return offset === end ? count : undefined
}

/** Replies with an entry: its ID, then its fields and values. */
export function replyEntry({ reply }: Context, record: RecordView): void {
  const { bytes, valueStart, valueBytes } = record
  reply.array(2)
  reply.bulkText(formatId(entryId(record)))
  reply.array(new DataView(bytes.buffer, bytes.byteOffset).getUint32(valueStart, true))
  unpackFields(bytes, valueStart, valueStart + valueBytes, (start, end) => reply.bulk(bytes, start, end))
}

/** Replies with the entry that has this ID, which must exist. */
export function replyEntryOf(call: Context, stream: Stream, id: StreamId): void {
  for (const record of stream.entries({ first: id, last: id })) replyEntry(call, record)
}

export function replyEntries(call: Context, stream: Stream, range: EntryRange): void {
  call.reply.array(stream.count(range))
  for (const record of stream.entries(range)) replyEntry(call, record)
}
