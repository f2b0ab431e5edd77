/**
 * DUMP and RESTORE: serialize a value of any type in OrbitKV's own format.
 *
 *   0 u8 format, 1 | 1 u8 tag | 2 u32 part count | { u32 length, bytes } for each part | u32 crc32c of the above      (little-endian)
 *
 * A string has one part, and a list or set has one per element. A hash alternates fields and values, and a sorted set
 * alternates members and 8-byte scores. For streams, see collections/stream-dump.ts. A valid checksum does not make a
 * payload trusted: the value is rebuilt element by element, as commands would build it.
 */

import { crc32c } from '@orbitkv/bytes'
import type { RecordView } from '@orbitkv/engine'
import {
  type Collection,
  collectionIn,
  hashTag,
  listTag,
  memberOf,
  newCollection,
  replaceWith,
  setTag,
  sortedSetTag,
  streamTag,
} from '../../collections/collection.ts'
import { redisKeyspace, stringTag } from '../../collections/keyspaces.ts'
import { pushItem } from '../../collections/list-items.ts'
import { keepValue } from '../../collections/memory-guard.ts'
import { putScore, scoreOf } from '../../collections/sorted-set.ts'
import { fillStream, streamParts } from '../../collections/stream-dump.ts'
import { type Call, lookUp } from '../../core/command.ts'
import { clampTime, deadlineOf, integerAt } from '../../core/read-arguments.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { putField } from './hashes.ts'
import { addMember } from './sets.ts'

const format = 1
const headBytes = 6
const sumBytes = 4
const badPayload = 'ERR DUMP payload version or checksum are wrong'

export function dump(call: Call): void {
  const { reply } = call
  const record = lookUp(call, 1)
  if (record === undefined) {
    reply.null()
    return
  }
  const payload = payloadOf(call, record, call.arguments.copy(1))
  reply.bulk(payload, 0, payload.length)
}

/** Serializes the value of a key in the call's database. Equal values have equal payloads, however they were built. */
export function payloadOf(call: Call, record: RecordView, key: Uint8Array): Uint8Array {
  const { tag } = record
  return encode(tag, tag === stringTag ? [keepValue(record)] : partsOf(call, record, key))
}

function partsOf(call: Call, record: RecordView, key: Uint8Array): Uint8Array[] {
  const collection = collectionIn(call, record, key)
  const { tag } = collection
  if (tag === streamTag) return streamParts(collection)
  const parts: Uint8Array[] = []
  for (const element of collection.records()) {
    if (tag !== listTag) parts.push(memberOf(element))
    if (tag !== setTag) parts.push(keepValue(element))
  }
  return parts
}

function encode(tag: number, parts: readonly Uint8Array[]): Uint8Array {
  const partBytes = parts.reduce((sum, part) => sum + 4 + part.length, 0)
  const payload = new Uint8Array(headBytes + partBytes + sumBytes)
  const view = new DataView(payload.buffer)
  payload[0] = format
  payload[1] = tag
  view.setUint32(2, parts.length, true)
  let offset = headBytes
  for (const part of parts) {
    view.setUint32(offset, part.length, true)
    payload.set(part, offset + 4)
    offset += 4 + part.length
  }
  view.setUint32(offset, crc32c(0, payload, 0, offset), true)
  return payload
}

function decode(payload: Uint8Array): { readonly tag: number; readonly parts: Uint8Array[] } {
  const end = payload.length - sumBytes
  if (end < headBytes || payload[0] !== format) throw new CommandError(badPayload)
  const view = new DataView(payload.buffer, payload.byteOffset)
  if (view.getUint32(end, true) !== crc32c(0, payload, 0, end)) throw new CommandError(badPayload)
  const parts: Uint8Array[] = []
  let offset = headBytes
  while (offset + 4 <= end) {
    const partEnd = offset + 4 + view.getUint32(offset, true)
    if (partEnd > end) throw new CommandError(badPayload)
    parts.push(payload.subarray(offset + 4, partEnd))
    offset = partEnd
  }
  if (offset !== end || parts.length !== view.getUint32(2, true)) throw new CommandError(badPayload)
  return { tag: payload[1], parts }
}

