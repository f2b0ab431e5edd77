/** Handlers for the commands that modify stream entries; their table entries are in streams.ts. */

import { defaultLimits } from '@orbitkv/engine'
import { entryId, findStream, newStream, packFields, type Stream } from '../../collections/stream.ts'
import {
  formatId,
  idAt,
  idBytes,
  idMax,
  idToBytes,
  makeId,
  msOf,
  partMax,
  type RequestedId,
  requestedIdAt,
  type StreamId,
} from '../../collections/stream-ids.ts'
import type { Call } from '../../core/command.ts'
import { integerAt, numberAt } from '../../core/read-arguments.ts'
import { CommandError, noSuchKey, syntaxError } from '../../protocol/command-error.ts'

/** A trimming request: keep the last `keep` entries (MAXLEN), or remove those before an ID (MINID). */
type Trim = ({ readonly keep: number } | { readonly before: StreamId }) & {
  /**
   * Whether trimming is approximate (`~`). It then removes only whole blocks of entries, like Redis, which calls them
   * nodes.
   */
  readonly isApproximate: boolean
  /** The maximum number of entries to remove. */
  readonly limit: number
}

/** Without LIMIT, `~` trims at most `nodesMax` nodes and at most `limitDefaultMax` entries. */
const nodesMax = 100
const limitDefaultMax = 1_000_000
/** Larger trims leave the entries to garbage collection, like those of a deleted stream. */
const trimmedAtOnceMax = 500

interface AddOptions {
  readonly trim: Trim | undefined
  /** NOMKSTREAM: do not create a missing stream. */
  readonly onlyExisting: boolean
  /** The ID argument of XADD, if present. */
  readonly wanted: RequestedId | undefined
  /** The argument index after the last option, where the ID is. */
  readonly end: number
}

export function xadd(call: Call): void {
  const { arguments: args, reply, scratch } = call
  const { trim, onlyExisting, wanted, end: idIndex } = readOptions(call, true)
  const strings = args.count - idIndex - 1
  if (wanted === undefined || strings < 2 || strings % 2 === 1) throw wrongArity(call)
  if (wanted !== 'any' && 'id' in wanted && wanted.id === 0n) {
    throw new CommandError('ERR The ID specified in XADD must be greater than 0-0')
  }
  const known = findStream(call, 1)
  if (known === undefined && onlyExisting) {
    reply.null()
    return
  }
  const stream = known ?? newStream(call, 1)
  const id = nextId(call, stream, wanted)
  const end = packFields(args, idIndex + 1, scratch)
  stream.add(id, scratch.bytes, end)
  reply.bulkText(formatId(id))
  const threshold = trim === undefined ? 0 : trimStream(stream, trim, nodeEntries(call))
  if (threshold > 0) call.server.notifications.addEvent(call, 't', 'xtrim', stream.collection.key)
  stream.save()
  stream.collection.wake()
}

/** The number of entries in a Redis stream node. `~` trims whole nodes. */
export function nodeEntries({ server: { streamNodeEntries } }: Call): number {
  return streamNodeEntries === 0 ? Number.MAX_SAFE_INTEGER : streamNodeEntries
}

function wrongArity({ session }: Call): CommandError {
  return new CommandError(`ERR wrong number of arguments for '${session.lastCommand?.fullName}' command`)
}

function nextId(call: Call, { lastId }: Stream, wanted: RequestedId): StreamId {
  if (lastId === idMax) {
    throw new CommandError('ERR The stream has exhausted the last possible ID, unable to add more items')
  }
  const id = idFor(call, lastId, wanted)
  if (id > lastId) return id
  throw new CommandError('ERR The ID specified in XADD is equal or smaller than the target stream top item')
}

