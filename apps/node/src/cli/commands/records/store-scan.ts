/** Scans a keyspace, or one of its indexes, across the stores of a directory. */

import { compareKeys } from '@orbitkv/bytes'
import { ColdRecord, copyKey, copyValue, latest, unlessCorrupt } from '@orbitkv/engine'
import { keyspacesOf, type Store, storedEntryOf } from '@orbitkv/store'
import type { KeyspaceView } from '@orbitkv/store/stored'
import type { Scan, Scanner, StoredRecord } from '@orbitkv/transfer/typed'

/** `placeOf` gives the position in `stores` of the one that owns a key. Without it, each store lists all that it has. */
export function scannerOf(stores: readonly Store[], placeOf?: (key: Uint8Array) => number): Scanner {
  return (view, wanted) =>
    merged(
      stores.map((store, at) => recordsIn(store, view, wanted, (key) => (placeOf?.(key) ?? at) === at)),
      wanted,
    )
}

async function* recordsIn(
  store: Store,
  view: KeyspaceView,
  { range, index, keysOnly }: Scan,
  isOwn: (key: Uint8Array) => boolean,
): AsyncGenerator<StoredRecord> {
  const { owner } = store
  const keyspace = keyspacesOf(owner).named(view.named.name)
  const listed = index ? keyspace?.indexes.find(({ record }) => record.name === index.name) : keyspace
  if (keyspace === undefined || listed === undefined) return
  // A damaged store may not know the time of its last revision, which a snapshot needs.
  const snapshot = unlessCorrupt(() => store.snapshot())
  const at = snapshot?.revision ?? latest
  try {
    owner.beginTurn()
    const now = owner.now()
    for (const found of owner.range(listed.record.id, { ...range, at })) {
      const position = copyKey(found)
      const entry = index && storedEntryOf(found)
      const key = entry?.key ?? position
      const record = entry ? owner.get(keyspace.record.id, key, 0, key.length, at) : found
      // An entry that is older than its record belongs to an earlier record with that key.
      if (record === undefined || (entry && record.createRevision > entry.revision) || !isOwn(key)) continue
      // A read at a revision expires keys by the time of that revision.
      if (record.expiresAt !== 0 && record.expiresAt <= now) continue
      if (!keysOnly && record instanceof ColdRecord) await record.fetch()
      yield { position, key, value: keysOnly ? new Uint8Array(0) : copyValue(record), revision: record.revision }
    }
  } finally {
    snapshot?.close()
  }
}

async function* merged(
  sources: readonly AsyncGenerator<StoredRecord>[],
  { range, limit }: Scan,
): AsyncGenerator<StoredRecord> {
  const sign = range.reverse ? -1 : 1
  try {
    const heads: (StoredRecord | undefined)[] = await Promise.all(sources.map(async (one) => (await one.next()).value))
    for (let left = limit; left > 0; left--) {
      let first = -1
      for (const [at, head] of heads.entries())
        if (head && (first < 0 || sign * compareKeys(head.position, heads[first]!.position) < 0)) first = at
      if (first < 0) return
      yield heads[first]!
      heads[first] = (await sources[first].next()).value
    }
  } finally {
    await Promise.all(sources.map((source) => source.return(undefined)))
  }
}
