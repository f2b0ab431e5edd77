/**
 * Keeps a node suspect after its trouble has ended, for a time that doubles with each relapse. It does no I/O, and
 * measures time in ticks.
 *
 * An incident lasts until the node has been free of trouble for an election timeout. It counts only if most nodes had
 * no trouble meanwhile, because an overloaded machine or a network outage says nothing about this node.
 */

import { electionTicks } from '@orbitkv/replication'

/** The length of the probation after the first relapse. */
const firstTicks = 5 * electionTicks
const ticksMax = 160 * electionTicks
/** Incidents are forgotten this long after a probation has ended. */
const memoryTicks = 150 * electionTicks

export class Probation {
  /** The number of incidents that counted and have not been forgotten. */
  incidents = 0
  /** The trouble that began the last counted incident. */
  cause = ''
  #open: { readonly cause: string; readonly startedAtMs: number; lastTick: number; isOwn: boolean } | undefined
  #ticks = 0
  #endsAtTick = 0

  /** Whether the node is on probation after a relapse. A further incident extends the probation until it ends. */
  get isUnstable(): boolean {
    return this.#ticks < this.#endsAtTick
  }

  /** Whether an incident that only this node had is still open. */
  get isRecovering(): boolean {
    return this.#open?.isOwn === true
  }

  /** `trouble` says what is wrong and since when. `wereMostCalm` checks that most nodes had none since `sinceMs`. */
  tick(trouble: { cause: string; startedAtMs: number } | undefined, wereMostCalm: (sinceMs: number) => boolean): void {
    const wasUnstable = this.isUnstable
    const ticks = ++this.#ticks
    if (trouble !== undefined) this.#open ??= { ...trouble, lastTick: ticks, isOwn: false }
    const open = this.#open
    if (open === undefined) {
      if (ticks > this.#endsAtTick + memoryTicks) this.incidents = 0
      return
    }
    if (trouble !== undefined) open.lastTick = ticks
    if (wasUnstable) this.#endsAtTick = Math.max(this.#endsAtTick, ticks + 1)
    open.isOwn = wereMostCalm(open.startedAtMs)
    if (ticks - open.lastTick < electionTicks) return
    this.#open = undefined
    if (!open.isOwn) return
    this.cause = open.cause
    const relapses = this.incidents++
    this.#endsAtTick = ticks + (relapses === 0 ? 0 : Math.min(ticksMax, firstTicks * 2 ** (relapses - 1)))
  }
}
