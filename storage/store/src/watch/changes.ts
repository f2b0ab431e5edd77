/** Changes as a watch hands them out, made of the log's records: copied, since the log moves on. */

import { compareBytes } from '@orbitkv/bytes'
import { ColdRecord, type Engine, type RecordView } from '@orbitkv/engine'
import { evictedTag } from '../cache/types.ts'
import { copyEntry, copyOut, copySpan } from '../reader.ts'
import type { PreviousEntry, WatchedDelete, WatchedPut } from './types.ts'

/** A change whose batch is still being read: the rest of it may settle whether it is the last, and what was before it. */
export type Draft = (WatchedPut | WatchedDelete) & { last: boolean; previous: PreviousEntry | undefined }

/** What an event takes beside its bytes, about. */
const objectBytes = 200

/** The change that a put or delete of one key is. */
export function toDraft(record: RecordView, time: number, previous: PreviousEntry | undefined): Draft {
  const { kind, bytes, keyStart, keyBytes } = record
  if (kind !== 'put') {
    const key = copySpan(bytes, keyStart, keyBytes)
    return removal(removalKind(record), key, record.revision, time, previous, record.lease)
  }
  const { key, value, revision } = copyEntry(record)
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
): Draft {
  return { kind, key, value: undefined, revision, time, last: false, previous, lease }
}

/** Entries whose value is still to be fetched. It is a view of the record's bytes, which the fetch fills. */
const coldRecords = new WeakMap<PreviousEntry, ColdRecord>()

/** The value is valid only after `fetchPrevious`. */
export function toPrevious(record: RecordView): PreviousEntry {
  const { revision, createRevision, version, lease } = record
  const isCold = record instanceof ColdRecord
  const value = isCold ? record.bytes.subarray(record.keyBytes) : copyOut(record)
  const entry = { value, revision, createRevision, version, lease }
  if (isCold) coldRecords.set(entry, record)
  return entry
}

/** Starts to fetch a value from cold storage; undefined if the entry needs no fetch, or has had it. */
export function fetchPrevious(entry: PreviousEntry): Promise<unknown> | undefined {
  const record = coldRecords.get(entry)
  coldRecords.delete(entry)
  return record?.fetch()
}

/** What the key of a record was before it: in its own batch, whose drafts stand in `earlier` from `first` on, or in the state before that. */
export function previousOf(
  engine: Engine,
  record: RecordView,
  earlier: readonly Draft[],
  first = 0,
): PreviousEntry | undefined {
  const { keyspace, bytes, keyStart, keyBytes, revision, previousRevision } = record
  if (previousRevision === 0) return undefined
  const keyEnd = keyStart + keyBytes
  if (previousRevision === revision) {
    for (let i = earlier.length - 1; i >= first; i--) {
      const draft = earlier[i] as Draft
      if (compareBytes(draft.key, 0, draft.key.length, bytes, keyStart, keyEnd) === 0) return asPrevious(draft)
    }
    return undefined
  }
  const before = engine.get(keyspace, bytes, keyStart, keyEnd, revision - 1)
  return before === undefined ? undefined : toPrevious(before)
}

/** A change of the same batch as what the next one found. */
export function asPrevious(draft: Draft): PreviousEntry | undefined {
  if (draft.kind !== 'put') return undefined
  const { value, revision, createRevision, version, lease } = draft
  return { value, revision, createRevision, version, lease }
}

/** Bytes that an event holds until it is taken, about. */
export function eventBytes({ key, value, previous }: Draft): number {
  return objectBytes + key.length + (value?.length ?? 0) + (previous?.value.length ?? 0)
}
