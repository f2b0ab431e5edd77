/**
 * Serializes streams for DUMP and RESTORE. The payload parts are the header state, then each record's key (without the
 * generation) and value. Pending entries appear once, in ID order. Group numbers are omitted.
 *
 * RESTORE validates every part, so it accepts only streams that commands could have produced.
 */

import { assert } from '@orbitkv/base'
import { type Collection, memberOf } from './collection.ts'
import { elementOrder, generationBytes, groupOrder } from './element-keys.ts'
import { streamStateBytes } from './header.ts'
import { keepValue } from './memory-guard.ts'
import { readState, Stream, unpackFields } from './stream.ts'
import { join, splitName, withLength } from './stream-group-names.ts'
import {
  consumerOrder,
  consumerValueBytes,
  findGroup,
  groupValueBytes,
  ownedOrder,
  pendingHeadBytes,
  pendingOrder,
  streamRecords,
} from './stream-groups.ts'
import { idBytes, readId } from './stream-ids.ts'

export function streamParts(collection: Collection): Uint8Array[] {
  const parts = [collection.state]
  for (const record of streamRecords(collection)) {
    const part = memberOf(record, generationBytes)
    const order = part[0]
    if (order < groupOrder) parts.push(part, keepValue(record))
    else if (order === groupOrder) parts.push(part, keepValue(record).slice(0, groupValueBytes))
    else if (order !== ownedOrder) parts.push(withoutNumber(part), keepValue(record))
  }
  return parts
}

/** Returns the key of a group's record, from its `order` byte on, with the group number removed. */
function withoutNumber(part: Uint8Array): Uint8Array {
  const [name, rest] = splitName(part.subarray(1)) ?? []
  assert(name !== undefined && rest !== undefined, "the key of a group's record starts with the group prefix")
  return join(part.subarray(0, 1), join(withLength(name), rest))
}

/** Fills a new collection. Returns false if the parts are not a valid stream. */
export function fillStream(collection: Collection, parts: readonly Uint8Array[]): boolean {
  const [state, ...elements] = parts
  if (state?.length !== streamStateBytes || elements.length % 2 === 1) return false
  const stream = new Stream(collection)
  for (let index = 0; index < elements.length; index += 2) {
    const isValid = addElement(stream, elements[index], elements[index + 1])
    if (!isValid) return false
  }
  const { lastId, maxDeletedId, entriesAdded } = readState(state)
  // The largest deleted ID may exceed the last ID, because XSETID can lower the last ID of an empty stream.
  if (stream.lastId > lastId || entriesAdded < BigInt(stream.length)) return false
  Object.assign(stream, { lastId, maxDeletedId, entriesAdded })
  stream.store()
  return true
}

/**
 * Adds one record of a DUMP payload to the stream. Returns false if it is malformed or inconsistent with the stream.
 */
function addElement(stream: Stream, part: Uint8Array, value: Uint8Array): boolean {
  const { collection } = stream
  const order = part[0]
  const member = part.subarray(1)
  if (order === elementOrder) return addEntry(stream, member, value)
  if (order === groupOrder) {
    collection.putOf(groupOrder, member, value)
    return value.length === groupValueBytes
  }
  const [name, rest] = splitName(member) ?? []
  const group = name === undefined ? undefined : findGroup(stream, name)
  if (group === undefined || rest === undefined) return false
  if (order === consumerOrder) {
    collection.putOf(consumerOrder, member, value)
    return value.length === consumerValueBytes && hasTime(value)
  }
  if (order !== pendingOrder || rest.length !== idBytes || value.length < pendingHeadBytes) return false
  if (!hasTime(value)) return false
  const consumer = value.subarray(pendingHeadBytes)
  if (!group.hasConsumer(consumer)) return false
  const view = new DataView(value.buffer, value.byteOffset)
  const id = readId(rest, 0)
  const deliveredAt = Number(view.getBigUint64(0))
  group.putPending({ id, consumer, deliveredAt, deliveries: view.getBigUint64(8) }, group.pending(id))
  return true
}

/** Whether a value starts with a plausible timestamp. */
function hasTime(value: Uint8Array): boolean {
  return new DataView(value.buffer, value.byteOffset).getBigUint64(0) <= BigInt(Number.MAX_SAFE_INTEGER)
}

function addEntry(stream: Stream, member: Uint8Array, value: Uint8Array): boolean {
  if (member.length !== idBytes) return false
  const id = readId(member, 0)
  const strings = unpackFields(value, 0, value.length, () => {})
  if (id <= stream.lastId || strings === undefined || strings === 0 || strings % 2 === 1) return false
  stream.add(id, value, value.length)
  return true
}
