/**
 * Stream consumer groups: each group's read position, its consumers, and its pending (delivered but unacknowledged) entries.
 * All are stored as records of the stream, so they are deleted with it, and one entry of a large group can be updated alone:
 *
 *   order 2 | group                    group: last delivered ID | i64 entries read, -1 if unknown | u64 group number, if any
 *   order 3 | head | consumer          consumer: u64 time last seen
 *   order 4 | head | id                pending entry: u64 delivery time | u64 delivery count | consumer
 *   order 5 | head | consumer | id     pending entry by consumer: empty value
 *
 * Numbers and IDs are big-endian. `head` is the group's key prefix, built from its name and number. A consumer name that is
 * followed by an ID is length-prefixed (stream-group-names.ts).
 *
 * Deleting a large group leaves the records under its prefix to garbage collection. The next group with the same name gets a
 * number, and therefore a different prefix.
 *
 * Invariant: a pending entry is written and deleted in both indexes together, and its group and consumer exist. The stream
 * entry itself may have been deleted since.
 */

import { assert } from '@orbitkv/base'
import { prefixEnd } from '@orbitkv/bytes'
import { copyKey, copyValue, type Range, type RecordView } from '@orbitkv/engine'
import { latin1 } from '../protocol/text.ts'
import { type Collection, memberOf } from './collection.ts'
import { ElementKey, elementHeadBytes, generationBytes, groupOrder, type Span } from './element-keys.ts'
import { firstKeyOf, Stream } from './stream.ts'
import { groupHead, headBytesAt, join, withLength } from './stream-group-names.ts'
import { idBytes, idMax, idToBytes, readId, type StreamId, writeId } from './stream-ids.ts'

export const consumerOrder = 3
export const pendingOrder = 4
export const ownedOrder = 5

/** The value of `entriesRead` when it is unknown. */
export const unknownReads = -1n
/** The size of a group's value, excluding the optional number. */
export const groupValueBytes = idBytes + 8
export const consumerValueBytes = 8
/** The size of a pending entry's value before the consumer name. */
export const pendingHeadBytes = 16
/** Up to this many records are deleted together with a group or consumer. Larger deletions use garbage collection if possible. */
const deletedAtOnceMax = 500

/**
 * The batch sizes for iterating over pending entries. They start small and double, which keeps the number of batches
 * low: before each batch is read, the changes that the caller has made in between must be sorted.
 */
const readAheadMin = 16
const readAheadMax = 65_536
const nothing = new Uint8Array(0)

/** An entry that was delivered to a consumer and not yet acknowledged. */
export interface Pending {
  readonly id: StreamId
  readonly consumer: Uint8Array
  readonly deliveredAt: number
  readonly deliveries: bigint
}

export interface Consumer {
  readonly name: Uint8Array
  readonly seenAt: number
}

export class Group {
  readonly stream: Stream
  readonly name: Uint8Array
  lastId: StreamId
  /** How many of the entries ever added lie at or before `lastId`. */
  entriesRead: bigint
  /** The key prefix of the group's consumers and pending entries. */
  head: Uint8Array
  #number: number
  readonly #collection: Collection

  constructor(stream: Stream, name: Uint8Array, lastId: StreamId, entriesRead: bigint, number: number) {
    this.stream = stream
    this.name = name
    this.lastId = lastId
    this.entriesRead = entriesRead
    this.head = groupHead(name, number)
    this.#number = number
    this.#collection = stream.collection
  }

