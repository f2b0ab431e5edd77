/** Converts log records into watch events. Their bytes are copied, because the log's memory is reused. */

import { compareBytes } from '@orbitkv/bytes'
import { ColdRecord, type Engine, type RecordView } from '@orbitkv/engine'
import { evictedTag } from '../cache/types.ts'
import { copySharedEntry, copySpan } from '../reader.ts'
import type { PreviousEntry, WatchedDelete, WatchedPut } from './types.ts'

/** A change whose batch is still being read. The rest of the batch may still determine `last` and `previous`. */
export type PendingEvent = (WatchedPut | WatchedDelete) & { last: boolean; previous: PreviousEntry | undefined }

/** The approximate memory of an event, excluding its key and values. */
const objectBytes = 200

/** Converts a put or a single-key delete into an event. */
export function toPendingEvent(record: RecordView, time: number, previous: PreviousEntry | undefined): PendingEvent {
  const { kind, bytes, keyStart, keyBytes } = record
  if (kind !== 'put') {
    const key = copySpan(bytes, keyStart, keyBytes)
    return removal(removalKind(record), key, record.revision, time, previous, record.lease)
  }
  const { key, value, revision } = copySharedEntry(record)
  return {
    kind: 'put',
    key,
    value,
    revision,
    time,
    last: false,
    previous,
    createRevision: record.createRevision,
    version: record.version,
    expiresAt: record.expiresAt,
    lease: record.lease,
    tag: record.tag,
  }
}

function removalKind({ expired, tag }: RecordView): WatchedDelete['kind'] {
  if (expired) return 'expire'
  return tag === evictedTag ? 'evict' : 'delete'
}

export function removal(
  kind: WatchedDelete['kind'],
  key: Uint8Array,
  revision: number,
  time: number,
  previous: PreviousEntry | undefined,
  lease = 0,
): PendingEvent {
  return { kind, key, value: undefined, revision, time, last: false, previous, lease }
}

/**
 * Maps a previous entry whose value is in cold storage to its record. The entry's `value` is a view of the record's
 * buffer, which the fetch fills in.
 */
const coldRecords = new WeakMap<PreviousEntry, ColdRecord>()

/**
 * Converts a record into a previous entry. A value in cold storage is valid only once `fetchPrevious` has fetched it.
 */
export function toPrevious(record: RecordView): PreviousEntry {
  const { revision, createRevision, version, lease } = record
  const isCold = record instanceof ColdRecord
  const value = isCold
    ? record.bytes.subarray(record.keyBytes)
    : copySpan(record.bytes, record.valueStart, record.valueBytes, record.words)
  const entry = { value, revision, createRevision, version, lease }
  if (isCold) coldRecords.set(entry, record)
  return entry
}

/** Starts fetching a previous value from cold storage. Returns undefined if no fetch is needed or one has already started. */
export function fetchPrevious(entry: PreviousEntry): Promise<unknown> | undefined {
  const record = coldRecords.get(entry)
  coldRecords.delete(entry)
  return record?.fetch()
}

/**
 * Returns a key's entry as it was before `record`. If the same batch changed the key earlier, the entry comes from that
 * batch's events, which start at `earlier[first]`. Otherwise it is read at the preceding revision.
 */
export function previousOf(
  engine: Engine,
  record: RecordView,
  earlier: readonly PendingEvent[],
  first = 0,
): PreviousEntry | undefined {
  const { keyspace, bytes, keyStart, keyBytes, revision, previousRevision } = record
  if (previousRevision === 0) return undefined
  const keyEnd = keyStart + keyBytes
  if (previousRevision === revision) {
    for (let i = earlier.length - 1; i >= first; i--) {
      const pending = earlier[i]
      if (compareBytes(pending.key, 0, pending.key.length, bytes, keyStart, keyEnd) === 0) return asPrevious(pending)
    }
    return undefined
  }
  const before = engine.get(keyspace, bytes, keyStart, keyEnd, revision - 1)
  return before === undefined ? undefined : toPrevious(before)
}

/** Converts an earlier change in the same batch into a previous entry. */
export function asPrevious(pending: PendingEvent): PreviousEntry | undefined {
  if (pending.kind !== 'put') return undefined
  const { value, revision, createRevision, version, lease } = pending
  return { value, revision, createRevision, version, lease }
}

/** The approximate memory that a buffered event uses. */
export function eventBytes({ key, value, previous }: PendingEvent): number {
  return objectBytes + key.length + (value?.length ?? 0) + (previous?.value.length ?? 0)
}
