/** Counts the keys that users wrote. `stats().keysLive` also counts internal records, such as expiry entries and elements of collections. */

import { decodeTuple } from '@orbitkv/codecs'
import { unlessCorrupt } from '@orbitkv/engine'
import { defaultKeyspace, directoryKeyspace } from './keyspaces.ts'
import type { Store } from './types.ts'

/** The keyspaces of Redis databases 1 to 15. Spec: docs/formats/redis-collections-v2.md */
const databaseKeyspaces = Array.from({ length: 15 }, (_, index) => 65 + index)

/** Counts raw keys, Redis keys and keys of named keyspaces. On corruption, it falls back to the number of all records. */
export function countUserKeys(store: Pick<Store, 'owner' | 'stats'>): number {
  const { owner } = store
  const count = unlessCorrupt(() => {
    owner.beginTurn()
    const keyspaces = [defaultKeyspace, ...databaseKeyspaces]
    for (const { bytes, keyStart, keyBytes } of owner.range(directoryKeyspace, {})) {
      const [kind, id] = decodeTuple(bytes, keyStart, keyBytes)
      if (kind === 'keyspace') keyspaces.push(Number(id))
    }
    return keyspaces.reduce((sum, keyspace) => sum + owner.count(keyspace), 0)
  })
  return count ?? store.stats().keysLive
}
