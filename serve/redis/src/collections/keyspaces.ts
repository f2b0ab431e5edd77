/**
 * The keyspaces that the Redis server uses. A collection appears to users as one key, but is stored as a header under that
 * key plus elements in a separate keyspace. Layouts: docs/formats/redis-collections-v2.md
 *
 * Database 0 uses the numbers below. Every other database has four keyspaces of its own, so flushing a database takes one
 * range delete per keyspace.
 */

import { assert } from '@orbitkv/base'
import { type Keyspace, keyspaceTable } from '@orbitkv/engine'

/** Collection elements (fields, members and items), grouped by their collection's generation. */
export const elementKeyspace = keyspaceTable.redis.elements
/**
 * Holds the GC markers, each of which schedules a collection's elements for deletion at a given time (gc-markers.ts).
 */
export const markerKeyspace = keyspaceTable.redis.markers
/** Holds the generation high-water mark as decimal text, under the empty key. */
export const generationKeyspace = keyspaceTable.redis.generation
/** Holds the storage index of each database, one byte each, under the empty key (databases.ts). */
export const databasesKeyspace = keyspaceTable.redis.databases

/** The number of databases, which is Redis's default. */
export const databaseCount = 16

/** Maps each keyspace of database 0 to its counterpart at storage index 1. Those of the other databases follow it. */
const firstOfOthers: ReadonlyMap<Keyspace, Keyspace> = new Map<Keyspace, Keyspace>([
  [0, keyspaceTable.redis.otherKeys.first],
  [elementKeyspace, keyspaceTable.redis.otherElements.first],
  [markerKeyspace, keyspaceTable.redis.otherMarkers.first],
  [generationKeyspace, keyspaceTable.redis.otherGenerations.first],
])

/** Translates a keyspace of database 0 to its counterpart at storage index `storageIndex`. */
export function keyspaceAt(storageIndex: number, keyspace: Keyspace): Keyspace {
  if (storageIndex === 0) return keyspace
  const first = firstOfOthers.get(keyspace)
  assert(first !== undefined, 'the keyspace belongs to a database')
  assert(storageIndex < databaseCount, 'the storage index is in range')
  return first + storageIndex - 1
}

/**
 * If `keyspace` holds a database's user keys, returns that database's storage index (its physical number, which SWAPDB
 * remaps). Otherwise returns undefined.
 */
export function storageIndexOfKeys(keyspace: Keyspace): number | undefined {
  if (keyspace === 0) return 0
  const storageIndex = keyspace - keyspaceTable.redis.otherKeys.first + 1
  return storageIndex > 0 && storageIndex < databaseCount ? storageIndex : undefined
}

/** The keyspace that Redis keys share with the embedded API. */
export const redisKeyspace = keyspaceTable.store.data

/** The record tag of a string value. collection.ts defines the other tags. */
export const stringTag = 0
