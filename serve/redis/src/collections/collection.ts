/**
 * A handle on one collection for the duration of a command. The collection is a header record plus one record per
 * element. Element keys start with a number that is unique to the collection, its generation, so switching to a new
 * generation empties the collection in O(1).
 *
 * A command that modifies the collection must call `save` once, at the end. The changes take effect only when the
 * command's pending changes are committed.
 */

import { assert, MiB } from '@orbitkv/base'
import { copyBytes, equalBytes, prefixEnd } from '@orbitkv/bytes'
import { copyKey, defaultLimits, type Range, type RecordView } from '@orbitkv/engine'
import type { Arguments } from '../protocol/arguments.ts'
import { CommandError, wrongType } from '../protocol/command-error.ts'
import type { Collections } from './collections.ts'
import type { CompactLimits } from './compact-limits.ts'
import type { Context } from './context.ts'
import {
  elementHeadBytes,
  elementOrder,
  generationStart,
  memberBytesMax,
  orderStart,
  prefixBytes,
  tailOrder,
} from './element-keys.ts'
import {
  type Header,
  headerBytesList,
  headerBytesMax,
  headerBytesShort,
  readHeader,
  unknownSize,
  writeHeader,
} from './header.ts'
import { elementKeyspace, redisKeyspace } from './keyspaces.ts'
import { longMark, withFullMembers } from './long-members.ts'
import { chargeElement, requireRoomToStage } from './memory-guard.ts'
import { PendingChanges } from './pending.ts'
import { absent, elementSize, estimateSize } from './sizes.ts'

/** Record tags of the collection types. Strings have tag 0. */
export const hashTag = 1
export const listTag = 2
export const setTag = 3
export const sortedSetTag = 4
export const streamTag = 5

/** Set once the collection has outgrown Redis's compact encoding. As in Redis, it is never cleared. */
export const flagLarge = 1
/** Set once a set has had a non-integer member. */
export const flagNotIntegers = 2
/** Set if a list's positions have gaps, so that the n-th item must be found by counting. */
export const flagGaps = 4
/** Set if the collection may have members that are too long to fit in a record's key (long-members.ts). */
const flagLongMembers = 8

/**
 * A large new collection is written ahead of its command's batch, in batches of about this size (`Collections.stage`).
 */
const stagedBatchBytes = 4 * MiB
/**
 * Changes up to this size are written in one batch; larger ones copy the collection (`#rewrite`). The margin leaves
 * room for the header and for GC markers.
 */
const editBytesMax = defaultLimits.batchBytesMax - MiB
/** Removing fewer elements than this is not worth rebuilding the collection, which also restarts its open scans. */
const rebuildElementsMin = 1000

const noBytes = new Uint8Array(0)

export class Collection implements Header {
  flags = 0
  sizeBytes = 0
  generation = 0
  length = 0
  head = 0
  tail = 0
  state: Uint8Array = noBytes
  expiresAt = 0
  readonly tag: number
  readonly #collections: Collections
  readonly #keyBytes: Uint8Array
  readonly #keyStart: number
  readonly #keyEnd: number
  /** The change in size since the header was read. */
  #growthBytes = 0
  /**
   * Whether elements may be written before the command's own batch: true while no stored header refers to this
   * generation.
   */
  #mayStage = false

  /** The collection's key is `key[start, end)`. Those bytes must not change while the handle is in use. */
  constructor(collections: Collections, tag: number, key: Uint8Array, start: number, end: number) {
    this.#collections = collections
    this.tag = tag
    this.#keyBytes = key
    this.#keyStart = start
    this.#keyEnd = end
  }

  /** Returns a copy of the key. */
  get key(): Uint8Array {
    return this.#keyBytes.slice(this.#keyStart, this.#keyEnd)
  }

  get compactLimits(): CompactLimits {
    return this.#collections.compactLimits
  }

  /** Returns the record of the element `member[start, end)`, or undefined if there is none. */
  get(member: Uint8Array, start: number, end: number): RecordView | undefined {
    const { keys, pending } = this.#collections
    keys.element(this.generation, member, start, end)
    return pending.get(elementKeyspace, keys.bytes, 0, keys.end)
  }

