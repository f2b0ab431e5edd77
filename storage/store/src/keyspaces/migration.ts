/** Rewrites the records of a keyspace, for the store and for the client. Nothing here may import Node modules. */

import { checkFunction, checkKnownOptions } from '../options.ts'
import type { DatabaseKeyspace, MigrateOptions } from './database-types.ts'
import { migratedPerBatch } from './limits.ts'

/** Each record is merged, so a write that comes between the page and the merge is not lost. `stored` reads without defaults. */
export async function migrateAll<Key, Value>(
  keyspace: Pick<DatabaseKeyspace<Key, Value>, 'merge'>,
  stored: Pick<DatabaseKeyspace<Key, Value>, 'page'>,
  change: (value: never, key: Key) => Value | undefined,
  options: MigrateOptions = {},
): Promise<number> {
  checkFunction(change, 'change')
  checkKnownOptions(options, ['signal'], 'migrate')
  if (options.signal !== undefined) checkFunction(options.signal?.throwIfAborted, 'signal.throwIfAborted')
  let count = 0
  let cursor: string | undefined
  do {
    options.signal?.throwIfAborted()
    const page = await stored.page({ cursor, limit: migratedPerBatch })
    const merges = page.entries.map(({ key }) =>
      keyspace.merge(key, (value) => (value === undefined ? value : change(value as never, key))),
    )
    // No write may still be running when a failure is reported.
    await Promise.allSettled(merges)
    count += (await Promise.all(merges)).length
    cursor = page.cursor
  } while (cursor !== undefined)
  return count
}
