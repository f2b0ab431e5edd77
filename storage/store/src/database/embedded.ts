/** Makes a store behave as a server does, where the view of `openDatabase` cannot do that for both. */

import { hasCode, MiB } from '@orbitkv/base'
import type { Change } from '@orbitkv/engine'
import type { StoreBatch } from '../batch.ts'
import { storeErrors } from '../errors.ts'
import type { StoreTransaction } from '../transactions/transaction.ts'
import type { Store } from '../types.ts'

type Handle = Pick<Store, 'keyspace' | 'batch' | 'transact' | 'snapshot'> & {
  readonly leases: Pick<Store['leases'], 'grant' | 'keepAlive' | 'timeLeft' | 'revoke'>
}

/** The keys and values of a batch or transaction. Even as base64, they fit in the body that a server accepts by default. */
const writtenBytesMax = 16 * MiB

function checkBytes(changes: readonly Change[]): void {
  let size = 0
  for (const { keyStart, keyEnd, valueStart, valueEnd } of changes) size += keyEnd - keyStart + valueEnd - valueStart
  if (size > writtenBytesMax) throw storeErrors.transaction_too_large({ size, unit: 'bytes', max: writtenBytesMax })
}

/** Returns the members of a store that the view uses. */
export function likeServed(store: Store): Handle {
  const { leases } = store
  return {
    leases: {
      grant: (ttl) => leases.grant(ttl),
      keepAlive: (id) => leases.keepAlive(id),
      timeLeft: (id) => leases.timeLeft(id),
      // A server accepts this for a lease that has ended, so that a client can repeat the request.
      revoke: (id) =>
        leases.revoke(id).catch((error) => {
          if (!hasCode(error, 'store.no_such_lease')) throw error
        }),
    },
    keyspace: store.keyspace.bind(store),
    snapshot: store.snapshot.bind(store),
    batch() {
      const batch = store.batch() as StoreBatch
      const commit = batch.commit.bind(batch)
      batch.commit = () => {
        checkBytes(batch.changes)
        return commit()
      }
      return batch
    },
    transact: (run, options) =>
      store.transact(async (tx) => {
        const result = await run(tx)
        checkBytes((tx as StoreTransaction).accessed.changes())
        return result
      }, options),
  }
}
