/**
 * Keeps a node suspect after its trouble has ended, for a time that doubles with each relapse. No I/O, and time arrives
 * as ticks.
 *
 * An incident lasts until the node has been free of trouble for an election timeout. It counts only if most nodes had
 * none meanwhile: an overloaded machine or a network that is down says nothing about this node.
 */

import { electionTicks } from '@orbitkv/replication'

/** After the first relapse. */
const firstTicks = 5 * electionTicks
const ticksMax = 160 * electionTicks
/** Incidents are forgotten this long after a probation has ended. */
const memoryTicks = 150 * electionTicks

export class Probation {
  /** The incidents that count, and that are not forgotten. */
  incidents = 0
  /** The trouble that began the last of them. */
  cause = ''
  #open: { readonly cause: string; readonly startedAtMs: number; lastTick: number; isOwn: boolean } | undefined
  #ticks = 0
  #endsAtTick = 0

  /** Whether it is serving the probation for a relapse, or has relapsed again since. */
  get isUnstable(): boolean {
    return this.#ticks < this.#endsAtTick
  }

  /** Whether an incident that only this node had is still open. */
  get isRecovering(): boolean {
    return this.#open?.isOwn === true
  }

  /** `trouble` is what is wrong now and since when. `wereMostCalm` says whether most nodes have had none since a time. */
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