function idFor(call: Call, lastId: StreamId, wanted: RequestedId): StreamId {
  if (wanted === 'any') {
    const now = BigInt(call.owner.now())
    return now > msOf(lastId) ? makeId(now, 0n) : lastId + 1n
  }
  if ('id' in wanted) return wanted.id
  if (wanted.ms !== msOf(lastId)) return makeId(wanted.ms, 0n)
  // If the sequence number is at its maximum, this millisecond has no next ID, and the caller rejects the result.
  return BigInt.asUintN(64, lastId) === partMax ? lastId : lastId + 1n
}

/** Parses the options of XTRIM, or those of XADD up to the ID. */
function readOptions(call: Call, isAdding: boolean): AddOptions {
  const { arguments: args } = call
  let threshold: { readonly keep: number } | { readonly before: StreamId } | undefined
  let isApproximate = false
  let limit: number | undefined
  let onlyExisting = false
  let wanted: RequestedId | undefined
  let index = 2
  for (; index < args.count; index++) {
    const hasMore = index + 1 < args.count
    const isLength = args.is(index, 'MAXLEN')
    if (hasMore && (isLength || args.is(index, 'MINID'))) {
      if (threshold !== undefined) {
        throw new CommandError('ERR syntax error, MAXLEN and MINID options at the same time are not compatible')
      }
      const hasSign = index + 2 < args.count && (args.is(index + 1, '~') || args.is(index + 1, '='))
      isApproximate = hasSign && args.is(index + 1, '~')
      index += hasSign ? 2 : 1
      threshold = isLength ? { keep: atLeastZeroAt(call, index, 'MAXLEN') } : { before: idAt(call, index) }
    } else if (hasMore && args.is(index, 'LIMIT')) limit = atLeastZeroAt(call, ++index, 'LIMIT')
    else if (isAdding && args.is(index, 'NOMKSTREAM')) onlyExisting = true
    else if (isAdding) {
      wanted = requestedIdAt(call, index)
      break
    } else throw new CommandError(syntaxError)
  }
  assertFits(threshold !== undefined, isApproximate, limit, isAdding)
  const limitDefault = Math.min(nodesMax * (call.server.streamNodeEntries || nodesMax), limitDefaultMax)
  const limitMax = !isApproximate || limit === 0 ? Number.POSITIVE_INFINITY : (limit ?? limitDefault)
  const trim = threshold === undefined ? undefined : { ...threshold, isApproximate, limit: limitMax }
  return { trim, onlyExisting, wanted, end: index }
}

function atLeastZeroAt(call: Call, index: number, name: string): number {
  const value = numberAt(call, index)
  if (value < 0) throw new CommandError(`ERR The ${name} argument must be >= 0.`)
  return value
}

function assertFits(hasThreshold: boolean, isApproximate: boolean, limit: number | undefined, isAdding: boolean): void {
  if (limit !== undefined && limit > 0 && !hasThreshold) {
    throw new CommandError('ERR syntax error, LIMIT cannot be used without specifying a trimming strategy')
  }
  if (!isAdding && !hasThreshold) {
    throw new CommandError('ERR syntax error, XTRIM must be called with a trimming strategy')
  }
  if (limit !== undefined && !isApproximate) {
    throw new CommandError('ERR syntax error, LIMIT cannot be used without the special ~ option')
  }
}

/** Returns the number of entries removed. The caller must save the stream. */
function trimStream(stream: Stream, trim: Trim, entriesPerNode: number): number {
  const range = 'before' in trim ? { first: 0n, last: trim.before - 1n } : { first: 0n, last: idMax }
  const over = 'before' in trim ? stream.count({ ...range, limit: trim.limit }) : Math.max(0, stream.length - trim.keep)
  const most = Math.min(over, trim.limit)
  // Approximate trimming removes whole nodes, unless it removes every entry, which includes a partly filled last node.
  const count = trim.isApproximate && most < stream.length ? wholeNodes(stream, most, entriesPerNode) : most
  if (count <= 0) return 0
  if (count > trimmedAtOnceMax) {
    stream.trim(count)
    return count
  }
  const ids = Array.from(stream.entries({ ...range, limit: count }), entryId)
  for (const id of ids) stream.remove(id)
  stream.updateFirstId()
  return count
}

