/** XCLAIM and XAUTOCLAIM, which transfer pending entries to another consumer. Their table entries are in stream-groups.ts. */

import { replyEntryOf } from '../../collections/stream.ts'
import type { Group, Pending } from '../../collections/stream-groups.ts'
import { formatId, idAt, parseId, rangeStartAt, type StreamId } from '../../collections/stream-ids.ts'
import type { Call } from '../../core/command.ts'
import { integerAt, numberAt } from '../../core/read-arguments.ts'
import { CommandError, syntaxError } from '../../protocol/command-error.ts'
import { existingGroup, seeConsumer } from './stream-group-commands.ts'

/** XAUTOCLAIM examines at most this many entries for each one requested. */
const scansPerClaim = 10
const autoCountDefault = 100
/**
 * The most entries that one XAUTOCLAIM claims, whatever its COUNT, because other clients wait meanwhile. The client
 * continues with the returned cursor.
 */
const claimsMax = 10_000
/** The largest COUNT that Redis accepts. In Redis, the limit protects a memory allocation. */
const autoCountMax = 2 ** 63 / 16

interface ClaimOptions {
  deliveredAt: number | undefined
  deliveries: bigint | undefined
  lastId: StreamId
  isForced: boolean
  justIds: boolean
}

export function xclaim(call: Call): void {
  const { arguments: args, owner } = call
  const group = existingGroup(call)
  const idleMsMin = Math.max(0, numberAt(call, 4, 'ERR Invalid min-idle-time argument for XCLAIM'))
  const ids: StreamId[] = []
  let index = 5
  for (; index < args.count; index++) {
    const id = parseId(args.text(index), 0n)
    if (id === undefined) break
    ids.push(id)
  }
  const options = claimOptions(call, index)
  const now = owner.now()
  if (options.lastId > group.lastId) {
    group.lastId = options.lastId
    group.save()
  }
  const claimed = ids.filter((id) => claim(call, group, id, idleMsMin, now, options))
  replyClaimed(call, group, claimed, options.justIds)
}

function claimOptions(call: Call, first: number): ClaimOptions {
  const { arguments: args, owner } = call
  const options: ClaimOptions = {
    deliveredAt: undefined,
    deliveries: undefined,
    lastId: 0n,
    isForced: false,
    justIds: false,
  }
  for (let index = first; index < args.count; index++) {
    const hasMore = index + 1 < args.count
    if (args.is(index, 'FORCE')) options.isForced = true
    else if (args.is(index, 'JUSTID')) options.justIds = true
    else if (hasMore && args.is(index, 'IDLE')) options.deliveredAt = owner.now() - optionAt(call, ++index, 'IDLE')
    else if (hasMore && args.is(index, 'TIME')) options.deliveredAt = optionAt(call, ++index, 'TIME')
    else if (hasMore && args.is(index, 'RETRYCOUNT')) {
      const deliveries = BigInt(integerAt(call, ++index, 'ERR Invalid RETRYCOUNT option argument for XCLAIM'))
      options.deliveries = deliveries < 0n ? undefined : deliveries
    } else if (hasMore && args.is(index, 'LASTID')) options.lastId = idAt(call, ++index)
    else throw new CommandError(`ERR Unrecognized XCLAIM option '${args.text(index)}'`)
  }
  return options
}

function optionAt(call: Call, index: number, name: string): number {
  return numberAt(call, index, `ERR Invalid ${name} option argument for XCLAIM`)
}

/** Claims an entry for the consumer in argument 3. Returns whether it succeeded. */
function claim(
  call: Call,
  group: Group,
  id: StreamId,
  idleMsMin: number,
  now: number,
  { deliveredAt = now, deliveries, isForced, justIds }: ClaimOptions,
): boolean {
  const pending = group.pending(id)
  if (!group.stream.has(id)) {
    if (pending !== undefined) group.deletePending(pending)
    return false
  }
  if (pending === undefined && !isForced) return false
  if (pending !== undefined && now - pending.deliveredAt < idleMsMin) return false
  // Use the current time instead of a future or negative one, which can only come from a wrong client clock.
  const at = deliveredAt < 0 || deliveredAt > now ? now : deliveredAt
  // A pending entry created by FORCE counts as delivered once.
  const before = pending?.deliveries ?? 1n
  transfer(call, group, { id, deliveredAt: at, deliveries: deliveries ?? (justIds ? before : before + 1n) }, pending)
  return true
}

function transfer(call: Call, group: Group, given: Omit<Pending, 'consumer'>, old: Pending | undefined): void {
  const consumer = call.arguments.copy(3)
  seeConsumer(call, group, consumer)
  group.putPending({ ...given, consumer }, old)
}

function replyClaimed(call: Call, { stream }: Group, ids: readonly StreamId[], justIds: boolean): void {
  const { reply } = call
  reply.array(ids.length)
  for (const id of ids) {
    if (justIds) reply.bulkText(formatId(id))
    else replyEntryOf(call, stream, id)
  }
}

export function xautoclaim(call: Call): void {
  const { arguments: args, owner, reply } = call
  const idleMsMin = Math.max(0, numberAt(call, 4, 'ERR Invalid min-idle-time argument for XAUTOCLAIM'))
  const first = rangeStartAt(call, 5)
  let count = autoCountDefault
  let justIds = false
  for (let index = 6; index < args.count; index++) {
    if (args.is(index, 'COUNT') && index + 1 < args.count) count = autoCountAt(call, ++index)
    else if (args.is(index, 'JUSTID')) justIds = true
    else throw new CommandError(syntaxError)
  }
  const group = existingGroup(call)
  const now = owner.now()
  const claimed: StreamId[] = []
  const deleted: StreamId[] = []
  const most = Math.min(count, claimsMax)
  let looked = 0
  let next = 0n
  for (const pending of group.pendings(first)) {
    if (looked++ >= most * scansPerClaim || claimed.length + deleted.length >= most) {
      next = pending.id
      break
    }
    const { id, deliveries } = pending
    if (!group.stream.has(id)) {
      group.deletePending(pending)
      deleted.push(id)
    } else if (now - pending.deliveredAt >= idleMsMin) {
      transfer(call, group, { id, deliveredAt: now, deliveries: justIds ? deliveries : deliveries + 1n }, pending)
      claimed.push(id)
    }
  }
  reply.array(3)
  reply.bulkText(formatId(next))
  replyClaimed(call, group, claimed, justIds)
  reply.array(deleted.length)
  for (const id of deleted) reply.bulkText(formatId(id))
}

function autoCountAt(call: Call, index: number): number {
  const problem = 'ERR COUNT must be > 0'
  const count = numberAt(call, index, problem)
  if (count < 1 || count > autoCountMax) throw new CommandError(problem)
  return count
}
