/** The typed keyspaces of a data directory that this process opens, with one store or several shards. */

import { compareKeys, equalBytes } from '@orbitkv/bytes'
import { ColdRecord, copyKey, copyValue, latest, unlessCorrupt } from '@orbitkv/engine'
import { listKeyspaces, mergeKeyspaces } from '@orbitkv/kv'
import { keyspacesOf, type Store, storedEntryOf, storeErrors } from '@orbitkv/store'
import { entriesWith, type KeyspaceView, labelOf } from '@orbitkv/store/stored'
import { FolderTarget } from '@orbitkv/transfer/targets'
import { type Store as OpenedStore, openDatabase } from 'orbitkv'
import { readDirectory } from '../../../directory/stores.ts'
import type { Context } from '../../context.ts'
import { openStores, type Purpose } from '../../open-target.ts'
import { byteCodecsOf, type Place, type Scan, type StoredRecord } from './place.ts'

/** A record with the bytes that it sorts by: its key, or its entry in an index. */
type Placed = StoredRecord & { readonly position: Uint8Array }

export async function openDirectory(context: Context, purpose: Purpose): Promise<Place> {
  const target = await openStores(context, purpose)
  try {
    const stores = (target instanceof FolderTarget ? [target] : await target.all()).map(({ store }) => store)
    const databases = await Promise.all(stores.map((store) => openDatabase(store as OpenedStore)))
    const slots = (await readDirectory(context.config)).sharded?.slots
    const placeOf = (key: Uint8Array): number => slots?.shards.indexOf(slots.shardOfKey(key)) ?? 0
    const scan: Place['scan'] = (view, wanted) =>
      merged(
        stores.map((store, at) => recordsIn(store, view, wanted, (key) => placeOf(key) === at)),
        wanted,
      )
    return {
      list: async (name) => mergeKeyspaces(stores.map(({ owner }) => listKeyspaces(owner, name))),
      recordsOf: (view, key) => databases[placeOf(key)].keyspace(view.named.name, byteCodecsOf(view)),
      // A store compares a unique value only with its own records. This process has locked all of them.
      async checkUnique(view, key, value) {
        for (const index of stores.length > 1 ? view.stored.indexes.filter(({ unique }) => unique) : []) {
          const declared = view.declared(index)
          for (const indexKey of declared.keysOf(key, value))
            for await (const other of scan(view, { index, range: entriesWith(indexKey), keysOnly: true, limit: 2 })) {
              if (equalBytes(other.key, key)) continue
              const keys = { key: declared.formatKey(key), other: declared.formatKey(other.key) }
              throw storeErrors.not_unique({ keyspace: view.named.name, index: labelOf(index), ...keys })
            }
        }
      },
      scan,
      close: () => target.close(),
    }
  } catch (error) {
    await target.close()
    throw error
  }
}

async function* recordsIn(
  store: Store,
  view: KeyspaceView,
  { range, index, keysOnly }: Scan,
  isOwn: (key: Uint8Array) => boolean,
): AsyncGenerator<Placed> {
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

async function* merged(sources: readonly AsyncGenerator<Placed>[], { range, limit }: Scan): AsyncGenerator<Placed> {
  const sign = range.reverse ? -1 : 1
  try {
    const heads: (Placed | undefined)[] = await Promise.all(sources.map(async (one) => (await one.next()).value))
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
