/** Keeps the unique indexes of fields unique across the shards of a directory. A store compares a value only with its own records. */

import { toLatin1 } from '@orbitkv/bytes/portable'
import { entriesWith, keyspacesOf, labelOf, type Store, storedEntryOf, storeErrors } from '@orbitkv/store'
import type { Entry } from '../formats/mapping.ts'

/** Throws `store.not_unique` if the entries would give two records one value. */
export function assertUnique(stores: readonly Store[], keyspace: string, entries: readonly Entry[]): void {
  const written = new Map(entries.map((entry) => [toLatin1(entry.key), entry]))
  const copies = stores.flatMap(({ owner }) => {
    owner.beginTurn()
    const indexes = keyspacesOf(owner).named(keyspace)?.indexes ?? []
    return indexes.filter(({ record }) => record.unique && record.fields).map((index) => ({ owner, index }))
  })
  for (const shards of Map.groupBy(copies, ({ index }) => index.record.name).values()) {
    const { functions, record } = shards[0].index
    const claimants = new Map<string, Uint8Array>()
    // A record that is being replaced counts with its new value.
    function holderOf(indexKey: Uint8Array): Uint8Array | undefined {
      for (const { owner, index } of shards)
        for (const { key, entry } of Array.from(owner.range(index.record.id, entriesWith(indexKey)), storedEntryOf)) {
          const held = written.has(toLatin1(key)) ? undefined : owner.get(index.record.of, key, 0, key.length)
          if (held !== undefined && index.yields(key, held, entry)) return key
        }
      return undefined
    }
    for (const { key, value } of written.values())
      for (const indexKey of functions.keysOf(key, value)) {
        const other = claimants.get(toLatin1(indexKey)) ?? holderOf(indexKey)
        claimants.set(toLatin1(indexKey), key)
        if (other === undefined) continue
        const [first, second] = [key, other].map((one) => functions.formatKey(one))
        throw storeErrors.not_unique({ keyspace, index: labelOf(record), key: first, other: second })
      }
  }
}
