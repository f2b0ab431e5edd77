/** Fencing, the choice of a leader, and where two logs diverge: rules 2 to 4 of docs/decisions/replication.md. */

import type { EpochStart } from '@orbitkv/engine'
import type { ReplicaId, ReplicaSet } from './quorum.ts'

/** An epoch as the coordinator issued it. Replicas keep the replica set so that a lost coordinator can be rebuilt. */
export interface Fence extends ReplicaSet {
  readonly epoch: number
  readonly election: string
  /** The shard is still gathering its first replicas, and does not serve. */
  readonly forming: boolean
}

/** The end of a replica's log. */
export interface LogHead {
  readonly replica: ReplicaId
  /** The epoch of the last entry. */
  readonly epoch: number
  readonly position: number
}

/** A second election at the same epoch is refused: a coordinator restored from a backup can issue an epoch twice. */
export function admits(current: Fence, offered: Fence): boolean {
  return offered.epoch > current.epoch || offered.election === current.election
}

/** The most advanced log; among equals, the one with the lowest rank. `heads` must come from a fenced quorum. */
export function chooseLeader(heads: readonly LogHead[], rank: (replica: ReplicaId) => number): ReplicaId {
  const byProgress = (a: LogHead, b: LogHead): number => b.epoch - a.epoch || b.position - a.position
  return heads.toSorted((a, b) => byProgress(a, b) || rank(a.replica) - rank(b.replica))[0].replica
}

/**
 * The last position at which a follower's log matches its leader's. The leader's last epoch is open-ended, so a delayed
 * request cannot cut what that leader has sent since.
 */
export function commonPosition(leader: readonly EpochStart[], follower: readonly EpochStart[], head: number): number {
  let shared = 0
  while (shared < follower.length && isSame(follower[shared], leader[shared])) shared++
  const end = (epochs: readonly EpochStart[]): number => (epochs[shared]?.start ?? Number.POSITIVE_INFINITY) - 1
  return Math.min(head, end(leader), end(follower))
}

function isSame(a: EpochStart, b: EpochStart | undefined): boolean {
  return a.epoch === b?.epoch && a.start === b.start
}

/** The epoch of the entry at a position. */
export function epochAt(epochs: readonly EpochStart[], position: number): number {
  return epochs.findLast(({ start }) => start <= position)?.epoch ?? 0
}
