/** Detects a session that has seen writes which its shard no longer has. */

import { type HistoryStart, historyRevisionStep, readHistories } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { Store } from '@orbitkv/store'
import type { Shard } from './service.ts'

const known = new WeakMap<Store, { readonly at: number; readonly histories: readonly HistoryStart[] }>()

/** The token of a Redis connection has this for a shard whose revision it could not learn. */
const unknownRevision = 999_999_999_999_999
/** Until a node learns of a split, it takes the later revisions of either half for those of both. */
const otherHalfLeadMax = 1_000_000

/** Throws `routing.session_lost`. Only a leader can tell that a revision was never reached. */
export function assertSessionHolds({ id, role, store, ownership }: Shard, revision: number): void {
  if (revision === unknownRevision) return
  const leadMax = ownership === undefined ? 0 : otherHalfLeadMax
  const isUnreached = role === 'leader' && revision > store.owner.revision + leadMax
  if (isUnreached || historiesOf(store).some((start) => start.parent.revision < revision && revision < start.revision))
    throw routingErrors.session_lost({ shard: id, revision })
}

/** Every history starts with a jump, so the records are read again only after one. */
function historiesOf(store: Store): readonly HistoryStart[] {
  const at = store.publishedRevision
  if (!known.has(store) || at - known.get(store)!.at >= historyRevisionStep)
    known.set(store, { at, histories: readHistories(store.owner) })
  return known.get(store)!.histories
}
