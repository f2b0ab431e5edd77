/** Pure functions that derive a cut, and the matching slot map, from the reports of a standby's replicas. */

import type { ClusterRecord } from '@orbitkv/coordination'
import { SlotMap, type SlotMapData, serviceShardMin } from '@orbitkv/routing'
import { highestCut, type ShardTail } from './cut.ts'
import type { ReplicaReport, StandbySeed } from './protocol.ts'

export type Reports = ReadonlyMap<number, readonly ReplicaReport[]>

export function byShard(replies: ReadonlyMap<string, readonly ReplicaReport[]>): Reports {
  const reports = new Map<number, ReplicaReport[]>()
  for (const report of [...replies.values()].flat()) {
    reports.set(report.shard, [...(reports.get(report.shard) ?? []), report])
  }
  return reports
}

/** The highest consistent cut that `copies` replicas of each shard have received. Default: half of those with data. */
export function cutOf(reports: Reports, slots: SlotMapData, copies?: number): Map<number, number> {
  const tails = new Map<number, ShardTail>()
  for (const [shard, replicas] of reports) {
    const count = copies ?? Math.ceil(replicas.filter(({ epoch }) => epoch > 0).length / 2)
    const received = replicas.map(({ revisionMax }) => revisionMax).sort((a, b) => b - a)[count - 1] ?? 0
    // A new shard's own writes wait until its parent has given up the slots.
    const forks = isServing(shard, slots) ? [] : replicas.flatMap(({ forkedAt }) => forkedAt ?? [])
    tails.set(shard, {
      revisionMin: mostPublished(replicas).revisionMin,
      revisionMax: Math.min(received, ...forks),
      needs: replicas.flatMap(({ needs }) => needs),
    })
  }
  return highestCut(tails)
}

export function isServing(shard: number, { ranges }: SlotMapData): boolean {
  return shard >= serviceShardMin || ranges.some((range) => range.shard === shard)
}

/** Applies the splits that have been published. Returns the same map if there are none. */
export function followSplits({ slots, seed }: ClusterRecord, reports: Reports): SlotMapData {
  // A promotion may have ended while the caller gathered the reports.
  if (seed === undefined) return slots
  const { firstSlots } = seed as StandbySeed
  for (const [child, first] of [...firstSlots].sort((a, b) => a[1] - b[1])) {
    const parent = slots.ranges.find((range) => range.first < first && first <= range.last)
    const replicas = parent && reports.get(parent.shard)
    const owned = replicas && mostPublished(replicas).owned
    if (parent === undefined || owned === undefined || owned.last >= first) continue
    const halves = [
      { ...parent, last: first - 1 },
      { shard: child, first, last: parent.last },
    ]
    const ranges = slots.ranges.flatMap((range) => (range === parent ? halves : range))
    slots = new SlotMap({ version: slots.version + 1, ranges }).toJSON()
  }
  return slots
}

/**
 * Why the published state cannot be promoted. Most of these problems arise only when a snapshot has put one replica
 * ahead of the others.
 */
export function inconsistencyOf(reports: Reports, slots: SlotMapData, shards: readonly number[]): string | undefined {
  const revisionOf = (shard: number): number =>
    shards.includes(shard) && reports.has(shard) ? mostPublished(reports.get(shard)!).revisionMin : 0
  for (const shard of shards) {
    const replicas = reports.get(shard)?.filter(({ epoch }) => epoch > 0) ?? []
    if (replicas.length === 0)
      return `no running node has a copy of shard ${shard}; start all nodes or, if none has one, restore a backup`
    const { dependencies, owned } = mostPublished(replicas)
    const unmet = dependencies.find(([other, revision]) => revision > revisionOf(other))
    if (unmet !== undefined) return `shard ${shard} has part of a transaction that shard ${unmet[0]} has not received`
    const range = slots.ranges.find((one) => one.shard === shard)
    if (owned !== undefined && (owned.isFrozen || owned.last !== range?.last)) {
      return `a split of shard ${shard} has arrived only in part`
    }
  }
  return undefined
}

/**
 * Whether a shard's replicas have seen a sign that the primary wrote past the cut. A primary that is stopped after its
 * clients gives none. Neither does one that takes writes after the link was closed, which farewell.ts rules out.
 */
export function mayLoseWrites(cut: number, replicas: readonly ReplicaReport[]): boolean {
  if (replicas.some(({ revisionMax }) => revisionMax > cut)) return true
  return replicas.every(({ revisionMax, mayLackWrites }) => revisionMax < cut || mayLackWrites === true)
}

/**
 * Chooses the first members of a promoted shard, or none if no replica is at the cut. Replicas behind the cut catch up
 * like any follower. They are at most half of the members, so that every quorum elects one that has the cut.
 */
export function membersAt(cut: number, replicas: readonly ReplicaReport[], count: number): ReplicaReport[] {
  const filled = replicas.filter(({ epoch }) => epoch > 0).sort((a, b) => b.revisionMax - a.revisionMax)
  const level = filled.filter(({ revisionMax }) => revisionMax === cut)
  // A replica of an earlier history may have diverged. It would then be rebuilt, and its vote would be missing for good.
  const canFollow = ({ epoch, history }: ReplicaReport): boolean =>
    level.every((one) => epoch <= one.epoch && (history ?? Number.POSITIVE_INFINITY) >= (one.history ?? 0))
  const behind = filled.filter((replica) => replica.revisionMax < cut && canFollow(replica))
  return [...level, ...behind.slice(0, level.length)].slice(0, count)
}

export function mostPublished(replicas: readonly ReplicaReport[]): ReplicaReport {
  return replicas.reduce((best, one) => (one.revisionMin > best.revisionMin ? one : best))
}
