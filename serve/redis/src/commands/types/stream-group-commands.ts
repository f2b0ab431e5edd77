/**
 * XGROUP, XACK and XPENDING. Their table entries are in stream-groups.ts.
 *
 * XGROUP also rewrites the stream's header, so that the key appears modified. Commands that change only pending entries
 * do not, because they are too frequent.
 */

import { findStream, newStream, readStream, replyCounter, type Stream } from '../../collections/stream.ts'
import { findGroup, type Group, newGroup, type Pending, unknownReads } from '../../collections/stream-groups.ts'
import { boundAt, formatId, idAt, rangeEndAt, rangeStartAt, type StreamId } from '../../collections/stream-ids.ts'
import type { Call } from '../../core/command.ts'
import { integerAt, numberAt } from '../../core/read-arguments.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { assertFitsBatch, idsFrom } from './stream-writes.ts'

const noStream =
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.'

/** Returns the stream of an XGROUP subcommand, whose key is always argument 2. */
function streamOf(call: Call): Stream {
  const stream = findStream(call, 2)
  if (stream === undefined) throw new CommandError(noStream)
  return stream
}

/** The group named in argument 3 of a subcommand. */
export function groupOf(call: Call, stream: Stream): Group {
  const { arguments: args } = call
  const group = findGroup(stream, args.copy(3))
  if (group !== undefined) return group
  throw new CommandError(`NOGROUP No such consumer group '${args.text(3)}' for key name '${args.text(2)}'`)
}

/** Updates a consumer's last-seen time. A new consumer is created and reported as a keyspace event. */
export function seeConsumer(call: Call, group: Group, name: Uint8Array): void {
  const { owner, server } = call
  if (server.notifications.isOn && !group.hasConsumer(name)) {
    server.notifications.addEvent(call, 't', 'xgroup-createconsumer', group.stream.collection.key)
  }
  group.seeConsumer(name, owner.now())
}

interface GroupOptions {
  readonly makesStream: boolean
  readonly entriesRead: bigint
}

function groupOptions(call: Call, isNew: boolean): GroupOptions {
  const { arguments: args } = call
  let makesStream = false
  let entriesRead = unknownReads
  for (let index = 5; index < args.count; index++) {
    if (isNew && args.is(index, 'MKSTREAM')) makesStream = true
    else if (args.is(index, 'ENTRIESREAD') && index + 1 < args.count) {
      entriesRead = BigInt(integerAt(call, ++index))
      if (entriesRead < unknownReads) throw new CommandError('ERR value for ENTRIESREAD must be positive or -1')
    } else throw unknownOption(call)
  }
  return { makesStream, entriesRead }
}

/** The error for an option that a subcommand does not support. */
export function unknownOption({ arguments: args }: Call): CommandError {
  return new CommandError(
    `ERR unknown subcommand or wrong number of arguments for '${args.text(1).slice(0, 128)}'. Try ${args.text(0).toUpperCase()} HELP.`,
  )
}

export function createGroup(call: Call): void {
  const { arguments: args, reply } = call
  const { makesStream, entriesRead } = groupOptions(call, true)
  const known = findStream(call, 2)
  if (known === undefined && !makesStream) throw new CommandError(noStream)
  if (args.count > 8) throw unknownOption(call)
  const id = args.is(4, '$') ? (known?.lastId ?? 0n) : idAt(call, 4)
  const stream = known ?? newStream(call, 2)
  const name = args.copy(3)
  if (findGroup(stream, name) !== undefined) {
    throw new CommandError('BUSYGROUP Consumer Group name already exists')
  }
  newGroup(stream, name, id, entriesRead).save()
  stream.save()
  reply.ok()
}

export function setGroupId(call: Call): void {
  const { arguments: args, reply } = call
  const { entriesRead } = groupOptions(call, false)
  const stream = streamOf(call)
  const group = groupOf(call, stream)
  if (args.count > 7) throw unknownOption(call)
  group.lastId = args.is(4, '$') ? stream.lastId : boundAt(call, 4, 0n)
  group.entriesRead = entriesRead
  group.save()
  stream.save()
  reply.ok()
}

export function destroyGroup(call: Call): void {
  const { arguments: args, reply } = call
  const stream = streamOf(call)
  const group = findGroup(stream, args.copy(3))
  reply.integer(group === undefined ? 0 : 1)
  if (group === undefined) return
  group.delete()
  stream.save()
  // Clients blocked on the group must learn that it is gone.
  stream.collection.wake()
}

