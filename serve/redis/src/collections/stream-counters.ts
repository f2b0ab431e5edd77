/**
 * Computes consumer group lag from `entriesRead`, the number of the stream's entries that a group has read. As in
 * Redis, that counter is incremented as long as no entry ahead of the group has been deleted. Otherwise it is
 * recomputed if possible.
 */

import type { Stream } from './stream.ts'
import { type Group, unknownReads } from './stream-groups.ts'
import type { StreamId } from './stream-ids.ts'

/** The number of entries that the group has not read, or undefined if it cannot be determined. */
export function lagOf({ stream, lastId, entriesRead }: Group): bigint | undefined {
  const { entriesAdded } = stream
  if (entriesAdded === 0n) return 0n
  const read = entriesRead !== unknownReads && !hasGapsAfter(stream, lastId) ? entriesRead : readsUpTo(stream, lastId)
  return read === unknownReads ? undefined : entriesAdded - read
}

/** Advances a group past the next entry delivered to it. */
export function advance(group: Group, id: StreamId): void {
  const { stream } = group
  if (group.entriesRead !== unknownReads && !hasGapsAfter(stream, id)) group.entriesRead++
  else if (stream.entriesAdded > 0n) group.entriesRead = readsUpTo(stream, id)
  group.lastId = id
}

/** Whether an entry at or after `id` was deleted while earlier entries remain. */
function hasGapsAfter({ length, firstId, maxDeletedId }: Stream, id: StreamId): boolean {
  return length > 0 && maxDeletedId !== 0n && firstId <= maxDeletedId && id <= maxDeletedId
}

/** The number of entries added up to `id`, or `unknownReads` if the stream's counters do not determine it. */
function readsUpTo(stream: Stream, id: StreamId): bigint {
  const { entriesAdded, firstId, lastId, length, maxDeletedId } = stream
  if (entriesAdded === 0n) return 0n
  if (id === lastId || (length === 0 && id < lastId)) return entriesAdded
  if (id > lastId) return unknownReads
  const hasGaps = maxDeletedId !== 0n && maxDeletedId >= firstId
  if (hasGaps || id > firstId) return unknownReads
  return entriesAdded - BigInt(length) + (id === firstId ? 1n : 0n)
}