  save(): void {
    const value = new Uint8Array(groupValueBytes + (this.#number === 0 ? 0 : 8))
    const view = new DataView(value.buffer)
    writeId(view, 0, this.lastId)
    view.setBigInt64(idBytes, this.entriesRead)
    if (this.#number !== 0) view.setBigUint64(groupValueBytes, BigInt(this.#number))
    this.#collection.putOf(groupOrder, this.name, value)
  }

  /** Deletes the group with its consumers and pending entries. */
  delete(): void {
    this.#collection.deleteOf(groupOrder, this.name)
    if (this.countRecords([consumerOrder, pendingOrder], deletedAtOnceMax + 1) > deletedAtOnceMax) {
      this.#collection.discardGroup(this.head)
      return
    }
    for (const order of [consumerOrder, pendingOrder, ownedOrder]) {
      const members = Array.from(this.#collection.records(order, this.#within(order, this.head)), (record) =>
        memberOf(record),
      )
      for (const member of members) this.#collection.deleteOf(order, member)
    }
  }

  // ---- consumers

  *consumers(): Iterable<Consumer> {
    const nameStart = elementHeadBytes + this.head.length
    for (const record of this.#collection.records(consumerOrder, this.#within(consumerOrder, this.head))) {
      yield { name: memberOf(record, nameStart), seenAt: timeIn(record) }
    }
  }

  countConsumers(): number {
    return this.#collection.count(consumerOrder, this.#within(consumerOrder, this.head))
  }

  hasConsumer(name: Uint8Array): boolean {
    return this.#collection.getOf(consumerOrder, join(this.head, name)) !== undefined
  }

  /** Updates a consumer's last-seen time, creating the consumer if necessary. */
  seeConsumer(name: Uint8Array, now: number): void {
    const value = new Uint8Array(consumerValueBytes)
    new DataView(value.buffer).setBigUint64(0, BigInt(now))
    this.#collection.putOf(consumerOrder, join(this.head, name), value)
  }

  /** Returns the number of records that deleting this consumer would write. */
  countToDelete(name: Uint8Array): number {
    const owned = this.countOwned(name)
    if (!this.#movesOthers(owned)) return 2 * owned + 2
    return 2 * (this.countPending() - owned) + this.countConsumers() + 2
  }

  /** Deletes a consumer and its pending entries. Returns how many it had. */
  deleteConsumer(name: Uint8Array): number {
    const owned = this.countOwned(name)
    if (this.#movesOthers(owned)) this.#moveOthers(name)
    else {
      for (const id of [...this.#ownedIds(name, 0n)]) this.#deletePending(id, name)
      this.#collection.deleteOf(consumerOrder, join(this.head, name))
    }
    return owned
  }

  /**
   * Whether to delete a consumer that has `owned` pending entries by moving the other consumers to a new key prefix and
   * garbage-collecting the old one. That is cheaper if the consumer has most of a large number of entries.
   */
  #movesOthers(owned: number): boolean {
    return owned > deletedAtOnceMax && this.countRecords([pendingOrder], 2 * owned) < 2 * owned
  }

  #moveOthers(name: Uint8Array): void {
    const others = [...this.consumers()].filter((consumer) => Buffer.compare(consumer.name, name) !== 0)
    const kept = others.map((consumer) => ({ consumer, pendings: [...this.owned(consumer.name, 0n)] }))
    this.#collection.discardGroup(this.head)
    this.#number = this.#collection.newNumber()
    this.head = groupHead(this.name, this.#number)
    this.save()
    for (const { consumer, pendings } of kept) {
      this.seeConsumer(consumer.name, consumer.seenAt)
      for (const pending of pendings) this.putPending(pending, undefined)
    }
  }

  // ---- pending entries

  pending(id: StreamId): Pending | undefined {
    const record = this.#collection.getOf(pendingOrder, join(this.head, idToBytes(id)))
    return record === undefined ? undefined : pendingIn(id, record)
  }

  /** Adds or updates a pending entry. `old` is the existing pending entry with the same ID, if any. */
  putPending(pending: Pending, old: Pending | undefined): void {
    const { id, consumer, deliveredAt, deliveries } = pending
    const value = new Uint8Array(pendingHeadBytes + consumer.length)
    const view = new DataView(value.buffer)
    view.setBigUint64(0, BigInt(deliveredAt))
    view.setBigUint64(8, deliveries)
    value.set(consumer, pendingHeadBytes)
    this.#collection.putOf(pendingOrder, join(this.head, idToBytes(id)), value)
    const isSame = old !== undefined && Buffer.compare(old.consumer, consumer) === 0
    if (isSame) return
    if (old !== undefined) this.#collection.deleteOf(ownedOrder, ownedMember(this.head, old.consumer, id))
    this.#collection.putOf(ownedOrder, ownedMember(this.head, consumer, id), nothing)
  }

  deletePending({ id, consumer }: Pending): void {
    this.#deletePending(id, consumer)
  }

  #deletePending(id: StreamId, consumer: Uint8Array): void {
    this.#collection.deleteOf(pendingOrder, join(this.head, idToBytes(id)))
    this.#collection.deleteOf(ownedOrder, ownedMember(this.head, consumer, id))
  }

  countPending(): number {
    return this.#collection.count(pendingOrder, this.#within(pendingOrder, this.head))
  }

  /** Counts a consumer's pending entries, starting at an ID. */
  countOwned(consumer: Uint8Array, first: StreamId = 0n): number {
    return this.#collection.count(ownedOrder, this.#between(ownedOrder, ownedHead(this.head, consumer), first, idMax))
  }

  /** Iterates over the pending entries in an ID range. The caller may modify them while iterating. */
  *pendings(first: StreamId, last: StreamId = idMax): Iterable<Pending> {
    yield* this.#ahead(pendingOrder, this.head, first, last, pendingIn)
  }

  /** Like `pendings`, for one consumer. */
  *owned(consumer: Uint8Array, first: StreamId, last: StreamId = idMax): Iterable<Pending> {
    for (const id of this.#ownedIds(consumer, first, last)) {
      const pending = this.pending(id)
      assert(pending !== undefined, "a consumer's pending entry is also in the group's index")
      yield pending
    }
  }

  /** Counts the group's records in the given indexes, up to `limit` in each. */
  countRecords(orders: readonly number[], limit: number): number {
    const count = (order: number): number => this.#collection.count(order, { ...this.#within(order, this.head), limit })
    return orders.reduce((sum, order) => sum + count(order), 0)
  }

  #ownedIds(consumer: Uint8Array, first: StreamId, last: StreamId = idMax): Iterable<StreamId> {
    return this.#ahead(ownedOrder, ownedHead(this.head, consumer), first, last, (id) => id)
  }

  /** The first or last pending ID, or undefined if nothing is pending. */
  pendingEdge(isReverse: boolean): StreamId | undefined {
    const bounds = this.#within(pendingOrder, this.head)
    for (const record of this.#collection.records(pendingOrder, { ...bounds, reverse: isReverse, limit: 1 })) {
      return lastIdIn(record)
    }
    return undefined
  }

  /** Maps `read` over records whose keys end in an ID. It reads in batches, so the caller can read and write between items. */
  *#ahead<Item>(
    order: number,
    head: Uint8Array,
    first: StreamId,
    last: StreamId,
    read: (id: StreamId, record: RecordView) => Item,
  ): Iterable<Item> {
    let limit = readAheadMin
    for (let from = first; from <= last; ) {
      const items: Item[] = []
      const bounds = this.#between(order, head, from, last)
      for (const record of this.#collection.records(order, { ...bounds, limit })) {
        const id = lastIdIn(record)
        items.push(read(id, record))
        from = id + 1n
      }
      yield* items
      if (items.length < limit) return
      limit = Math.min(2 * limit, readAheadMax)
    }
  }

  #between(order: number, head: Uint8Array, first: StreamId, last: StreamId): Range {
    return {
      gte: this.#collection.elementKey(join(head, idToBytes(first)), order),
      lte: this.#collection.elementKey(join(head, idToBytes(last)), order),
    }
  }

  /** The range of all keys that start with `head`. */
  #within(order: number, head: Uint8Array): Range {
    const first = this.#collection.elementKey(head, order)
    const end = prefixEnd(first)
    return end === undefined ? { gte: first } : { gte: first, lt: end }
  }
}

export function findGroup(stream: Stream, name: Uint8Array): Group | undefined {
  const record = stream.collection.getOf(groupOrder, name)
  return record === undefined ? undefined : groupIn(stream, name, record)
}

export function groupsOf(stream: Stream): Group[] {
  return Array.from(stream.collection.records(groupOrder), (record) => groupIn(stream, memberOf(record), record))
}

export function countGroups(stream: Stream): number {
  return stream.collection.count(groupOrder, {})
}

/** Creates a group. The caller must save it. */
export function newGroup(stream: Stream, name: Uint8Array, lastId: StreamId, entriesRead: bigint): Group {
  const group = new Group(stream, name, lastId, entriesRead, 0)
  const isHeadFree = group.countRecords([consumerOrder, pendingOrder, ownedOrder], 1) === 0
  return isHeadFree ? group : new Group(stream, name, lastId, entriesRead, stream.collection.newNumber())
}

function groupIn(stream: Stream, name: Uint8Array, record: RecordView): Group {
  const value = copyValue(record)
  const view = new DataView(value.buffer, value.byteOffset)
  const number = value.length === groupValueBytes ? 0 : Number(view.getBigUint64(groupValueBytes))
  return new Group(stream, name, readId(value, 0), view.getBigInt64(idBytes), number)
}

/** The records of a stream and its groups, excluding those awaiting garbage collection. */
export function* streamRecords(collection: Collection): Iterable<RecordView> {
  const stream = new Stream(collection)
  const heads = new Set(groupsOf(stream).map(({ head }) => latin1(head, 0, head.length)))
  for (const record of collection.allRecords(firstKeyOf(collection, stream.firstId))) {
    const { bytes, keyStart } = record
    const start = keyStart + elementHeadBytes
    const isOfGroup = bytes[keyStart + generationBytes] > groupOrder
    if (!isOfGroup || heads.has(latin1(bytes, start, start + headBytesAt(bytes, start)))) yield record
  }
}

function pendingIn(id: StreamId, record: RecordView): Pending {
  const value = copyValue(record)
  return {
    id,
    deliveredAt: timeIn(record),
    deliveries: new DataView(value.buffer, value.byteOffset).getBigUint64(8),
    consumer: value.slice(pendingHeadBytes),
  }
}

/** Reads the timestamp at the start of a record's value. */
function timeIn({ bytes, valueStart }: RecordView): number {
  return Number(new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(valueStart))
}

/** Reads the ID at the end of a record's key. */
function lastIdIn(record: RecordView): StreamId {
  return readId(copyKey(record), record.keyBytes - idBytes)
}

// ---- keys

/** The key ranges of a group's consumers and pending entries, one per index. */
export function groupSpans(generation: number, head: Uint8Array): readonly Span[] {
  const key = new ElementKey()
  return [consumerOrder, pendingOrder, ownedOrder].map((order) => {
    const first = key.element(generation, head, 0, head.length, order).copy()
    return { first, end: prefixEnd(first) }
  })
}

function ownedMember(group: Uint8Array, consumer: Uint8Array, id: StreamId): Uint8Array {
  return join(ownedHead(group, consumer), idToBytes(id))
}

function ownedHead(group: Uint8Array, consumer: Uint8Array): Uint8Array {
  return join(group, withLength(consumer))
}
