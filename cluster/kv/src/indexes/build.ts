/**
 * A shard's side of declaring, building and dropping an index for a client, which reads the records and computes their
 * index keys. The store itself builds an index of fields.
 *
 * 1. Once an index is declared, every write adds all entries of its record. A build can therefore skip a record that has
 *    changed since the client read it.
 * 2. A build advances without gaps: a step is refused unless the shard has had all keys before it.
 * 3. A change holds the lock on all slots, so no transaction is prepared with one set of indexes and applied with another.
 */

import { OrbitError } from '@orbitkv/base'
import { equalBytes } from '@orbitkv/bytes'
import { type Change, gather, Loads } from '@orbitkv/engine'
import { clusterVersions, toPlainError } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import {
  type IndexRecord,
  indexChange,
  indexEntry,
  isSameIndex,
  keyspacesOf,
  labelOf,
  type ShardOwner,
  type StoreIndex,
  storeErrors,
} from '@orbitkv/store'
import { kvErrors } from '../errors.ts'
import { checkCreatable, keyspaceToRead } from '../keyspaces.ts'
import type { IndexedRecord, KeyspaceRequest, KeyspaceState, NamedKeyspace } from '../messages.ts'
import { append } from '../writes.ts'
import { findIndex, indexesOf, outdated } from './entries.ts'
import { checkPartition } from './updates.ts'

export const indexesMax = 64

type Action<Name> = Extract<KeyspaceRequest, { action: Name }>

export function changesIndexes({ action }: KeyspaceRequest): boolean {
  return action !== 'describe' && action !== 'check'
}

export function runKeyspaceRequest(
  { store: { owner }, router }: Shard,
  request: KeyspaceRequest,
): KeyspaceState | Promise<KeyspaceState> {
  const { keyspace } = request
  keyspaceToRead(owner, keyspace)
  switch (request.action) {
    case 'describe':
      if (request.valueCodec !== undefined)
        keyspacesOf(owner).noteValueCodec(create(owner, keyspace), request.valueCodec)
      return describe(owner, keyspace)
    case 'declare':
      if (router.clusterVersion < clusterVersions.skipNull && request.indexes.some(({ skipNull }) => skipNull)) {
        const [needed, found] = [clusterVersions.skipNull, router.clusterVersion]
        throw kvErrors.needs_upgrade({ what: 'an index with skipNull', needed, found })
      }
      declare(owner, request)
      return describe(owner, keyspace)
    case 'check':
      return {
        lacksEntries: missingEntries(owner, findIndex(owner, keyspace, request.index), request.records).length > 0,
      }
    case 'fill':
      fill(owner, request)
      return {}
    case 'finish':
      return finish(owner, request)?.then(() => ({})) ?? {}
    case 'drop': {
      const isDropped = ({ record }: StoreIndex): boolean =>
        labelOf(record) === request.name && record.name !== request.kept
      for (const index of indexesOf(owner, keyspace).filter(isDropped))
        keyspacesOf(owner).remove(create(owner, keyspace), index)
      return {}
    }
  }
}

function create(owner: ShardOwner, keyspace: NamedKeyspace): ReturnType<ReturnType<typeof keyspacesOf>['open']> {
  checkCreatable(owner, keyspace)
  Loads.forbidRestart()
  return keyspacesOf(owner).open(keyspace.name, keyspace.keyCodec, [])
}

/** An index that is only in memory is not listed, because the next leader would not have it. */
function describe(owner: ShardOwner, { name }: NamedKeyspace): KeyspaceState {
  const keyspace = keyspacesOf(owner).named(name)
  const isStored = ({ record }: StoreIndex): boolean =>
    !keyspace?.unwritten.some(({ key }) => equalBytes(key, indexChange(record).key))
  const indexes = keyspace?.indexes.filter(isStored) ?? []
  return {
    isStored: keyspace?.isNew === false,
    valueCodec: keyspace?.record.valueCodec,
    dropped: Array.from(keyspace?.dropped.values() ?? [], ({ name, version, unique, multiEntry, global }) => ({
      name,
      version,
      unique,
      multiEntry,
      global,
    })),
    indexes: indexes.map(
      ({ record: { id: _id, of: _of, cursor: _cursor, builtAt, ...rest }, isRebuilding, failure }) => ({
        ...rest,
        isBuilt: builtAt !== undefined,
        ...(isRebuilding && { isRebuilding }),
        ...(rest.fields &&
          failure instanceof OrbitError &&
          failure.retry === 'no' && { failure: toPlainError(failure) }),
      }),
    ),
  }
}

