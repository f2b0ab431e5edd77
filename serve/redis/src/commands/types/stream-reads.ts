/**
 * Commands that read streams, including XREADGROUP, which also records its deliveries. Their table entries are in streams.ts
 * and stream-groups.ts.
 *
 * A blocked client is served from the key that was written. XREAD then returns the entries after the ID that the client
 * waited on, and XREADGROUP those after the group's last delivered ID.
 */

import { streamTag } from '../../collections/collection.ts'
import {
  entryId,
  findStream,
  readStream,
  replyEntries,
  replyEntry,
  replyEntryOf,
  type Stream,
} from '../../collections/stream.ts'
import { advance } from '../../collections/stream-counters.ts'
import { findGroup, type Group } from '../../collections/stream-groups.ts'
import { formatId, idAt, idMax, rangeEndAt, rangeStartAt, type StreamId } from '../../collections/stream-ids.ts'
import { type Call, type Command, lookUp } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import type { Pace, Steps } from '../../core/sliced.ts'
import { keepArguments } from '../../core/transaction.ts'
import { groupGoneText, streamGoneText } from '../../protocol/cluster-errors.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { latin1 } from '../../protocol/text.ts'
import { seeConsumer } from './stream-group-commands.ts'

/** The maximum number of entries for a blocked client that gave no COUNT. */
const blockedCount = 1000

export function xlen(call: Call): void {
  call.reply.integer(readStream(call, 1)?.length ?? 0)
}

export function xrange(call: Call, pace: Pace): Steps {
  return replyRange(call, pace, rangeStartAt(call, 2), rangeEndAt(call, 3), false)
}

export function xrevrange(call: Call, pace: Pace): Steps {
  const first = rangeStartAt(call, 3)
  return replyRange(call, pace, first, rangeEndAt(call, 2), true)
}

function* replyRange(call: Call, pace: Pace, first: StreamId, last: StreamId, isReverse: boolean): Steps {
  const { arguments: args, reply } = call
  let limit = Number.POSITIVE_INFINITY
  for (let index = 4; index < args.count; index += 2) {
    if (index + 1 === args.count || !args.is(index, 'COUNT')) throw new CommandError(syntaxError)
    limit = Math.max(0, numberAt(call, index + 1))
  }
  const stream = readStream(call, 1)
  if (stream === undefined) reply.array(0)
  else if (limit === 0) reply.nullArray()
  else {
    const range = { first, last, isReverse, limit }
    reply.array(stream.count(range))
    for (const record of stream.entries(range)) {
      replyEntry(call, record)
      if (pace.isOver(record.valueBytes)) yield
    }
  }
}

// ---- XREAD and XREADGROUP

interface ReadOptions {
  /** Undefined means do not block; 0 means block forever. */
  blockMs: number | undefined
  /** 0 means no limit. */
  count: number
  groupIndex: number | undefined
  noAck: boolean
  /** The argument index of the first key. An equal number of IDs follows the keys. */
  first: number
  streams: number
}

/** Where reading starts: after an ID, or with `new`, at the entries not yet delivered to the group. */
type From = StreamId | 'new'

export function xread(call: Call): void {
  read(call, false)
}

export function xreadgroup(call: Call): void {
  read(call, true)
}

function read(call: Call, isGroup: boolean): void {
  const { reply } = call
  const options = readOptions(call, isGroup)
  const froms = Array.from({ length: options.streams }, (_, i) => fromAt(call, options, i))
  const served = froms.map((from, i) => serveAt(call, options, i, from)).filter((serve) => serve !== undefined)
  if (served.length > 0) {
    replyStreams(call, served)
    return
  }
  if (options.blockMs === undefined || call.isInTransaction) reply.nullArray()
  else wait(call, options, options.blockMs, froms)
}

function replyStreams({ reply }: Call, served: readonly (() => void)[]): void {
  if (reply.isVersion3) reply.map(served.length)
  else reply.array(served.length)
  for (const serve of served) serve()
}