  has(member: Uint8Array): boolean {
    return this.get(member, 0, member.length) !== undefined
  }

  /**
   * Adds or replaces an element. A caller that knows the old value's size, or that it is `absent`, can pass it to save
   * a lookup.
   */
  put(
    member: Uint8Array,
    start: number,
    end: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    oldValueBytes: number = this.valueBytes(member, start, end),
  ): void {
    const { keys, pending } = this.#collections
    keys.element(this.generation, member, start, end)
    pending.put(elementKeyspace, keys.bytes, 0, keys.end, value, valueStart, valueEnd)
    if (end - start > memberBytesMax && oldValueBytes === absent) {
      this.putOf(tailOrder, keys.digest(), member.subarray(start + prefixBytes, end))
      this.flags |= flagLongMembers
    }
    this.#growthBytes += elementSize(end - start, valueEnd - valueStart) - elementSize(end - start, oldValueBytes)
    this.#stageIfLarge(end - start + valueEnd - valueStart)
  }

  delete(
    member: Uint8Array,
    start: number,
    end: number,
    oldValueBytes: number = this.valueBytes(member, start, end),
  ): void {
    const { keys, pending } = this.#collections
    keys.element(this.generation, member, start, end)
    pending.delete(elementKeyspace, keys.bytes, 0, keys.end)
    if (end - start > memberBytesMax) this.deleteOf(tailOrder, keys.digest())
    this.#growthBytes -= elementSize(end - start, oldValueBytes)
  }

  /** Returns the size of an element's value, or `absent` if the element does not exist. */
  valueBytes(member: Uint8Array, start: number, end: number): number {
    return this.get(member, start, end)?.valueBytes ?? absent
  }

  /** Subtracts elements from the length and the size without reading them, assuming that they are of average size. */
  subtract(count: number): void {
    if (this.sizeBytes !== unknownSize) {
      this.#growthBytes -= Math.round(((this.sizeBytes + this.#growthBytes) * count) / this.length)
    }
    this.length -= count
  }

  /** Copies the records of another generation unchanged. The caller sets the header fields. */
  copyRecords(records: Iterable<RecordView>): void {
    const { pending } = this.#collections
    const prefix = generationStart(this.generation)
    for (const { bytes, keyStart, keyBytes, valueStart, valueBytes } of records) {
      const key = bytes.slice(keyStart, keyStart + keyBytes)
      key.set(prefix)
      pending.put(elementKeyspace, key, 0, keyBytes, bytes, valueStart, valueStart + valueBytes)
      this.#stageIfLarge(keyBytes + valueBytes)
    }
  }

  /** Whether to remove this many elements by calling `clear` and re-adding the rest, rather than one by one. */
  prefersRebuild(removedCount: number): boolean {
    return removedCount > rebuildElementsMin && removedCount > this.length - removedCount
  }

  /** Removes every element in O(1) and keeps the expiry. */
  clear(): void {
    this.startGeneration()
    this.length = 0
    this.sizeBytes = 0
    this.#growthBytes = 0
    this.flags &= ~(flagGaps | flagLongMembers)
  }

