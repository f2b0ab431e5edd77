/**
 * Keeps a shard's revision readable between the pages of a fixed scan, even if the store retains no history.
 *
 * Invariant: only a scan's first page, which reads the present, creates a hold. A user who may not read the past can
 * therefore continue only at a revision that they have read as the present.
 */

import { minute, second } from '@orbitkv/base'
import type { Timer } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import type { Snapshot, Store } from '@orbitkv/store'

const idleMsMax = 10 * second
const heldMsMax = 10 * minute
const holdsMax = 10_000

interface Hold {
  readonly snapshot: Snapshot
  readonly endMs: number
  timer?: Timer | undefined
}

const holdsByStore = new WeakMap<Store, Map<string, Hold>>()

/** Holds a revision for a user, unless the shard has too many holds. The revision need not have committed yet. */
export function holdRevision(shard: Shard, user: string, revision: number): void {
  const { store, clock } = shard
  const holds = holdsByStore.get(store) ?? new Map<string, Hold>()
  holdsByStore.set(store, holds)
  const name = `${user} ${revision}`
  const known = holds.get(name)
  if (known === undefined && holds.size >= holdsMax) return
  const snapshot = known?.snapshot ?? store.snapshot({ at: Math.min(revision, store.publishedRevision), name: 'scan' })
  holds.set(name, { snapshot, endMs: clock.monotonic() + heldMsMax, timer: known?.timer })
  renewHold(shard, user, revision)
}

/** Returns false if the user has no hold on the revision. */
export function renewHold({ store, clock }: Shard, user: string, revision: number): boolean {
  const holds = holdsByStore.get(store)
  const name = `${user} ${revision}`
  const hold = holds?.get(name)
  if (holds === undefined || hold === undefined) return false
  if (clock.monotonic() + idleMsMax > hold.endMs) return true
  hold.timer?.cancel()
  hold.timer = clock.after(idleMsMax, () => {
    holds.delete(name)
    hold.snapshot.close()
  })
  return true
}