export function restore(call: Call): void {
  const { arguments: args, collections, reply } = call
  let [replaces, isAbsolute, use] = [false, false, '']
  for (let index = 4; index < args.count; index++) {
    if (args.is(index, 'REPLACE')) replaces = true
    else if (args.is(index, 'ABSTTL')) isAbsolute = true
    else if (index + 1 < args.count && use !== 'FREQ' && args.is(index, 'IDLETIME')) {
      use = 'IDLETIME'
      checkUse(call, ++index)
    } else if (index + 1 < args.count && use !== 'IDLETIME' && args.is(index, 'FREQ')) {
      use = 'FREQ'
      checkUse(call, ++index)
    } else throw new CommandError(syntaxError)
  }
  if (!replaces && lookUp(call, 1) !== undefined) throw new CommandError('BUSYKEY Target key name already exists.')
  const ttl = BigInt(integerAt(call, 2))
  if (ttl < 0n) throw new CommandError('ERR Invalid TTL value, must be >= 0')
  const { tag, parts } = decode(args.copy(3))
  const at = deadlineOf(call, ttl, !isAbsolute)
  const expiresAt = ttl === 0n ? 0 : clampTime(at)
  const key = args.copy(1)
  reply.ok()
  if (expiresAt !== 0 && expiresAt <= call.owner.now()) {
    collections.discardKey(key, 0, key.length)
    collections.pending.delete(redisKeyspace, key, 0, key.length)
  } else if (tag === stringTag) restoreString(call, key, parts, expiresAt)
  else restoreCollection(call, tag, key, parts, expiresAt)
}

/** Validates IDLETIME or FREQ. They are accepted for compatibility, but not stored. */
function checkUse(call: Call, index: number): void {
  const isIdleTime = call.arguments.is(index - 1, 'IDLETIME')
  const value = Number(integerAt(call, index))
  if (isIdleTime && value < 0) throw new CommandError('ERR Invalid IDLETIME value, must be >= 0')
  if (!isIdleTime && (value < 0 || value > 255))
    throw new CommandError('ERR Invalid FREQ value, must be >= 0 and <= 255')
}

function restoreString({ collections }: Call, key: Uint8Array, parts: readonly Uint8Array[], expiresAt: number): void {
  const [value] = parts
  if (value === undefined || parts.length > 1) throw new CommandError(badPayload)
  collections.discardKey(key, 0, key.length)
  collections.pending.put(redisKeyspace, key, 0, key.length, value, 0, value.length, stringTag, expiresAt)
}

function restoreCollection(
  call: Call,
  tag: number,
  key: Uint8Array,
  parts: readonly Uint8Array[],
  expiresAt: number,
): void {
  const collection = newCollection(call, key, tag)
  if (tag !== streamTag) fillCollection(collection, parts)
  else if (!fillStream(collection, parts)) throw new CommandError(badPayload)
  collection.expiresAt = expiresAt
  replaceWith(call, collection)
  call.collections.changeExpiry(collection.generation, 0, expiresAt, key, 0, key.length)
}

function fillCollection(collection: Collection, parts: readonly Uint8Array[]): void {
  const { tag } = collection
  const isPaired = tag === hashTag || tag === sortedSetTag
  const isKnown = isPaired || tag === listTag || tag === setTag
  if (!isKnown || parts.length === 0 || (isPaired && parts.length % 2 === 1)) throw new CommandError(badPayload)
  for (let index = 0; index < parts.length; index += isPaired ? 2 : 1) {
    addElement(collection, parts[index], parts[index + 1])
  }
}

function addElement(collection: Collection, element: Uint8Array, second: Uint8Array | undefined): void {
  const end = element.length
  if (collection.tag === listTag) pushItem(collection, false, element, 0, end)
  else if (collection.tag === setTag) addMember(collection, element, 0, end)
  else if (second === undefined) throw new CommandError(badPayload)
  else if (collection.tag === hashTag) putField(collection, element, 0, end, second, 0, second.length)
  else {
    if (second.length !== 8) throw new CommandError(badPayload)
    const score = new DataView(second.buffer, second.byteOffset).getFloat64(0, true)
    if (Number.isNaN(score)) throw new CommandError(badPayload)
    putScore(collection, element, 0, end, score, scoreOf(collection, element, 0, end))
  }
}