  /** Switches to an unused generation and schedules the current one, if any, for garbage collection. */
  startGeneration(): void {
    const collections = this.#collections
    const key = [this.#keyBytes, this.#keyStart, this.#keyEnd] as const
    if (this.generation !== 0) collections.discard(this.generation, this.expiresAt, ...key)
    this.generation = collections.newGeneration()
    collections.changeExpiry(this.generation, 0, this.expiresAt, ...key)
    this.#mayStage = true
  }

  #stageIfLarge(addedBytes: number): void {
    if (!this.#mayStage) return
    chargeElement(addedBytes)
    if (this.#collections.pending.batchBytes <= stagedBatchBytes) return
    requireRoomToStage()
    this.#mayStage = this.#collections.stage(this.generation)
  }

  /**
   * Applies edits that exceed one batch by copying the edited collection to a new generation, which can be written in
   * several batches.
   */
  #rewrite(): void {
    const { pending } = this.#collections
    const gte = generationStart(this.generation)
    const lt = generationStart(this.generation + 1)
    const edited = new PendingChanges(pending.base)
    edited.write(pending.extract(elementKeyspace, gte))
    this.startGeneration()
    if (!this.isDeleted) this.copyRecords(edited.range(elementKeyspace, { gte, lt }))
  }

  #updateSize(): void {
    if (this.sizeBytes === unknownSize) this.sizeBytes = estimateSize(this.#collections.pending, elementKeyspace, this)
    else this.sizeBytes = this.length === 0 ? 0 : Math.max(0, this.sizeBytes + this.#growthBytes)
    this.#growthBytes = 0
  }

  putScored(score: number, member: Uint8Array, start: number, end: number): void {
    const { keys, pending } = this.#collections
    keys.scored(this.generation, score, member, start, end)
    // In the score index, the key of a long member holds a prefix and a digest. It can collide with an existing key
    // only if another member was crafted to equal those bytes.
    if (end - start >= memberBytesMax && pending.get(elementKeyspace, keys.bytes, 0, keys.end) !== undefined) {
      throw new CommandError('ERR the member has the same index key as another member with this score')
    }
    const value = end - start > memberBytesMax ? longMark : noBytes
    pending.put(elementKeyspace, keys.bytes, 0, keys.end, value, 0, value.length)
  }

  deleteScored(score: number, member: Uint8Array, start: number, end: number): void {
    const { keys, pending } = this.#collections
    keys.scored(this.generation, score, member, start, end)
    pending.delete(elementKeyspace, keys.bytes, 0, keys.end)
  }

  /** Returns a copy of a member's key in the score index. */
  scoredKey(score: number, member: Uint8Array): Uint8Array {
    return this.#collections.keys.scored(this.generation, score, member, 0, member.length).copy()
  }

  /** Returns a copy of an element's key. */
  elementKey(member: Uint8Array, order: number = elementOrder): Uint8Array {
    return this.#collections.keys.element(this.generation, member, 0, member.length, order).copy()
  }

  /** Like `get`, for a record in another index (`order`; see element-keys.ts). */
  getOf(order: number, member: Uint8Array): RecordView | undefined {
    const { keys, pending } = this.#collections
    keys.element(this.generation, member, 0, member.length, order)
    return pending.get(elementKeyspace, keys.bytes, 0, keys.end)
  }

  putOf(order: number, member: Uint8Array, value: Uint8Array): void {
    const { keys, pending } = this.#collections
    keys.element(this.generation, member, 0, member.length, order)
    pending.put(elementKeyspace, keys.bytes, 0, keys.end, value, 0, value.length)
  }

  deleteOf(order: number, member: Uint8Array): void {
    const { keys, pending } = this.#collections
    keys.element(this.generation, member, 0, member.length, order)
    pending.delete(elementKeyspace, keys.bytes, 0, keys.end)
  }

  /** Returns the key range of one index, narrowed by the bounds in `within`, which are full keys. */
  bounds(order: number = elementOrder, within: Range = {}): Range {
    const range: { -readonly [Name in keyof Range]: Range[Name] } = { ...within }
    if (range.gt === undefined && range.gte === undefined) range.gte = orderStart(this.generation, order)
    if (range.lt === undefined && range.lte === undefined) range.lt = orderStart(this.generation, order + 1)
    return range
  }

  /** Iterates over the records of one index in key order. Each record is valid until the iterator advances. */
  records(order: number = elementOrder, within: Range = {}): Iterable<RecordView> {
    const records = this.#stored(order, within)
    if ((this.flags & flagLongMembers) === 0) return records
    return withFullMembers(records, order, (digest) => this.getOf(tailOrder, digest))
  }

  /** Iterates over the records of all indexes, optionally starting at a key. */
  allRecords(from?: Uint8Array): Iterable<RecordView> {
    const first = generationStart(this.generation)
    const end = prefixEnd(first)
    const gte = from ?? first
    return this.#collections.pending.range(elementKeyspace, end === undefined ? { gte } : { gte, lt: end })
  }

  /** Schedules the trimmed entries before a stream's first entry for garbage collection. */
  discardTrimmed(): void {
    this.#collections.discardTrimmed(this.generation, this.#keyBytes, this.#keyStart, this.#keyEnd)
  }

  /** Schedules the records under a consumer group's key prefix for garbage collection. The prefix must not be used again. */
  discardGroup(head: Uint8Array): void {
    this.#collections.discardGroup(this.generation, head, this.#keyBytes, this.#keyStart, this.#keyEnd)
  }

  /** Returns a positive number that is never issued again in this database. */
  newNumber(): number {
    return this.#collections.newGeneration()
  }

  /**
   * Counts the records in a range of one index. This scans if the store has no rank index, so pass a `limit` if the
   * full count is not needed.
   */
  count(order: number, within: Range): number {
    return this.#collections.pending.count(elementKeyspace, this.bounds(order, within))
  }

  /**
   * Like `count`, for an index with one record per element. If the store has to scan, this reads the range and the rest
   * of the index in step, and stops as soon as either ends.
   */
  countElements(order: number, within: Range): number {
    if (!this.#collections.scansToCount) return this.count(order, within)
    const inside = this.#stored(order, within)[Symbol.iterator]()
    const outside = this.#outside(order, within)
    for (let steps = 0; ; steps++) {
      if (inside.next().done === true) return steps
      if (outside.next().done === true) return this.length - steps
    }
  }

  *#outside(order: number, { gt, gte, lt, lte }: Range): Generator<RecordView> {
    for (const rest of [gt && { lte: gt }, gte && { lt: gte }, lt && { gte: lt }, lte && { gt: lte }]) {
      if (rest !== undefined) yield* this.#stored(order, rest)
    }
  }

  /**
   * Returns a range that starts at the element with the given zero-based rank, counted in the direction of `within`, which
   * must cover all elements. If a scan is needed, it starts from the nearer end.
   */
  from(index: number, order: number = elementOrder, within: Range = {}): Range {
    const { reverse = false } = within
    const offset = this.length - 1 - index
    if (index <= offset || offset < 0 || !this.#collections.scansToCount) return { ...within, offset: index }
    const [key] = this.keys(order, { ...within, reverse: !reverse, offset, limit: 1 })
    assert(key !== undefined, 'the element count matches the header')
    return reverse ? { ...within, lte: key } : { ...within, gte: key }
  }

  /** Returns the element at a zero-based rank, in key order. */
  at(index: number, within: Range = {}): RecordView {
    const [record] = this.records(elementOrder, { ...this.from(index, elementOrder, within), limit: 1 })
    assert(record !== undefined, 'the element count matches the header')
    return record
  }

  /** Iterates over copies of the records' keys as they are stored, for use as range bounds. */
  *keys(order: number, within: Range): Iterable<Uint8Array> {
    for (const record of this.#stored(order, within)) yield copyKey(record)
  }

  #stored(order: number, within: Range): Iterable<RecordView> {
    return this.#collections.pending.range(elementKeyspace, this.bounds(order, within))
  }

  /** Whether the key no longer exists. An empty stream still exists. */
  get isDeleted(): boolean {
    return this.length === 0 && this.tag !== streamTag
  }

  /** Notifies clients blocked on the key that they may now be served, or that they never will be. */
  wake(): void {
    this.#collections.onReady(this.#keyBytes, this.#keyStart, this.#keyEnd)
  }

  /** Writes the header, or deletes the key if the collection is empty, and wakes blocked clients. */
  save(): void {
    this.write()
    if (this.isDeleted) return
    if (this.tag === listTag || this.tag === sortedSetTag || this.tag === streamTag) this.wake()
  }

  /** Like `save`, but does not wake blocked clients. */
  write(): void {
    const { pending } = this.#collections
    const key = this.#keyBytes
    const start = this.#keyStart
    const end = this.#keyEnd
    // Never copy a stream to a new generation, because GC markers for its trimmed entries and deleted groups refer to
    // this one.
    if (pending.batchBytes > editBytesMax && this.tag !== streamTag) this.#rewrite()
    if (this.isDeleted) {
      pending.delete(redisKeyspace, key, start, end)
      this.#collections.removeExpiry(this.generation, this.expiresAt)
      return
    }
    this.#updateSize()
    const bytes = writeHeader(this)
    pending.put(redisKeyspace, key, start, end, bytes, 0, headerBytesOf(this.tag), this.tag, this.expiresAt)
  }
}

function headerBytesOf(tag: number): number {
  if (tag === streamTag) return headerBytesMax
  return tag === listTag ? headerBytesList : headerBytesShort
}

/** Returns a copy of the field, member or position: the part of an element's key after its fixed prefix. */
export function memberOf({ bytes, keyStart, keyBytes }: RecordView, headBytes: number = elementHeadBytes): Uint8Array {
  chargeElement(keyBytes)
  const member = new Uint8Array(keyBytes - headBytes)
  copyBytes(member, 0, bytes, keyStart + headBytes, keyStart + keyBytes)
  return member
}

/** Returns the collection at the key in argument `index`, or undefined. Throws WRONGTYPE if the key holds another type. */
export function findCollection(call: Context, index: number, tag: number): Collection | undefined {
  const { arguments: args, collections } = call
  const record = collections.pending.get(redisKeyspace, args.bytes, args.start(index), args.end(index))
  if (record === undefined) return undefined
  if (record.tag !== tag) throw new CommandError(wrongType)
  return collectionIn(call, record, args.bytes, args.start(index), args.end(index))
}

/** Like `findCollection`, and counts a keyspace hit or miss. For read commands. */
export function readCollection(call: Context, index: number, tag: number): Collection | undefined {
  const collection = findCollection(call, index, tag)
  if (collection === undefined) call.server.stats.keyspaceMisses++
  else call.server.stats.keyspaceHits++
  return collection
}

/** Like `findCollection`, but creates the collection if the key does not exist. Call `save` after adding an element. */
export function openCollection(call: Context, index: number, tag: number): Collection {
  const { bytes } = call.arguments
  const [start, end] = [call.arguments.start(index), call.arguments.end(index)]
  return findCollection(call, index, tag) ?? newCollection(call, bytes, tag, start, end)
}

/** Creates a collection. If the key may exist, the caller must replace its value with `replaceWith`. */
export function newCollection(
  { collections }: Pick<Context, 'collections'>,
  key: Uint8Array,
  tag: number,
  start = 0,
  end: number = key.length,
): Collection {
  const collection = new Collection(collections, tag, key, start, end)
  collection.startGeneration()
  collections.lastGeneration = collection.generation
  return collection
}

/** Opens a collection from its header record. */
export function collectionIn(
  call: Context,
  record: RecordView,
  key: Uint8Array,
  start = 0,
  end: number = key.length,
): Collection {
  const collection = new Collection(call.collections, record.tag, key, start, end)
  readHeader(record, collection)
  collection.expiresAt = record.expiresAt
  call.collections.lastGeneration = collection.generation
  return collection
}

/** Saves a new collection, replacing any existing value of its key. If the collection is empty, the key is deleted. */
export function replaceWith(call: Context, collection: Collection): void {
  const { collections } = call
  const { key } = collection
  collections.discardKey(key, 0, key.length)
  collections.pending.delete(redisKeyspace, key, 0, key.length)
  if (!collection.isDeleted) collection.save()
}

/** Whether two arguments name the same key. */
export function isSameKey(args: Arguments, a: number, b: number): boolean {
  return equalBytes(args.copy(a), args.copy(b))
}

/**
 * Throws if fewer or more elements were found than the header counts, which can happen after `orbit repair` has dropped
 * damaged records. Otherwise the reply would announce elements that never come, and its client would wait forever.
 */
export function checkLength(found: number, expected: number): void {
  if (found === expected) return
  throw new CommandError(
    `ERR the collection is damaged: found ${found} of ${expected} elements; delete it and write it again`,
  )
}
