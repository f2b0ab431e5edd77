/**
 * The part of a recovery that rebuilds all records except the shard records. The newest copy of each record wins.
 *
 * The slot map is then checked against the shards' ownership records, which are in their logs and cannot go back. The
 * check finds a split that no node saved, or that a restored coordinator erased from nodes of cluster version 1.
 */

import { bySplitProgress, type ClusterRecord, isOlder, versionOfCluster } from '@orbitkv/coordination'
import type { LogHead } from '@orbitkv/replication'
import { SlotMap } from '@orbitkv/routing'
import type { Ownership } from '@orbitkv/shard'
import { type ClusterClient, isStandby } from '../client.ts'
import type { NodeDescription } from '../description.ts'
import { clusterErrors } from '../errors.ts'
import { isCancelled, published } from './splits.ts'

type Nodes = readonly NodeDescription[]

/** Throws `cluster.cannot_recover`. */
export function newestConfig(stored: ClusterRecord | undefined, nodes: Nodes): ClusterRecord {
  const copies = [stored ?? [], nodes.map(({ cluster }) => cluster!)].flat()
  const stranger = nodes.find(({ cluster }) => cluster!.id !== copies[0].id)
  if (stranger !== undefined) {
    const reason = `node ${stranger.node} belongs to cluster ${stranger.cluster!.id}, not ${copies[0].id}`
    throw clusterErrors.cannot_recover({ reason })
  }
  copies.sort((a, b) => bySplitProgress(b, a))
  const newest = copies.find((copy) => !isSuperseded(copy, copies, nodes))!
  // A node that knows a superseded slot map accepts only a higher version.
  const version = newest === copies[0] ? newest.slots.version : copies[0].slots.version + 1
  // Only a promotion removes a seed, so a copy without one is the newer.
  const seed = copies.every((copy) => copy.seed !== undefined) ? newest.seed : undefined
  const config = { ...newest, seed, slots: { ...newest.slots, version } }
  return {
    // A standby takes its splits from the primary.
    ...(isStandby(config) ? config : withUnrecordedSplits(config, nodes)),
    replicas: Math.max(...copies.map(({ replicas }) => replicas)),
    clusterVersion: Math.max(...copies.map(versionOfCluster)),
    recoveries: Math.max(...copies.map(({ recoveries = 0 }) => recoveries)) + 1,
  }
}

export async function restoreNodeRecords({ metadata }: ClusterClient, nodes: Nodes): Promise<void> {
  // If two copies are equally new, a node's own record wins over what other nodes remember of it.
  for (const record of [...nodes.map((node) => node.record), ...nodes.flatMap((node) => node.nodes)]) {
    const stored = metadata.get('nodes', record.id)
    if (isOlder('nodes', stored, record)) await metadata.swap('nodes', record.id, stored, record)
  }
  for (const [name, record] of nodes.flatMap(({ shared }) => shared)) {
    const stored = metadata.get('shared', name)
    if (isOlder('shared', stored, record)) await metadata.swap('shared', name, stored, record)
  }
}

/** Call this last: nodes ignore the coordinator until it has this record. A newer stored record is kept. */
export async function restoreConfig({ metadata }: ClusterClient, config: ClusterRecord): Promise<void> {
  await metadata.update('cluster', 'config', (stored) => ({
    ...(stored !== undefined && bySplitProgress(stored, config) > 0 ? stored : config),
    replicas: Math.max(stored?.replicas ?? 0, config.replicas),
    clusterVersion: Math.max(versionOfCluster(stored), versionOfCluster(config)),
    recoveries: config.recoveries,
  }))
}

/** Whether a published split was lost in a restore before its child began, and the other nodes then abandoned it. */
function isSuperseded({ slots, split }: ClusterRecord, copies: readonly ClusterRecord[], nodes: Nodes): boolean {
  if (split?.origin === undefined || hasBegun(nodes, split.child)) return false
  const before = copies.filter((copy) => copy.slots.version === slots.version - 1)
  return before.some((copy) => isCancelled(copy, split) || (copy.split?.attempt ?? 0) > split.attempt)
}

function withUnrecordedSplits(recorded: ClusterRecord, nodes: Nodes): ClusterRecord {
  let config = recorded
  let map = new SlotMap(config.slots)
  // A new shard takes the next id, and its first slot never changes.
  for (let child = map.shards.length; hasBegun(nodes, child); child++) {
    const ownership = ownershipOf(nodes, child)
    if (ownership === undefined) break
    map = map.split(ownership.freeze?.child === child ? ownership.freeze.first : ownership.first, child)
    config = { ...config, slots: map.toJSON(), split: undefined }
  }
  const child = map.shards.length
  for (const parent of map.shards) {
    const first = (ownershipOf(nodes, parent)?.last ?? Infinity) + 1
    if (first > map.lastSlotOf(parent)) continue
    const attempt = config.split?.attempt ?? (config.cancelledAttempt ?? 0) + 1
    return published(config, { parent, child, first, attempt }, copiesOf(nodes, child, first))
  }
  return config
}

/** Whether the shard has had an election. Until then, the copies that a split makes do not count as a shard. */
function hasBegun(nodes: Nodes, shard: number): boolean {
  return nodes.some(({ replicas }) => replicas.get(shard)?.fence.epoch)
}

function ownershipOf(nodes: Nodes, shard: number): Ownership | undefined {
  const revisionOn = ({ replicas }: NodeDescription): number => replicas.get(shard)?.revision ?? 0
  const known = nodes.filter(({ ownership }) => ownership?.has(shard)).sort((a, b) => revisionOn(b) - revisionOn(a))
  return known[0]?.ownership?.get(shard)
}

/** Returns the child's most advanced copies. The parent has thawed, so those copies have reached the freeze. */
function copiesOf(nodes: Nodes, child: number, first: number): LogHead[] {
  const holders = nodes.filter(({ ownership }) => ownership?.get(child)?.freeze?.first === first)
  const heads = holders.flatMap(({ replicas }) => replicas.get(child)?.head ?? [])
  const position = Math.max(...heads.map((head) => head.position))
  if (heads.length === 0) {
    throw clusterErrors.cannot_recover({ reason: `no replica of shard ${child} is reachable; start all nodes` })
  }
  return heads.filter((head) => head.position === position)
}