function readOptions(call: Call, isGroup: boolean): ReadOptions {
  const { arguments: args } = call
  const options: ReadOptions = {
    blockMs: undefined,
    count: 0,
    groupIndex: undefined,
    noAck: false,
    first: 0,
    streams: 0,
  }
  for (let index = 1; index < args.count && options.first === 0; index++) {
    const more = args.count - index - 1
    if (args.is(index, 'BLOCK') && more > 0) {
      assertNoScript(call)
      options.blockMs = blockMsAt(call, ++index)
    } else if (args.is(index, 'COUNT') && more > 0) options.count = Math.max(0, numberAt(call, ++index))
    else if (args.is(index, 'STREAMS') && more > 0) {
      if (more % 2 === 1) {
        throw new CommandError(
          "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
        )
      }
      options.first = index + 1
      options.streams = more / 2
    } else if (args.is(index, 'GROUP') && more > 1) {
      assertOfGroup(isGroup, 'GROUP')
      options.groupIndex = index + 1
      index += 2
    } else if (args.is(index, 'NOACK')) {
      assertOfGroup(isGroup, 'NOACK')
      options.noAck = true
    } else throw new CommandError(syntaxError)
  }
  if (options.first === 0) throw new CommandError(syntaxError)
  if (isGroup && options.groupIndex === undefined) throw new CommandError('ERR Missing GROUP option for XREADGROUP')
  return options
}

function assertOfGroup(isGroup: boolean, name: string): void {
  if (isGroup) return
  throw new CommandError(`ERR The ${name} option is only supported by XREADGROUP. You called XREAD instead.`)
}

/** A script cannot block, because no other client runs until it ends. */
function assertNoScript({ arguments: args, server }: Call): void {
  if (!server.scripts.isRunning) return
  throw new CommandError(`ERR ${args.text(0)} command is not allowed with BLOCK option from scripts`)
}

function blockMsAt(call: Call, index: number): number {
  const ms = numberAt(call, index, 'ERR timeout is not an integer or out of range')
  if (ms < 0) throw new CommandError('ERR timeout is negative')
  return ms
}

/** Parses the start position for the `i`-th stream. */
function fromAt(call: Call, { groupIndex, first, streams }: ReadOptions, i: number): From {
  const { arguments: args } = call
  const index = first + streams + i
  const stream = findStream(call, first + i)
  if (groupIndex !== undefined && (stream === undefined || findGroup(stream, args.copy(groupIndex)) === undefined)) {
    const [key, group] = [args.text(first + i), args.text(groupIndex)]
    throw new CommandError(`NOGROUP No such key '${key}' or consumer group '${group}' in XREADGROUP with GROUP option`)
  }
  if (args.is(index, '$')) {
    if (groupIndex === undefined) return stream?.lastId ?? 0n
    throw new CommandError(
      'ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.',
    )
  }
  if (args.is(index, '>')) {
    if (groupIndex !== undefined) return 'new'
    throw new CommandError(
      'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
    )
  }
  const id = idAt(call, index)
  return groupIndex !== undefined && id === idMax ? 'new' : id
}

/**
 * Returns a function that encodes the reply for the `i`-th stream, or undefined if there is nothing to read. Group
 * deliveries are recorded immediately, because the same stream may appear again among the keys and must not deliver them
 * twice.
 */
function serveAt(call: Call, options: ReadOptions, i: number, from: From): (() => void) | undefined {
  const { groupIndex, first, count } = options
  const key = first + i
  const stream = readStream(call, key)
  if (stream === undefined) return undefined
  if (groupIndex === undefined) {
    const isThere = from !== 'new' && hasAfter(stream, from)
    return isThere ? () => replyAfter(call, key, stream, from, count) : undefined
  }
  const group = findGroup(stream, call.arguments.copy(groupIndex))
  if (group === undefined) return undefined
  if (from !== 'new') return deliverHistory(call, options, key, group, from)
  return hasAfter(stream, group.lastId) ? deliverNew(call, options, key, group, count) : undefined
}

function hasAfter(stream: Stream, id: StreamId): boolean {
  if (stream.length === 0 || id >= stream.lastId) return false
  for (const _ of stream.entries({ first: id + 1n, last: idMax, limit: 1 })) return true
  return false
}

function replyKey({ arguments: args, reply }: Call, index: number): void {
  if (!reply.isVersion3) reply.array(2)
  reply.bulk(args.bytes, args.start(index), args.end(index))
}

