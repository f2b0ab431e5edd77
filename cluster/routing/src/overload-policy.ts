/**
 * Every decision about overload, as pure functions. `Intake` and `WaitingLine` keep the state and carry the decisions out.
 * Try a change in overload.model.test.ts first, and then with `npm run bench -- overload`. See docs/decisions/shards.md.
 *
 * Invariants:
 * 1. Work is late once its deadline has passed.
 * 2. The newest work of a line is not late before its deadline, so a worker is never idle while it refuses a burst.
 * 3. A worker has at least its places, and gains at most as many again at each tick.
 */

import { assert, attemptTimeoutMsDefault, callTimeoutMsDefault } from '@orbitkv/base'

/** A full intake asks at this interval whether the worker has room. */
export const tickMs = 5
/** At this interval it looks for work that is late, and for work that has made no progress for as long. */
export const sweepMs = 250
/** The most work in one line. */
export const lengthMax = 65_536
const refusalsPerTurnMin = 256
const refusalShare = 1 / 8
/** The weight of the newest sample in a mean. */
const meanWeight = 1 / 64
/** The share of its timeout that work needs in a line with an excess. */
const spareShare = 1 / 4
/** A measured time is clearly longer than another once it is this many times as long. */
const clearFactor = 2

export interface WaitingWork {
  /** The time that it had when it joined the line. It may be infinite. */
  readonly timeoutMs: number
  readonly leftMs: number
}

export interface LineState {
  /** The mean time from the start of work to its end. */
  readonly runMs: number
  /** The time that the worker would need for all that waits. */
  readonly backlogMs: number
  /** The time since work last joined. */
  readonly quietMs: number
}

/**
 * Whether waiting work is refused. It needs the time of a run. In a line that is longer than it can wait, it also needs time to
 * spare, or all work would start at its last moment and much of it would time out. But once nothing newer has more time, as at
 * the end of a burst, a refusal would help nobody.
 */
export function isLate({ timeoutMs, leftMs }: WaitingWork, { runMs, backlogMs, quietMs }: LineState): boolean {
  assert(runMs >= 0 && backlogMs >= 0 && quietMs >= 0, 'the times of a line are not negative')
  if (leftMs <= 0) return true
  // What the newest work has left, if it has the same timeout. More patient callers thus hide no excess from this one.
  const newestLeftMs = timeoutMs - quietMs
  const neededMs = backlogMs > newestLeftMs ? Math.max(clearFactor * runMs, spareShare * timeoutMs) : runMs
  return leftMs < Math.min(neededMs, (1 - spareShare) * newestLeftMs)
}

/**
 * The pause that a refusal names, so that retries do not flood a long line. After a short attempt, the caller has time for
 * another, which should arrive before the line has emptied. A long attempt has used most of the call's time, and its retry would
 * time out unless the line has gone. A pause beyond the client's default timeout would turn no more callers away.
 */
export function pauseMs(
  { timeoutMs }: Pick<WaitingWork, 'timeoutMs'>,
  { backlogMs }: Pick<LineState, 'backlogMs'>,
): number {
  assert(backlogMs >= 0, 'a backlog is not negative')
  const isLong = timeoutMs > attemptTimeoutMsDefault
  return Math.ceil(Math.min(isLong ? backlogMs : backlogMs / clearFactor, callTimeoutMsDefault))
}

/** Refusals come in thousands, and must not block the event loop. But a fixed portion would fall ever further behind in long turns. */
export function refusalsInTurn(unsentCount: number): number {
  return Math.max(refusalsPerTurnMin, Math.floor(refusalShare * unsentCount))
}

/** An event loop that keeps to a tick has time for more work. */
export function isOnTime(tickTookMs: number): boolean {
  return tickTookMs < clearFactor * tickMs
}

/** The places until the next tick. Work that only waits, as for a slow disk, leaves the worker room for more. */
export function placesUntilTick(state: { places: number; taken: number; hasRoom: boolean }): number {
  const { places, taken, hasRoom } = state
  assert(places > 0 && taken >= 0, 'an intake has places')
  return hasRoom ? taken + places : places
}

export interface Probe {
  readonly isAnswered: boolean
  /** The time since it was sent. */
  readonly ageMs: number
  /** The time since the shard last answered any work. */
  readonly silentMs: number
}

/** Slow work gets a probe to each shard that it awaits. Slowness alone frees no place, since under overload all work is slow. */
export function isSlow(idleMs: number): boolean {
  return idleMs >= sweepMs
}

/**
 * Whether work that has made no progress for `idleMs` waits for something other than a processor. If a probe has overtaken it,
 * it waits for a lock, and if the shard answers neither the probe nor anything else, it has stopped.
 */
export function isStuck(idleMs: number, { isAnswered, ageMs, silentMs }: Probe): boolean {
  assert(ageMs >= 0 && silentMs >= 0, 'the times of a probe are not negative')
  return isAnswered ? isSlow(idleMs - ageMs) : isSlow(idleMs) && Math.min(ageMs, silentMs) >= clearFactor * sweepMs
}

export function meanWith(mean: number, sample: number): number {
  return mean + (sample - mean) * meanWeight
}
