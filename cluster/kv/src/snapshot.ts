/**
 * Chooses the revisions of a snapshot: one state of all shards if that can be had in time, and otherwise the revision that
 * each shard names by itself. So a snapshot fails only if a shard cannot name one. See docs/decisions/snapshots.md.
 */

import type { Router, SlotMap } from '@orbitkv/routing'
import { type SlotRevisions, wholeStateBefore, wholeStateNow } from '@orbitkv/transactions'

export type Revisions = readonly [map: SlotMap, byShard: ReadonlyMap<number, number>]

interface SnapshotRequest {
  /** The only slot that will be read, if there is only one. */
  readonly slot: number | undefined
  readonly time: number | undefined
  readonly timeoutMs: number | undefined
  /** Asks each shard for its revision. */
  readonly separately: (timeoutMs: number | undefined) => Promise<Revisions>
}

interface ChosenState {
  readonly position: SlotRevisions
  readonly isWhole: boolean
}

/** For a caller that names no timeout. */
const searchMsDefault = 4000
const searchMsMax = 10_000
/** The share of the search after which the shards are also asked separately, so that an answer is ready at its end. */
const fallbackShare = 0.25

export async function takeSnapshot(router: Router, request: SnapshotRequest): Promise<ChosenState> {
  const { slot, time, timeoutMs, separately } = request
  if (time === undefined && slot === undefined && router.slots.shards.length > 1) return presentState(router, request)
  const startedMs = router.clock.monotonic()
  const [map, revisions] = await separately(timeoutMs)
  if (revisions.size === 1) return { position: positionOf(map, revisions), isWhole: true }
  const leftMs = timeoutMs && Math.max(1, Math.floor(startedMs + timeoutMs - router.clock.monotonic()))
  // This node has just joined, or the only shard has just been split.
  if (time === undefined) return presentState(router, { ...request, timeoutMs: leftMs })
  const whole = await wholeStateBefore(router, { map, time, revisions }, leftMs ?? searchMsDefault)
  return { position: positionOf(map, whole ?? revisions), isWhole: whole !== undefined }
}

async function presentState(router: Router, { timeoutMs, separately }: SnapshotRequest): Promise<ChosenState> {
  const startedMs = router.clock.monotonic()
  const deadlineMs = startedMs + (timeoutMs ?? searchMsMax)
  const searchMs = Math.min(timeoutMs ?? searchMsDefault, searchMsMax)
  const delayMs = Math.floor(fallbackShare * searchMs)
  let fallback: Promise<Revisions> | undefined
  let answeredMs = Number.NEGATIVE_INFINITY
  const timer = router.clock.after(delayMs, () => {
    const ask = () => separately(timeoutMs && Math.max(1, Math.round(deadlineMs - router.clock.monotonic())))
    fallback = sharedFallback(router, startedMs, deadlineMs, ask)
    const noteAnswer = (): void => {
      answeredMs = router.clock.monotonic()
    }
    fallback.then(noteAnswer, () => {})
  })
  const found = await wholeStateNow(router, searchMs).finally(() => timer.cancel())
  if (found !== undefined) return { position: found, isWhole: true }
  const position = positionOf(...(await (fallback ?? separately(timeoutMs))))
  // The time that the fallback has waited, as for a failover, is added to the search.
  const endMs = Math.min(answeredMs + searchMs - delayMs, deadlineMs)
  const later = await wholeStateNow(router, endMs - router.clock.monotonic())
  return { position: later ?? position, isWhole: later !== undefined }
}

/** Each worker's latest fallback. */
const fallbacks = new WeakMap<Router, { startedMs: number; deadlineMs: number; revisions: Promise<Revisions> }>()

/**
 * Under overload every search is slow, and a call to each shard for each caller would make it slower. A fallback therefore
 * serves all snapshots that began before it did.
 */
function sharedFallback(
  router: Router,
  sinceMs: number,
  deadlineMs: number,
  ask: () => Promise<Revisions>,
): Promise<Revisions> {
  const latest = fallbacks.get(router)
  if (latest !== undefined && latest.startedMs > sinceMs && latest.deadlineMs <= deadlineMs)
    return latest.revisions.catch(ask)
  const revisions = ask()
  fallbacks.set(router, { startedMs: router.clock.monotonic(), deadlineMs, revisions })
  return revisions
}

function positionOf(map: SlotMap, revisions: ReadonlyMap<number, number>): SlotRevisions {
  return map.ranges.flatMap((range) => {
    const revision = revisions.get(range.shard)
    return revision === undefined ? [] : { ...range, revision }
  })
}
