/** Puts with `keepExpiry`. The record that such a put replaces is known only when the write has its turn. */

import { Change, type RecordView } from '@orbitkv/engine'

/** As the `expiresAt` or `lease` of a put, this stands for that of the replaced record. No engine ever sees it. */
export const kept = -1

export type Lifetime = Pick<Change, 'expiresAt' | 'lease'>

export function keepsLifetime({ expiresAt, lease }: Lifetime): boolean {
  return expiresAt === kept || lease === kept
}

/** Resolves what a put keeps. `replaced` is the key's live record, if it has one. */
export function lifetimeAfter({ expiresAt, lease }: Lifetime, replaced: Lifetime | undefined): Lifetime {
  return {
    expiresAt: expiresAt === kept ? (replaced?.expiresAt ?? 0) : expiresAt,
    lease: lease === kept ? (replaced?.lease ?? 0) : lease,
  }
}

/** Returns a batch in which nothing is `kept`. A put replaces an earlier change of its key in the batch, or else the stored record. */
export function withKeptLifetimes(
  changes: readonly Change[],
  liveRecordOf: (change: Change) => RecordView | undefined,
): Change[] {
  const earlier = new Map<string, Change>()
  return changes.map((given) => {
    const name = `${given.keyspace} ${given.key.subarray(given.keyStart, given.keyEnd).join()}`
    const change = keepsLifetime(given)
      ? Object.assign(new Change(), given, lifetimeAfter(given, earlier.get(name) ?? liveRecordOf(given)))
      : given
    earlier.set(name, change)
    return change
  })
}
