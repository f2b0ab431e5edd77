/** What a request of the service reads and writes: its keys, and their slots. */

import { partitionBytesOf, partitionedCodec } from '@orbitkv/codecs'
import type { SlotMap } from '@orbitkv/routing'
import type { LockedSlots, Shard } from '@orbitkv/shard'
import type { Condition, GroupedWrite, GroupMember, Keyed, KvRequest, Write } from './messages.ts'
import { slotOfRead } from './ranges.ts'
import { partSize } from './slices.ts'
import type { Parts } from './spanning-group.ts'

export function isLongBatch(request: KvRequest): boolean {
  return request.kind === 'batch' && request.requests.length > partSize
}

export function writesOf(request: KvRequest): readonly Write[] {
  return (request.kind === 'batch' ? request.requests : [request]).filter((one) => one.kind === 'write')
}

export function keysOf(request: KvRequest): readonly Keyed[] {
  if (request.kind === 'get') return [request]
  if (request.kind === 'revision') return request.gets ?? []
  if (request.kind === 'write') return request.mutations
  if (request.kind === 'writes') {
    const { writes } = request
    return writes.some(isGrouped)
      ? writes.flatMap<Keyed>((one) => (isGrouped(one) ? one.mutations : one))
      : (writes as readonly Keyed[])
  }
  if (request.kind !== 'batch') return []
  const { requests } = request
  return requests.every((one) => one.kind === 'get') ? requests : requests.flatMap(keysOf)
}

/** A partition counts as one key, since it cannot be split either. */
export function noteLoad(load: Shard['load'], request: KvRequest): void {
  for (const { key, keyspace } of keysOf(request))
    load.noteKey(key, 0, (keyspace?.keyCodec === partitionedCodec && partitionBytesOf(key)) || key.length)
  if (request.kind !== 'scans' && request.kind !== 'scan') return
  for (const { range, keyspace } of request.kind === 'scans' ? request.scans : [request.scan])
    if (keyspace?.keyCodec === partitionedCodec && partitionBytesOf(range.gte) > 0)
      load.noteKey(range.gte, 0, partitionBytesOf(range.gte))
}

export function isGrouped(write: GroupMember): write is GroupedWrite {
  return write.op === 'write'
}

export function isClaim(condition: Condition): boolean {
  return 'claimed' in condition
}

export function slotsOf(request: KvRequest): LockedSlots {
  const writes = request.kind === 'writes' ? request.writes.filter(isGrouped) : writesOf(request)
  const slots = [...keysOf(request), ...writes.flatMap(({ conditions }) => conditions)].map(slotOfRead)
  return slots.includes(undefined) ? 'all' : (slots as number[])
}

export function slotsOfParts({ conditions, mutations }: Parts): LockedSlots {
  return slotsOf({ kind: 'write', conditions, mutations })
}

export function firstKeyOf(write: GroupMember): Uint8Array {
  return (isGrouped(write) ? write.mutations[0] : write).key
}

/**
 * Divides a group with atomic writes into parts that each run on one shard or not at all, and returns their positions. `slots` has
 * those of the first keys. Every copy of the group is divided alike, whatever is split in between. A write could otherwise be
 * refused by a shard that has no record of it, although another has run it.
 */
export function positionsByAncestor(
  map: SlotMap,
  writes: readonly GroupMember[],
  slots: readonly number[],
): number[][] {
  const positions = [...slots.keys()]
  const parts = Map.groupBy(positions, (at) => map.ancestorOfSlot(slots[at]))
  const isWithin = (write: GroupMember, at: number): boolean => {
    const own = isGrouped(write) ? slotsOfParts(write) : []
    return own !== 'all' && own.every((slot) => map.ancestorOfSlot(slot) === map.ancestorOfSlot(slots[at]))
  }
  return parts.size > 1 && writes.every(isWithin) ? [...parts.values()] : [positions]
}

export function spansSlots(request: KvRequest): boolean {
  if (request.kind === 'revision') return request.slot === undefined
  if (request.kind === 'scans') return request.at === undefined && request.scans.map(slotOfRead).includes(undefined)
  return request.kind === 'scan' && request.at === undefined && slotOfRead(request.scan) === undefined
}

export function readsNewestKeys(request: KvRequest): boolean {
  if (request.kind === 'batch') return request.requests.some(readsNewestKeys)
  if (request.kind === 'get' || request.kind === 'scan' || request.kind === 'scans') return request.at === undefined
  return request.kind === 'write' || request.kind === 'writes' || request.kind === 'revision'
}

export function readsAt(request: KvRequest, revision: number): boolean {
  return (request.kind === 'batch' ? request.requests : [request]).some((one) => 'at' in one && one.at === revision)
}