/** Rounds `most` down to a node boundary. Nodes are counted from the first entry ever added. */
function wholeNodes({ entriesAdded, length }: Stream, most: number, entriesPerNode: number): number {
  const gone = Number((entriesAdded - BigInt(length)) % BigInt(entriesPerNode))
  return most - ((gone + most) % entriesPerNode)
}

/** Throws if a command would write more records than fit in one batch. Call it before doing the work. */
export function assertFitsBatch(changes: number): void {
  const { batchRecordsMax } = defaultLimits
  if (changes <= batchRecordsMax) return
  throw new CommandError(`ERR the command would write ${changes} records; the limit is ${batchRecordsMax}`)
}

export function xtrim(call: Call): void {
  const { trim } = readOptions(call, false)
  const stream = findStream(call, 1)
  const count = stream === undefined || trim === undefined ? 0 : trimStream(stream, trim, nodeEntries(call))
  if (count > 0) stream?.save()
  call.reply.integer(count)
}

export function xdel(call: Call): void {
  const { arguments: args, reply } = call
  const stream = findStream(call, 1)
  if (stream === undefined) {
    reply.integer(0)
    return
  }
  let deleted = 0
  for (const id of idsFrom(call, 2, args.count)) {
    if (!stream.has(id)) continue
    stream.remove(id)
    if (id > stream.maxDeletedId) stream.maxDeletedId = id
    deleted++
  }
  reply.integer(deleted)
  if (deleted === 0) return
  stream.updateFirstId()
  stream.save()
}

/** Parses the IDs in arguments `[first, end)`, so that all are validated before any is used. */
export function idsFrom(call: Call, first: number, end: number): StreamId[] {
  return Array.from({ length: end - first }, (_, i) => idAt(call, first + i))
}

export function xsetid(call: Call): void {
  const { arguments: args, reply } = call
  const id = idAt(call, 2)
  let entriesAdded: bigint | undefined
  let maxDeletedId = 0n
  for (let index = 3; index < args.count; index += 2) {
    if (index + 1 === args.count) throw new CommandError(syntaxError)
    if (args.is(index, 'ENTRIESADDED')) {
      entriesAdded = BigInt(integerAt(call, index + 1))
      if (entriesAdded < 0n) throw new CommandError('ERR entries_added must be positive')
    } else if (args.is(index, 'MAXDELETEDID')) {
      maxDeletedId = idAt(call, index + 1)
      if (id < maxDeletedId) {
        throw new CommandError('ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id')
      }
    } else throw new CommandError(syntaxError)
  }
  const stream = findStream(call, 1)
  if (stream === undefined) throw new CommandError(noSuchKey)
  assertAbove(stream, id, entriesAdded)
  if (stream.length === 0 && id < stream.lastId) {
    // Lowering the last ID lets new IDs fall among trimmed entries that await garbage collection, so delete those
    // entries now.
    const remains = stream.trimmedIds()
    assertFitsBatch(remains.length + 1)
    for (const remaining of remains) stream.collection.delete(idToBytes(remaining), 0, idBytes)
  }
  stream.lastId = id
  if (entriesAdded !== undefined) stream.entriesAdded = entriesAdded
  if (maxDeletedId !== 0n) stream.maxDeletedId = maxDeletedId
  stream.save()
  reply.ok()
}

function assertAbove(stream: Stream, id: StreamId, entriesAdded: bigint | undefined): void {
  if (stream.length === 0) return
  if (stream.count({ first: id + 1n, last: idMax, limit: 1 }) > 0) {
    throw new CommandError('ERR The ID specified in XSETID is smaller than the target stream top item')
  }
  if (entriesAdded !== undefined && BigInt(stream.length) > entriesAdded) {
    throw new CommandError('ERR The entries_added specified in XSETID is smaller than the target stream length')
  }
}
