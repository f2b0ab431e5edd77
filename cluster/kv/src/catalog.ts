/** Lists the typed keyspaces of a shard for tools, and joins the lists of several shards. Its cost does not depend on their sizes. */

import { messageOf } from '@orbitkv/base'
import { gather, type Keyspace, keyspaceTable } from '@orbitkv/engine'
import { keyspacesOf, type ShardOwner } from '@orbitkv/store'
import type { StoredIndex, StoredKeyspace } from '@orbitkv/store/stored'

/** A keyspace's size is estimated from this many records at each of its ends. */
const sampledPerEnd = 8

export function listKeyspaces(owner: ShardOwner, only?: string): StoredKeyspace[] {
  const registry = keyspacesOf(owner)
  const names = only === undefined ? registry.all().map(({ name }) => name) : [only]
  const stored = names.flatMap((name) => registry.named(name) ?? []).filter(({ isNew }) => !isNew)
  if (owner.mayMiss) gather(stored.length, (at) => meanBytes(owner, stored[at].record.id))
  return stored.map(({ record: { id, ...record }, indexes }) => {
    const records = owner.count(id)
    return {
      ...record,
      records,
      bytes: Math.round(records * meanBytes(owner, id)),
      indexes: indexes.map(({ record: { id: _id, of: _of, cursor: _cursor, builtAt, ...rest }, failure }) => ({
        ...rest,
        isBuilt: builtAt !== undefined,
        ...(builtAt !== undefined && { scanned: records }),
        ...(builtAt === undefined && failure && { failure: messageOf(failure) }),
      })),
    }
  })
}

/** Names the data of a shard that is neither in database 0 nor in a typed keyspace, and that an export therefore lacks. */
export function otherDataOf(owner: ShardOwner): string[] {
  const { redis, actors, orders, records } = keyspaceTable
  const found = Object.entries({ actors: actors.states, orders: orders.instruments, 'record tables': records.catalog })
    .filter(([, keyspace]) => owner.count(keyspace) > 0)
    .map(([name]) => `the ${name} data`)
  for (let keyspace: number = redis.otherKeys.first; keyspace <= redis.otherKeys.last; keyspace++)
    if (owner.count(keyspace) > 0) found.push(`the keys in database ${keyspace - redis.otherKeys.first + 1}`)
  return found
}

function meanBytes(owner: ShardOwner, keyspace: Keyspace): number {
  const sizes = [false, true].flatMap((reverse) =>
    Array.from(owner.range(keyspace, { reverse, limit: sampledPerEnd }), (one) => one.keyBytes + one.valueBytes),
  )
  return sizes.reduce((sum, bytes) => sum + bytes / sizes.length, 0)
}

/** The result is in the order of the names. An index is built once every shard with the keyspace has built it. */
export function mergeKeyspaces(lists: readonly (readonly StoredKeyspace[])[]): StoredKeyspace[] {
  const merged = Array.from(Map.groupBy(lists.flat(), ({ name }) => name).values(), (parts) => {
    const copies = Map.groupBy(
      parts.flatMap(({ indexes }) => indexes),
      ({ name }) => name,
    )
    // A writer with `structured` replaces `json` only on the shards that it has written to.
    const typed = parts.find(({ valueCodec }) => valueCodec === 'structured') ?? parts.find((part) => part.valueCodec)
    return {
      ...(typed ?? parts[0]),
      records: parts.reduce((sum, { records }) => sum + records, 0),
      bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0),
      indexes: Array.from(copies.values(), (own) => mergeIndex(own, parts.length)),
    }
  })
  return merged.sort((a, b) => (a.name < b.name ? -1 : 1))
}

function mergeIndex(copies: readonly StoredIndex[], shards: number): StoredIndex {
  return {
    ...(copies.find(({ failure }) => failure) ?? copies[0]),
    isBuilt: copies.length === shards && copies.every(({ isBuilt }) => isBuilt),
    scanned: copies.reduce((sum, { scanned = 0 }) => sum + scanned, 0),
  }
}
