/**
 * Transactions in a set of stores that no server has open, such as a restored backup.
 *
 * A cut names a revision of each shard. It is consistent if it meets the dependencies that each store records at its own
 * revision. Then every applied part has its decision and every decision its prepared parts, as after a crash.
 */

import type { Store } from '@orbitkv/store'
import { transactionErrors } from './errors.ts'
import { append, dependenciesOf, preparedDeletes, readDecisions, readPrepared } from './records.ts'

type Cut = ReadonlyMap<number, number>

/** The highest consistent cut at or below `wanted`. Throws `engine.compacted` if that is older than a store's history. */
export function consistentCut(
  stores: ReadonlyMap<number, Store>,
  wanted: Cut = newestCut(stores),
): Map<number, number> {
  const cut = new Map(wanted)
  for (let isChanged = true; isChanged; ) {
    isChanged = false
    for (const [shard, store] of stores) {
      for (let revision = cut.get(shard)!; unmetDependency(store, revision, cut) !== undefined; isChanged = true) {
        cut.set(shard, --revision)
      }
    }
  }
  return cut
}

/**
 * Aborts the transactions that have no decision. The others stay, and the shards' first leaders apply their remaining parts
 * before they serve those keys. Throws `transaction.inconsistent_cut` with nothing changed.
 */
export async function resolveTransactions(
  stores: ReadonlyMap<number, Store>,
): Promise<{ committed: number; aborted: number }> {
  const cut = newestCut(stores)
  for (const [shard, store] of stores) {
    const unmet = unmetDependency(store, cut.get(shard)!, cut)
    if (unmet === undefined) continue
    throw transactionErrors.inconsistent_cut({ shard: unmet[0], needs: unmet[1], revision: cut.get(unmet[0]) ?? 0 })
  }
  const decided = new Set([...stores.values()].flatMap(({ owner }) => readDecisions(owner).map(({ id }) => id)))
  const [committed, aborted] = [new Set<string>(), new Set<string>()]
  for (const store of stores.values()) {
    for (const { id } of readPrepared(store.owner)) (decided.has(id) ? committed : aborted).add(id)
    await abortUndecided(store, decided)
  }
  return { committed: committed.size, aborted: aborted.size }
}

/** Durably removes a store's prepared parts, except those of the transactions that any store of its cut has decided. */
export async function abortUndecided({ owner }: Store, decided: ReadonlySet<string>): Promise<void> {
  owner.beginTurn()
  for (const part of readPrepared(owner)) if (!decided.has(part.id)) append(owner, preparedDeletes(part))
  await new Promise<void>((resolve, reject) => owner.settle((error) => (error ? reject(error) : resolve()), 'always'))
}

function newestCut(stores: ReadonlyMap<number, Store>): Cut {
  return new Map(Array.from(stores, ([shard, { owner }]) => [shard, owner.revision]))
}

function unmetDependency(store: Store, revision: number, cut: Cut): readonly [number, number] | undefined {
  return [...dependenciesOf(store, revision)].find(([shard, needs]) => needs > (cut.get(shard) ?? 0))
}
