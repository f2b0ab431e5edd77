/** Uses what a `Declaration` has learnt of its indexes: their rebuilds, and the entries that match their records. */

import { raceAbort } from '@orbitkv/base'
import type { DeclaredIndex } from '@orbitkv/store/typed-queries'
import type { PackedIndexing } from '@orbitkv/wire'
import type { Declaration } from '../declaration.ts'
import { toLatin1 } from '../encoding.ts'
import type { Entry } from '../types.ts'

const matchedBytesMax = 8_000_000

/** The server finds a duplicate only among the entries that exist, so a new unique value waits for its index's rebuild. */
export async function awaitRebuilds(
  { rebuilds }: Declaration,
  indexed: PackedIndexing | undefined,
  signal: AbortSignal | undefined,
): Promise<void> {
  for (const { name, before, after } of indexed?.updates ?? []) {
    const rebuild = rebuilds.get(name)
    if (rebuild === undefined || !mayAddKeys(before, after)) continue
    // After a failed build, writes must be able to correct the records.
    await raceAbort(
      rebuild.catch(() => {}),
      signal ?? undefined,
      () => signal?.throwIfAborted(),
    )
  }
}

/** False if a record has no keys in an index, or the same ones as before. */
export function mayAddKeys(before: readonly Uint8Array[], after: readonly Uint8Array[]): boolean {
  const isKept = (key: Uint8Array, at: number): boolean =>
    key.length === before[at].length && key.every((byte, offset) => byte === before[at][offset])
  return after.length > 0 && (before.length !== after.length || !after.every(isKept))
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
