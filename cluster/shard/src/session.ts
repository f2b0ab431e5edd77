/** Detects a session that has seen writes which its shard no longer has. */

import { type HistoryStart, historyRevisionStep, readHistories } from '@orbitkv/engine'
import { routingErrors } from '@orbitkv/routing'
import type { Store } from '@orbitkv/store'
import type { Shard } from './service.ts'

const known = new WeakMap<Store, { readonly at: number; readonly histories: readonly HistoryStart[] }>()

/** The token of a Redis connection has this for a shard whose revision it could not learn. */
export const unknownRevision = 999_999_999_999_999
/** Until a node learns of a split, it takes the later revisions of either half for those of both. */
const otherHalfLeadMax = 1_000_000

/** Throws `routing.session_lost`. */
export function assertSessionHolds(shard: Shard, revision: number): void {
  if (hasLostRevision(shard, revision)) throw routingErrors.session_lost({ shard: shard.id, revision })
}

/** Only a leader can tell that a revision was never reached. */
export function hasLostRevision({ role, store, ownership }: Shard, revision: number): boolean {
  if (revision === unknownRevision) return false
  const leadMax = ownership === undefined ? 0 : otherHalfLeadMax
  if (role === 'leader' && revision > store.owner.revision + leadMax) return true
  return historiesOf(store).some((start) => start.parent.revision < revision && revision < start.revision)
}

/** Every history starts with a jump, so the records are read again only after one. */
export function historiesOf(store: Store): readonly HistoryStart[] {
  const at = store.owner.revision
  if (!known.has(store) || Math.abs(at - known.get(store)!.at) >= historyRevisionStep)
    known.set(store, { at, histories: readHistories(store.owner) })
  return known.get(store)!.histories
}
