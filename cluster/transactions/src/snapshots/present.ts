/** The caller's side of a snapshot of the present: it asks the cluster's taker (taker.ts) until an attempt succeeds. */

import { backoffMs, OrbitError } from '@orbitkv/base'
import type { Router } from '@orbitkv/routing'
import { serviceName } from '../protocol.ts'
import type { SlotRevisions, SnapshotMessage } from './messages.ts'

const backoffMsMin = 5
const backoffMsMax = 100

/** Resolves to undefined if no attempt has succeeded in time, or if the taker's shard refuses the call. */
export async function wholeStateNow(router: Router, withinMs: number): Promise<SlotRevisions | undefined> {
  const { clock } = router
  const message: SnapshotMessage = { kind: 'snapshot' }
  const deadlineMs = clock.monotonic() + withinMs
  const leftMs = (): number => Math.max(0, Math.ceil(deadlineMs - clock.monotonic()))
  try {
    for (let failures = 0; leftMs() > 0; failures++) {
      const options = { idempotent: true, timeoutMs: leftMs() }
      const { value } = await router.call<SlotRevisions | undefined>(
        router.slots.shardOfSlot(0),
        serviceName,
        message,
        options,
      )
      if (value !== undefined) return value
      await clock.sleep(Math.min(backoffMs(failures, backoffMsMin, backoffMsMax), leftMs()))
    }
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
  }
  return undefined
}
