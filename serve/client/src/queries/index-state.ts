/** Uses what a `Declaration` has learnt of its indexes: their rebuilds, and the entries that match their records. */

import { raceAbort } from '@orbitkv/base'
import type { DeclaredIndex } from '@orbitkv/store/typed-queries'
import type { Declaration } from '../declaration.ts'
import { type JsonBytes, toLatin1 } from '../encoding.ts'
import type { Entry } from '../types.ts'

const matchedBytesMax = 8_000_000

/** The server finds a duplicate only among the entries that exist, so a new unique value waits for its index's rebuild. */
export async function awaitRebuilds(
  { rebuilds }: Declaration,
  updates: readonly { readonly name: string; readonly before: JsonBytes[]; readonly after: JsonBytes[] }[],
  signal: AbortSignal | undefined,
): Promise<void> {
  for (const { name, before, after } of updates) {
    const rebuild = rebuilds.get(name)
    if (rebuild === undefined || after.length === 0 || JSON.stringify(before) === JSON.stringify(after)) continue
    // After a failed build, writes must be able to correct the records.
    await raceAbort(
      rebuild.catch(() => {}),
      signal ?? undefined,
      () => signal?.throwIfAborted(),
    )
  }
}

/** Whether an entry can be counted without its record's value. */
export function isTrusted({ unconfirmed, matched }: Declaration, index: DeclaredIndex, entry: Entry): boolean {
  return !unconfirmed.has(index.id) || matched.has(nameOf(index, entry))
}

export function noteMatch({ matched }: Declaration, index: DeclaredIndex, entry: Entry): void {
  const name = nameOf(index, entry)
  // The names of a keyspace have similar lengths, so this estimates their memory.
  if (matched.size * name.length > matchedBytesMax) matched.clear()
  matched.add(name)
}

/** An entry has the revision of its record, so each write of the record gives it a new name. */
function nameOf(index: DeclaredIndex, entry: Entry): string {
  return entry.revision + index.id + toLatin1(entry.key)
}