/** Only a higher version replaces an index. Otherwise two versions of a program would rebuild it in turn. */
function declare(owner: ShardOwner, { keyspace, indexes }: Action<'declare'>): void {
  const stored = indexesOf(owner, keyspace)
  for (const wanted of indexes) {
    const index = stored.find(({ record }) => record.name === wanted.name)
    if (index && !isSameIndex(index.record, wanted) && wanted.version <= index.record.version) throw outdated(index)
  }
  const names = new Set([...stored.map(({ record }) => record), ...indexes].map(({ name }) => name))
  if (names.size > indexesMax) throw kvErrors.too_many_indexes({ keyspace: keyspace.name, max: indexesMax })
  const named = create(owner, keyspace)
  for (const { source, ...wanted } of indexes)
    keyspacesOf(owner).define(named, wanted.fields ? wanted : { ...wanted, source })
  keyspacesOf(owner).writePending(named)
  keyspacesOf(owner).resumeBuilds(named)
}

function fill(owner: ShardOwner, request: Action<'fill'>): void {
  const index = findIndex(owner, request.keyspace, request.index)
  if (index.hasFunctions || hasReached(index, request.last)) return
  assertReached(index, request.after)
  update(owner, index, { ...index.record, filledTo: request.last }, missingEntries(owner, index, request.records))
}

function finish(
  owner: ShardOwner,
  { keyspace, index: wanted, after, source }: Action<'finish'>,
): Promise<void> | undefined {
  const index = findIndex(owner, keyspace, wanted)
  if (index.record.fields !== undefined) {
    if (index.record.builtAt !== undefined) update(owner, index, { ...index.record, isChecked: true }, [])
    return undefined
  }
  // An embedded owner that has the function builds the index itself.
  if (index.declared !== undefined) return keyspacesOf(owner).build(create(owner, keyspace), index)
  assertReached(index, after)
  const { filledTo: _filledTo, cursor: _cursor, builtAt = owner.revision + 1, ...rest } = index.record
  update(owner, index, { ...rest, builtAt, ...(source !== undefined && { source }) }, [])
  return undefined
}

function hasReached({ record: { builtAt, filledTo } }: StoreIndex, key: string): boolean {
  return builtAt !== undefined || (filledTo !== undefined && filledTo >= key)
}

function assertReached(index: StoreIndex, after: string | undefined): void {
  if (after === undefined || hasReached(index, after)) return
  throw storeErrors.index_building({ keyspace: index.keyspace, index: index.record.name, state: 'is being built' })
}

function update(owner: ShardOwner, index: StoreIndex, record: IndexRecord, entries: readonly Change[]): void {
  append(owner, [...entries, indexChange(record)])
  index.record = record
}

/** The puts of the entries that the index lacks, for the records that are still as the client read them. */
function missingEntries(owner: ShardOwner, index: StoreIndex, records: readonly IndexedRecord[]): Change[] {
  const { id, of } = index.record
  const missingOf = ({ key, revision, indexKeys }: IndexedRecord): Change[] => {
    const record = owner.get(of, key, 0, key.length)
    if (record?.revision !== revision) return []
    const { createRevision } = record
    for (const indexKey of indexKeys) checkPartition(index, key, indexKey)
    return indexKeys
      .map((indexKey) => indexEntry(indexKey, key))
      .filter((entry) => (owner.get(id, entry, 0, entry.length)?.revision ?? -1) < createRevision)
      .map((entry) => index.putEntry(entry, key.length))
  }
  if (owner.mayMiss) gather(records.length, (i) => missingOf(records[i]))
  return records.flatMap(missingOf)
}
