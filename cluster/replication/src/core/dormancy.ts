/**
 * When an unused shard may work less often. Design: docs/decisions/replication.md
 *
 *   awake     Its leader sends a heartbeat on each tick, which keeps its lease.
 *   dormant   It has not been used for a while, and its whole log has committed. Its heartbeats say so, and come only once in
 *             `dormantTicks`. Once they are confirmed, all its replicas skip the ticks in between.
 *
 * A strong read or a write wakes the shard at once. Only the leader decides, and a follower learns the state from each heartbeat.
 * Dormant shards share their heartbeats (heartbeats.ts), so a node gives all of them the same ticks.
 *
 * Invariant: a follower skips no tick once a heartbeat is overdue, so the leader of a dormant shard is replaced no later than another.
 */

import { electionTicks } from './progress.ts'

export const dormantTicks = electionTicks / 4
/** How long each use keeps a shard awake. Only reads gain from the lease that frequent heartbeats keep. */
const awakeTicksAfter = { read: electionTicks, write: dormantTicks }
/** A follower reports that it has a leader until a heartbeat is this many ticks overdue. */
const overdueTicksMax = 2

/** How recently a leader's shard was used. */
export class Activity {
  #awakeTicks = awakeTicksAfter.read

  get isUnused(): boolean {
    return this.#awakeTicks === 0
  }

  note(use: keyof typeof awakeTicksAfter): void {
    this.#awakeTicks = Math.max(this.#awakeTicks, awakeTicksAfter[use])
  }

  /** A shard that may not become dormant counts as just written. */
  tick(mayBeDormant: boolean): void {
    this.#awakeTicks = Math.max(this.#awakeTicks - 1, mayBeDormant ? 0 : awakeTicksAfter.write)
  }
}

/** Whether a follower still counts its leader as heard. `isDormant` is what the last heartbeat said. */
export function isHeardAfter(silentTicks: number, isDormant: boolean): boolean {
  return silentTicks <= (isDormant ? dormantTicks : 1) + overdueTicksMax
}

export function mayFollowerSkipTick(silentTicks: number, isDormant: boolean): boolean {
  return isDormant && isHeardAfter(silentTicks + 1, isDormant)
}
