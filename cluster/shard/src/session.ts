/** Detects a session that has seen writes which its shard no longer has. */

import { type HistoryStart, historyRevisionStep, readHistories } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { Store } from '@orbitkv/store'
import type { Shard } from './service.ts'

const known = new WeakMap<Store, { readonly at: number; readonly histories: readonly HistoryStart[] }>()

/** The token of a Redis connection has this for a shard whose revision it could not learn. */
const unknownRevision = 999_999_999_999_999
/** How far an inexact token may be ahead of a shard that has lost none of its writes. */
const inexactLeadMax = 1_000_000

/** Throws `routing.session_lost`. */
export function assertSessionHolds(shard: Shard, revision: number): void {
  if (hasLostRevision(shard, revision, true)) throw routingErrors.session_lost({ shard: shard.id, revision })
}

/** Only a leader can tell that a revision was never reached. Unless it `isExact`, the session may have seen less. */
export function hasLostRevision({ role, store, ownership }: Shard, revision: number, isExact: boolean): boolean {
  if (revision === unknownRevision) return false
  // Until a node learns of a split, it takes the later revisions of either half for those of both.
  const leadMax = isExact && ownership === undefined ? 0 : inexactLeadMax
  if (role === 'leader' && revision > store.owner.revision + leadMax) return true
  return historiesOf(store).some((start) => start.parent.revision < revision && revision < start.revision)
}

/** Every history starts with a jump, so the records are read again only after one. */
function historiesOf(store: Store): readonly HistoryStart[] {
  const at = store.publishedRevision
  if (!known.has(store) || at - known.get(store)!.at >= historyRevisionStep)
    known.set(store, { at, histories: readHistories(store.owner) })
  return known.get(store)!.histories
}
