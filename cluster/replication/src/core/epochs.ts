/** Fencing, the choice of a leader, and where two logs diverge: rules 2 to 4 of docs/decisions/replication.md. */

import type { EpochStart } from '@orbitkv/engine'
import { isQuorum, nodeOf, type ReplicaId, type ReplicaSet, votersOf } from './quorum.ts'

/** An epoch as the coordinator issued it. Replicas keep the replica set so that a lost coordinator can be rebuilt. */
export interface Fence extends ReplicaSet {
  readonly epoch: number
  readonly election: string
  /** The shard is still gathering its first replicas, and does not serve. */
  readonly forming: boolean
  /** The epoch of the last forced recovery. Older copies are kept, since they may hold writes that it lost. */
  readonly forcedAt?: number | undefined
  /** The first revision of the history that it starts. */
  readonly forcedRevision?: number | undefined
  /** Whether the history of `forcedAt` leaves earlier revisions readable. */
  readonly keepsPositions?: boolean | undefined
  /** The shard was recovered or promoted on a minority of the cluster's replicas, and takes only writes that ask for one copy. */
  readonly lacksCopies?: true | undefined
}

/** An entry of a log. */
export interface Entry {
  readonly epoch: number
  readonly position: number
}

/** The last entry of a replica's log, and what else an election must know of the replica. */
export interface LogHead extends Entry {
  readonly replica: ReplicaId
  /** The replica may have acknowledged entries up to this one that it no longer has. */
  readonly lost?: Entry | undefined
  /** The shard's epoch when the replica's node found that it is an old copy. It is cleared once the replica has caught up. */
  readonly oldCopyAt?: number | undefined
  /** What is wrong with the replica's store. A damaged replica cannot lead. */
  readonly damage?: string | undefined
  /** Its repair may still find later entries in its own files. */
  readonly isEndHidden?: boolean | undefined
  /** Why the replica would make a poor leader. */
  readonly obstacle?: string | undefined
  /** The replica led the epoch of its last entry and has lost nothing since, so it has all that the epoch committed. */
  readonly hasLed?: boolean | undefined
}

/** Stands for an epoch or position that has no known upper bound. */
export const unbounded: number = Number.MAX_SAFE_INTEGER

/** Positive if a log that ends with `a` is more advanced than one that ends with `b`. */
export function compareEntries(a: Entry, b: Entry): number {
  return a.epoch - b.epoch || a.position - b.position
}

/** A second election at the same epoch is refused: a coordinator restored from a backup can issue an epoch twice. */
export function admits(current: Fence, offered: Fence): boolean {
  return offered.epoch > current.epoch || offered.election === current.election
}

/**
 * Returns the best replica that these fenced replicas' heads prove to have every committed entry, if there is one. A
 * replica with an obstacle is the last resort.
 */
export function electLeader(
  set: ReplicaSet,
  heads: readonly LogHead[],
  rank: (replica: ReplicaId) => number = () => 0,
): LogHead | undefined {
  const voters = heads.filter(({ replica }) => votersOf(set).includes(replica))
  if (!isQuorumOf(set, voters)) return undefined
  const shown = heads.filter((head) => !head.isEndHidden)
  // A node with a new identity has none of the old replica's data, unless it has set a store aside.
  const hasEveryCopy = votersOf(set).every((voter) =>
    shown.some(({ replica, lost }) => replica === voter || (nodeOf(replica) === nodeOf(voter) && lost === undefined)),
  )
  const wins = (candidate: LogHead): boolean =>
    isProved(set, voters, candidate) ||
    // If every copy has answered, an entry that none of them has cannot be recovered by waiting.
    (hasEveryCopy && voters.every((voter) => compareEntries(candidate, voter) >= 0))
  const winners = bestFirst(voters, rank).filter((head) => head.damage === undefined && wins(head))
  return winners.find(({ obstacle }) => obstacle === undefined) ?? winners[0]
}

/**
 * Whether the shard may have committed entries that only old copies had, so that it must start a new history. That is known once
 * every voter's node has answered. It is false again once the fence names that history.
 */
export function hasGoneBack(fence: Fence, heads: readonly LogHead[]): boolean {
  const handledAt = fence.keepsPositions ? 0 : (fence.forcedAt ?? 0)
  const isOld = (head: LogHead | undefined): boolean => (head?.oldCopyAt ?? -1) >= handledAt
  const headOf = (voter: ReplicaId): LogHead | undefined =>
    heads.find(({ replica }) => nodeOf(replica) === nodeOf(voter))
  const ids = votersOf(fence)
  if (fence.forming || !ids.every(headOf) || !ids.map(headOf).some(isOld)) return false
  const voters = heads.filter(({ replica }) => ids.includes(replica))
  const forgetful = ids.filter((id) => headOf(id)!.replica !== id || isOld(headOf(id)))
  if (!isQuorum(fence, forgetful) || voters.some((candidate) => isProved(fence, voters, candidate))) return false
  if (electLeader(fence, heads) !== undefined) return true
  // A lost disk or damage may leave a backup as the better start, which is the operator's choice.
  return forgetful.map(headOf).every(isOld) && heads.every(({ damage }) => damage === undefined)
}

function isQuorumOf(set: ReplicaSet, heads: readonly LogHead[]): boolean {
  return isQuorum(
    set,
    heads.map(({ replica }) => replica),
  )
}

/** Whether a quorum of the voters shows that the candidate has every committed entry. */
function isProved(set: ReplicaSet, voters: readonly LogHead[], candidate: LogHead): boolean {
  return isQuorumOf(
    set,
    voters.filter((voter) => supports(voter, candidate)),
  )
}

/** Whether the candidate has every committed entry that the voter ever acknowledged. */
function supports(voter: LogHead, candidate: LogHead): boolean {
  if (voter.lost === undefined) return compareEntries(candidate, voter) >= 0
  return compareEntries(candidate.hasLed ? { ...candidate, position: unbounded } : candidate, voter.lost) >= 0
}

function bestFirst(heads: readonly LogHead[], rank: (replica: ReplicaId) => number): LogHead[] {
  return heads.toSorted((a, b) => compareEntries(b, a) || rank(a.replica) - rank(b.replica))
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
