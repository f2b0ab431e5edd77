/** The interface of eviction policies. cache.ts selects the implementation. */

import type { EntryNumber } from './entries.ts'

/**
 * An eviction policy. It holds exactly the evictable entries, and sets the mark word (`markAt`) of each to a non-zero
 * value.
 */
export interface Policy {
  /** Adds an entry that was just written. `expiresAt` is 0 if it never expires. */
  add(entry: EntryNumber, expiresAt: number): void
  /** Records a read of an entry. */
  used(entry: EntryNumber): void
  /** Records an overwrite of an entry, with its new size and expiry. */
  rewritten(entry: EntryNumber, bytes: number, expiresAt: number): void
  remove(entry: EntryNumber): void
  /** The entry to evict next, without removing it, or `none` if the policy is empty. */
  victim(): EntryNumber
}
