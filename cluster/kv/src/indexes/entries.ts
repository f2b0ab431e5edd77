/**
 * Reads the indexes of a shard without their functions, which only clients have. Spec: docs/formats/keyspaces-v2.md
 *
 * Invariant: every put maintains its record's entries, so an entry becomes stale only through a deletion. It is therefore
 * valid exactly if its record is live and was created no later than the entry was written.
 */

import { compareKeys } from '@orbitkv/bytes'
import { type At, gather, latest, type Range, type RecordView } from '@orbitkv/engine'
import type { Shard } from '@orbitkv/shard'
import {
  keyspacesOf,
  labelOf,
  type ShardOwner,
  type StoredEntry,
  type StoreIndex,
  storedEntryOf,
  storeErrors,
} from '@orbitkv/store'
import { kvErrors } from '../errors.ts'
import { emptyKeyspace, keyspaceToRead } from '../keyspaces.ts'
import type { IndexReference, InIndex, KeyRange, NamedKeyspace } from '../messages.ts'
import { ownsKey, rangeAfter } from '../ranges.ts'

/** The most entries whose records are loaded together. */
const entriesPerStep = 256

/** The end of the stored name of an index of fields. */
export const hashOfFields: RegExp = /#[\da-z]{1,7}$/

export function indexesOf(owner: ShardOwner, { name }: Pick<NamedKeyspace, 'name'>): readonly StoreIndex[] {
  return keyspacesOf(owner).named(name)?.indexes ?? []
}

export function findIndex(owner: ShardOwner, keyspace: NamedKeyspace, { name, version }: IndexReference): StoreIndex {
  const index = indexesOf(owner, keyspace).find(({ record }) => record.name === name)
  if (index === undefined)
    throw kvErrors.index_missing({ keyspace: keyspace.name, index: name.replace(hashOfFields, '') })
  if (index.record.version !== version) throw outdated(index)
  return index
}

export function outdated({ keyspace, record }: StoreIndex): Error {
  return storeErrors.index_outdated({ keyspace, index: record.name, version: record.version })
}

/** Yields the valid entries of a range with their records. `expected` says how many the caller is likely to take. */
export function* validEntries(
  shard: Shard,
  {
    keyspace,
    index: wanted,
    range,
    reverse = false,
  }: InIndex & { readonly range: KeyRange; readonly reverse?: boolean },
  expected: number,
  at: At = latest,
): Iterable<StoredEntry & { readonly record: RecordView }> {
  const { owner } = shard.store
  if (keyspaceToRead(owner, keyspace) === emptyKeyspace) return
  const index = readableIndex(owner, keyspace!, wanted!, at)
  for (let limit = expected; range.lt === undefined || compareKeys(range.gte, range.lt) < 0; limit *= 2) {
    limit = Math.min(limit, entriesPerStep)
    const entries = loadEntries(owner, index, { ...range, reverse, limit, at })
    for (const stored of entries) {
      const record = recordOf(shard, index, stored, at)
      if (record !== undefined) yield { entry: stored.entry, key: stored.key, revision: stored.revision, record }
      else index.noteStaleEntry()
    }
    if (entries.length < limit) return
    range = rangeAfter(range, entries[limit - 1].entry, reverse)
  }
}

/** Reads entries, and loads their records together. */
function loadEntries(owner: ShardOwner, { record: { id, of } }: StoreIndex, range: Range): StoredEntry[] {
  const entries: StoredEntry[] = []
  for (const found of owner.range(id, range)) entries.push(storedEntryOf(found))
  if (owner.mayMiss) gather(entries.length, (i) => owner.get(of, entries[i].key, 0, entries[i].key.length, range.at))
  return entries
}

/** The record of an entry, or undefined if the entry is stale or belongs to another shard. */
function recordOf(
  shard: Shard,
  index: StoreIndex,
  { key, revision }: StoredEntry,
  at: At = latest,
): RecordView | undefined {
  const record = ownsKey(shard, key) ? shard.store.owner.get(index.record.of, key, 0, key.length, at) : undefined
  return record !== undefined && record.createRevision <= revision ? record : undefined
}

/** Like `findIndex`, but it throws unless the index is complete at `at`, or may be partial. */
export function readableIndex(owner: ShardOwner, keyspace: NamedKeyspace, wanted: IndexReference, at: At): StoreIndex {
  const index = findIndex(owner, keyspace, wanted)
  const { builtAt } = index.record
  if (wanted.isPartial || (builtAt !== undefined && (at < 0 || at >= builtAt))) return index
  const details = { keyspace: keyspace.name, index: labelOf(index.record) }
  if (builtAt === undefined) throw storeErrors.index_building({ ...details, state: 'is being built' })
  throw storeErrors.index_not_then({ ...details, built: builtAt, asked: at })
}