function after(id: StreamId, count: number) {
  return { first: id + 1n, last: idMax, limit: count === 0 ? Number.POSITIVE_INFINITY : count }
}

function replyAfter(call: Call, key: number, stream: Stream, id: StreamId, count: number): void {
  replyKey(call, key)
  replyEntries(call, stream, after(id, count))
}

/** Delivers the group's undelivered entries to a consumer. Returns a function that encodes the reply. */
function deliverNew(call: Call, options: ReadOptions, key: number, group: Group, count: number): () => void {
  const { stream } = group
  const range = after(group.lastId, count)
  const now = call.owner.now()
  const consumer = call.arguments.copy((options.groupIndex as number) + 1)
  seeConsumer(call, group, consumer)
  for (const id of Array.from(stream.entries(range), entryId)) {
    advance(group, id)
    if (!options.noAck) group.putPending({ id, consumer, deliveredAt: now, deliveries: 1n }, group.pending(id))
  }
  group.save()
  return () => {
    replyKey(call, key)
    replyEntries(call, stream, range)
  }
}

/** Redelivers a consumer's pending entries. Returns a function that encodes the reply, with only the ID for a deleted entry. */
function deliverHistory(call: Call, options: ReadOptions, key: number, group: Group, from: StreamId): () => void {
  const { stream } = group
  const limit = options.count === 0 ? Number.POSITIVE_INFINITY : options.count
  const deliveredAt = call.owner.now()
  const consumer = call.arguments.copy((options.groupIndex as number) + 1)
  seeConsumer(call, group, consumer)
  const given: { readonly id: StreamId; readonly isThere: boolean }[] = []
  for (const pending of group.owned(consumer, from + 1n)) {
    if (given.length === limit) break
    const { id, deliveries } = pending
    const isThere = stream.has(id)
    if (isThere) group.putPending({ ...pending, deliveredAt, deliveries: deliveries + 1n }, pending)
    given.push({ id, isThere })
  }
  return () => {
    replyKey(call, key)
    call.reply.array(given.length)
    for (const { id, isThere } of given) {
      if (isThere) replyEntryOf(call, stream, id)
      else replyDeleted(call, id)
    }
  }
}

function replyDeleted({ reply }: Call, id: StreamId): void {
  reply.array(2)
  reply.bulkText(formatId(id))
  reply.nullArray()
}

// ---- blocking

function wait(call: Call, options: ReadOptions, blockMs: number, froms: readonly From[]): void {
  const { arguments: args, server, session } = call
  const { first, streams } = options
  const keyIndexes = Array.from({ length: streams }, (_, i) => first + i)
  server.blocking.add({
    command: session.lastCommand as Command,
    arguments: keepArguments(args),
    session,
    keyIndexes,
    timeoutMs: blockMs,
    take: (later, name) => {
      const index = keyIndexes.find((key) => textAt(later, key) === name)
      if (index === undefined) throw new Error('a client is served from a key that it is blocked on')
      const count = options.count === 0 ? blockedCount : options.count
      return serveBlocked(later, { ...options, count }, index, froms[index - first])
    },
    replyTimeout: ({ reply }) => reply.nullArray(),
  })
}

function textAt({ arguments: args }: Call, index: number): string {
  return latin1(args.bytes, args.start(index), args.end(index))
}

/**
 * Serves a blocked read, or returns false if the stream has nothing new. Unlike a non-blocking read, it decides that
 * from the last ID ever added, even if that entry is gone. If the client's group or its stream has been deleted, it
 * throws.
 */
function serveBlocked(call: Call, options: ReadOptions, key: number, from: From): boolean {
  const { groupIndex, count } = options
  const isStream = lookUp(call, key)?.tag === streamTag
  const stream = isStream ? findStream(call, key) : undefined
  if (groupIndex === undefined) {
    if (stream === undefined || from === 'new' || stream.lastId <= from) return false
    replyStreams(call, [() => replyAfter(call, key, stream, from, count)])
    return true
  }
  if (stream === undefined) throw new CommandError(streamGoneText)
  const group = findGroup(stream, call.arguments.copy(groupIndex))
  if (group === undefined) throw new CommandError(groupGoneText)
  if (stream.lastId <= group.lastId) return false
  replyStreams(call, [deliverNew(call, options, key, group, count)])
  return true
}
