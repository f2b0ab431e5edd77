/** The typed keyspaces of a data directory that this process opens, with one store or several shards. */

import { equalBytes } from '@orbitkv/bytes'
import { listKeyspaces, mergeKeyspaces } from '@orbitkv/kv'
import { storeErrors } from '@orbitkv/store'
import { entriesWith, labelOf } from '@orbitkv/store/stored'
import { FolderTarget } from '@orbitkv/transfer/targets'
import { type Store as OpenedStore, openDatabase } from 'orbitkv'
import { readDirectory } from '../../../directory/stores.ts'
import type { Context } from '../../context.ts'
import { openStores, type Purpose } from '../../open-target.ts'
import { byteCodecsOf, type Place } from './place.ts'
import { scannerOf } from './store-scan.ts'

export async function openDirectory(context: Context, purpose: Purpose): Promise<Place> {
  const target = await openStores(context, purpose)
  try {
    const stores = (target instanceof FolderTarget ? [target] : await target.all()).map(({ store }) => store)
    const databases = await Promise.all(stores.map((store) => openDatabase(store as OpenedStore)))
    const slots = (await readDirectory(context.config)).sharded?.slots
    const placeOf = (key: Uint8Array): number => slots?.shards.indexOf(slots.shardOfKey(key)) ?? 0
    const scan = scannerOf(stores, placeOf)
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