export function createConsumer(call: Call): void {
  const { arguments: args, owner, reply } = call
  const stream = streamOf(call)
  const group = groupOf(call, stream)
  const name = args.copy(4)
  const isNew = !group.hasConsumer(name)
  reply.integer(isNew ? 1 : 0)
  if (!isNew) return
  group.seeConsumer(name, owner.now())
  stream.save()
}

export function deleteConsumer(call: Call): void {
  const { arguments: args, reply } = call
  const stream = streamOf(call)
  const group = groupOf(call, stream)
  const name = args.copy(4)
  const isThere = group.hasConsumer(name)
  assertFitsBatch(group.countToDelete(name))
  reply.integer(isThere ? group.deleteConsumer(name) : 0)
  if (isThere) stream.save()
}

export function xack(call: Call): void {
  const { arguments: args, reply } = call
  const stream = findStream(call, 1)
  const group = stream === undefined ? undefined : findGroup(stream, args.copy(2))
  if (group === undefined) {
    reply.integer(0)
    return
  }
  let acknowledged = 0
  for (const id of idsFrom(call, 3, args.count)) {
    const pending = group.pending(id)
    if (pending === undefined) continue
    group.deletePending(pending)
    acknowledged++
  }
  reply.integer(acknowledged)
}

/** The group in argument 2 of the stream in argument 1. Throws NOGROUP if either is missing. */
export function existingGroup(call: Call, find: typeof findStream = findStream): Group {
  const { arguments: args } = call
  const stream = find(call, 1)
  const group = stream === undefined ? undefined : findGroup(stream, args.copy(2))
  if (group !== undefined) return group
  throw new CommandError(`NOGROUP No such key '${args.text(1)}' or consumer group '${args.text(2)}'`)
}

export function xpending(call: Call): void {
  const { arguments: args } = call
  if (args.count === 3) {
    replySummary(call, existingGroup(call, readStream))
    return
  }
  if (args.count < 6 || args.count > 9) throw new CommandError(syntaxError)
  const hasIdle = args.is(3, 'IDLE')
  const idleMsMin = hasIdle ? numberAt(call, 4) : 0
  if (hasIdle && args.count < 8) throw new CommandError(syntaxError)
  const rangeIndex = hasIdle ? 5 : 3
  const limit = Math.max(0, numberAt(call, rangeIndex + 2))
  const first = rangeStartAt(call, rangeIndex)
  const last = rangeEndAt(call, rangeIndex + 1)
  const group = existingGroup(call, readStream)
  const consumer = rangeIndex + 3 < args.count ? args.copy(rangeIndex + 3) : undefined
  const pendings = consumer === undefined ? group.pendings(first, last) : group.owned(consumer, first, last)
  replyPendings(call, pendings, limit, idleMsMin)
}

function replySummary({ reply }: Call, group: Group): void {
  const count = group.countPending()
  reply.array(4)
  reply.integer(count)
  const [first, last] = [group.pendingEdge(false), group.pendingEdge(true)]
  if (first === undefined || last === undefined) {
    reply.null()
    reply.null()
    reply.nullArray()
    return
  }
  replyId(reply, first)
  replyId(reply, last)
  const consumers = [...group.consumers()].map(({ name }) => ({ name, owned: group.countOwned(name) }))
  const busy = consumers.filter(({ owned }) => owned > 0)
  reply.array(busy.length)
  for (const { name, owned } of busy) {
    reply.array(2)
    reply.bulk(name, 0, name.length)
    reply.bulkInteger(owned)
  }
}

function replyId(reply: Call['reply'], id: StreamId): void {
  reply.bulkText(formatId(id))
}

function replyPendings(call: Call, pendings: Iterable<Pending>, limit: number, idleMsMin: number): void {
  const { owner, reply } = call
  const now = owner.now()
  const shown: Pending[] = []
  for (const pending of pendings) {
    if (shown.length >= limit) break
    if (idleMsMin === 0 || now - pending.deliveredAt >= idleMsMin) shown.push(pending)
  }
  reply.array(shown.length)
  for (const { id, consumer, deliveredAt, deliveries } of shown) {
    reply.array(4)
    replyId(reply, id)
    reply.bulk(consumer, 0, consumer.length)
    reply.integer(Math.max(0, now - deliveredAt))
    replyCounter(call, deliveries)
  }
}
