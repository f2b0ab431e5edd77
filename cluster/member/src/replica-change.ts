/**
 * The next step that takes a shard's replica set toward its plan (rule 6). A pure function of the shard's record, so a
 * new leader resumes where the last one stopped.
 *
 *   add learners -> they catch up -> joint set -> its first entry commits -> final set -> old copies are deleted
 */

import { assert } from '@orbitkv/base'
import type { ShardRecord } from '@orbitkv/coordination'
import { isQuorum, nodeOf, type ReplicaId } from '@orbitkv/replication'

export interface Situation {
  readonly record: ShardRecord
  readonly planned: readonly string[]
  readonly replicas: number
  /** The leader, and the followers and learners that keep up with it. */
  readonly inSync: readonly ReplicaId[]
}

export interface Step {
  readonly change: Partial<ShardRecord>
  /** Whether the step needs a new epoch. Learners do not count toward a quorum, so changing them needs none. */
  readonly needsEpoch: boolean
}

/** Whether these members are no majority of the replicas that the cluster keeps. */
export function lacksCopies(members: readonly ReplicaId[], replicas: number): true | undefined {
  return 2 * members.length <= replicas || undefined
}

/** Only the leader of the record's epoch may call this, and only after its first entry has committed. */
export function nextStep(situation: Situation): Step | undefined {
  const { record, planned, replicas, inSync } = situation
  const outside = (set: readonly ReplicaId[]): string[] => planned.filter((node) => !set.map(nodeOf).includes(node))
  if (record.lacksCopies && !lacksCopies(record.members, replicas))
    return { change: { lacksCopies: undefined }, needsEpoch: true }
  if (record.next !== undefined) {
    const change = { members: record.next, next: undefined, learners: outside(record.next), forming: false }
    const hasCopies = record.lacksCopies && !lacksCopies(record.next, replicas)
    return { change: { ...change, ...(hasCopies && { lacksCopies: undefined }) }, needsEpoch: true }
  }
  const learners = outside(record.members)
  if (!isSameSet(learners, record.learners)) return { change: { learners }, needsEpoch: false }
  const next = nextMembers(situation)
  assert(new Set(next.map(nodeOf)).size === next.length, 'a node has one vote in a replica set')
  assert(next.length >= new Set(record.members.map(nodeOf)).size, 'a replica set never shrinks')
  if (isSameSet(next, record.members) || (record.forming && next.length < replicas)) return undefined
  return isQuorum({ members: record.members, next }, inSync) ? { change: { next }, needsEpoch: true } : undefined
}

/** The set never shrinks: a member stays until its replacement has caught up. Members out of sync leave first. */
function nextMembers({ record: { members }, planned, inSync }: Situation): ReplicaId[] {
  const bestOn = (node: string): ReplicaId[] => [...inSync, ...members].filter((id) => nodeOf(id) === node).slice(0, 1)
  const wanted = planned.flatMap(bestOn)
  const others = members
    .map(nodeOf)
    .filter((node) => !planned.includes(node))
    .flatMap(bestOn)
  others.sort((a, b) => Number(inSync.includes(b)) - Number(inSync.includes(a)))
  return [...wanted, ...others].slice(0, Math.max(wanted.length, members.length))
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((item) => b.includes(item))
}
