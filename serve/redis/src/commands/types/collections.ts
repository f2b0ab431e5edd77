/** Helpers for collection commands: batching writes, parsing arguments and scanning. */

import { equalBytes } from '@orbitkv/bytes'
import type { RecordView } from '@orbitkv/engine'
import { type Collection, memberOf, readCollection } from '../../collections/collection.ts'
import { elementHeadBytes, generationBytes } from '../../collections/element-keys.ts'
import { replyRandom } from '../../collections/random-elements.ts'
import type { Call } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import { readCursor, readScanOptions } from '../../core/scan.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'

/**
 * Wraps a handler that modifies collections, so that its changes are written as one batch when it returns. If it throws, the
 * executor discards them.
 */
export function writing(run: (call: Call) => void): (call: Call) => void {
  return (call) => {
    run(call)
    call.collections.pending.commit(true)
  }
}

/** The key spec of a single key in argument 1. */
export function oneKey(...flags: string[]): { first: number; last: number; step: number; flags: string[] }[] {
  return [{ first: 1, last: 1, step: 1, flags }]
}

/** Parses the `numkeys` argument at `countIndex`. Returns the index after the last key. */
export function keysEndAt(call: Call, countIndex: number, problem = 'ERR numkeys should be greater than 0'): number {
  const count = numberAt(call, countIndex, problem)
  if (count < 1) throw new CommandError(problem)
  if (count > call.arguments.count - countIndex - 1) throw new CommandError(syntaxError)
  return countIndex + 1 + count
}

/** Resolves an index in which negative values count from the end. The result is negative if it is before the first element. */
export function fromEnd(index: number, length: number): number {
  return index < 0 ? index + length : index
}

export interface Span {
  readonly first: number
  /** Less than `first` if the span is empty. */
  readonly last: number
}

/** Resolves a command's start and stop indexes and clamps them to the sequence. */
export function spanOf(start: number, stop: number, length: number): Span {
  const first = Math.max(0, fromEnd(start, length))
  const last = Math.min(length - 1, fromEnd(stop, length))
  return { first, last }
}

/** Parses the optional count of a pop, which is argument 2. */
export function optionalCountAt(call: Call): number | undefined {
  const outOfRange = 'ERR value is out of range, must be positive'
  const count = call.arguments.count === 2 ? undefined : numberAt(call, 2, outOfRange)
  if (count !== undefined && count < 0) throw new CommandError(outOfRange)
  return count
}

/** Parses the LIMIT of SINTERCARD and ZINTERCARD, which follows their keys. 0 means none. */
export function limitAt(call: Call, first: number): number {
  const { arguments: args } = call
  let limit = 0
  for (let index = first; index < args.count; index += 2) {
    if (!args.is(index, 'LIMIT') || index + 1 === args.count) throw new CommandError(syntaxError)
    limit = numberAt(call, index + 1, "ERR LIMIT can't be negative")
    if (limit < 0) throw new CommandError("ERR LIMIT can't be negative")
  }
  return limit === 0 ? Number.POSITIVE_INFINITY : limit
}

/** Implements HRANDFIELD and ZRANDMEMBER. After the word `option`, each member is paired with what `replyValue` encodes. */
export function randomPairs(call: Call, tag: number, option: string, replyValue: (record: RecordView) => void): void {
  const { arguments: args, reply } = call
  const isPaired = args.count === 4
  if (args.count > 4 || (isPaired && !args.is(3, option))) throw new CommandError(syntaxError)
  const count = args.count === 2 ? undefined : numberAt(call, 2)
  replyRandom(call, readCollection(call, 1, tag), {
    count,
    isPaired,
    encode: (record) => {
      const member = memberOf(record)
      if (isPaired && reply.isVersion3) reply.array(2)
      reply.bulk(member, 0, member.length)
      if (isPaired) replyValue(record)
    },
  })
}

/** Implements HSCAN, SSCAN and ZSCAN, which return elements in key order. */
export function scanCollection(
  call: Call,
  tag: number,
  reply: (elements: readonly Scanned[], collection: Collection | undefined) => void,
): void {
  const { scans } = call
  const cursor = readCursor(call, 2)
  const collection = readCollection(call, 1, tag)
  // As in Redis, the options are not validated if the key does not exist.
  if (collection === undefined) {
    call.reply.array(2)
    call.reply.bulkInteger(0)
    reply([], undefined)
    return
  }
  const { count, glob } = readScanOptions(call, 3, false)
  const seen: Scanned[] = []
  let looked = 0
  let last: Uint8Array | undefined
  let hasMore = false
  for (const record of collection.records(0, after(collection, cursor, call))) {
    hasMore = looked === count
    if (hasMore) break
    looked++
    if (looked === count) last = collection.elementKey(memberOf(record))
    const { bytes, keyStart, keyBytes } = record
    if (glob?.matches(bytes, keyStart + elementHeadBytes, keyStart + keyBytes) ?? true) seen.push(scannedOf(record))
  }
  call.reply.array(2)
  call.reply.bulkInteger(hasMore && last !== undefined ? scans.remember(last) : 0)
  reply(seen, collection)
}

export interface Scanned {
  readonly member: Uint8Array
  readonly value: Uint8Array
}

function scannedOf({ bytes, keyStart, keyBytes, valueStart, valueBytes }: RecordView): Scanned {
  return {
    member: bytes.slice(keyStart + elementHeadBytes, keyStart + keyBytes),
    value: bytes.slice(valueStart, valueStart + valueBytes),
  }
}

/** The range after the last element returned. A cursor from another collection or an earlier generation restarts the scan. */
function after(collection: Collection, cursor: number, { scans }: Call): { readonly gt?: Uint8Array } {
  const lastKey = cursor === 0 ? undefined : scans.find(cursor)
  if (lastKey === undefined) return {}
  const own = collection.elementKey(new Uint8Array(0)).subarray(0, generationBytes)
  return equalBytes(lastKey.subarray(0, generationBytes), own) ? { gt: lastKey } : {}
}
