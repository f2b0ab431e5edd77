/**
 * Transactions in a set of stores that no server has open, such as a restored backup.
 *
 * A cut names a revision of each shard. It is consistent if it meets the dependencies that each store records at its own
 * revision. Then every applied part has its decision and every decision its prepared parts, as after a crash.
 */

import type { Store } from '@orbitkv/store'
import { append, preparedDeletes, readPrepared } from './records.ts'

/** Durably removes a store's prepared parts, except those of the transactions that any store of its cut has decided. */
export async function abortUndecided({ owner }: Store, decided: ReadonlySet<string>): Promise<void> {
  owner.beginTurn()
  for (const part of readPrepared(owner)) if (!decided.has(part.id)) append(owner, preparedDeletes(part))
  await new Promise<void>((resolve, reject) => owner.settle((error) => (error ? reject(error) : resolve()), 'always'))
}
