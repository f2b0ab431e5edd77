/** Tells the store's cache how to size and evict a collection. */

import { copyKey, deleteChange, type Keyspace, putChange } from '@orbitkv/engine'
import type { CacheSettings, Owner } from '@orbitkv/store'
import { headerOf } from './collections.ts'
import { markerKey } from './gc-markers.ts'
import { unknownSize } from './header.ts'
import { elementKeyspace, keyspaceAt, markerKeyspace, storageIndexOfKeys } from './keyspaces.ts'
import { estimateSize } from './sizes.ts'

/**
 * Builds the cache's callbacks for collections. `onGarbage` is called with the database's storage index when an
 * eviction leaves elements to collect. `owner` is used to estimate the size of a collection whose header, in format 1,
 * does not store it.
 */
export function collectionEviction(
  owner: Owner | undefined,
  onGarbage: (storageIndex: number) => void,
): NonNullable<CacheSettings['composites']> {
  const storageIndexOf = (keyspace: Keyspace): number => storageIndexOfKeys(keyspace) as number
  return {
    extraBytes(keyspace, bytes, valueStart, valueBytes) {
      const header = headerOf({ bytes, valueStart, valueBytes })
      if (header.sizeBytes !== unknownSize) return header.sizeBytes
      return owner === undefined
        ? 0
        : estimateSize(owner, keyspaceAt(storageIndexOf(keyspace), elementKeyspace), header)
    },
    evictWith(record) {
      const storageIndex = storageIndexOf(record.keyspace)
      const markers = keyspaceAt(storageIndex, markerKeyspace)
      const { generation } = headerOf(record)
      const changes = [putChange(markers, markerKey({ at: 0, generation }), copyKey(record))]
      if (record.expiresAt !== 0) changes.push(deleteChange(markers, markerKey({ at: record.expiresAt, generation })))
      onGarbage(storageIndex)
      return changes
    },
  }
}
