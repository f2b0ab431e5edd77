/** The human-readable output of `orbit cluster status`. */

import { type ClusterStatus, fewerReplicasText, type ReplicaSummary } from '@orbitkv/cluster'
import { etcdShard } from '@orbitkv/routing'
import type { Address } from '@orbitkv/runtime'
import { counted, table } from '../../../text.ts'

export function statusLines(status: ClusterStatus): string[] {
  const { id, health, size, replicas, nodes, shards, splitting } = status
  const nodeRows = nodes.map(({ id, zone, state, live, lost, endpoints, version, workers, problems }) => [
    id,
    [lost ? 'lost' : live ? 'up' : 'down', state === 'draining' ? state : [], problems.map(({ kind }) => kind)]
      .flat()
      .join(', '),
    zone || '-',
    ...[endpoints.redis, endpoints.http, endpoints.peer].map(addressText),
    String(version ?? '-'),
    String(workers),
  ])
  const shardRows = shards.map((shard) => [
    shardName(shard.id),
    shard.health,
    String(shard.epoch),
    String(shard.revision ?? '-'),
    shard.leader ?? '-',
    shard.replicas
      .filter(({ role }) => role !== 'leader')
      .map(replicaText)
      .join(', '),
  ])
  const waiting =
    health === 'forming' && nodes.length < size ? `; waiting for ${counted(size - nodes.length, 'more node')}` : ''
  return [
    `cluster ${id} is ${health === 'standby' ? 'a read-only standby' : health}: ${counted(nodes.length, 'node')}, ${counted(shards.length, 'shard')}, ${counted(replicas, 'replica')} each${waiting}`,
    versionLine(status),
    ...backupLines(status),
    '',
    ...table([['NODE', 'STATE', 'ZONE', 'REDIS', 'HTTP', 'PEER', 'VERSION', 'WORKERS'], ...nodeRows]),
    '',
    ...table([['SHARD', 'HEALTH', 'EPOCH', 'REVISION', 'LEADER', 'FOLLOWERS'], ...shardRows], [2, 3]),
    ...(splitting === undefined ? [] : [`shard ${splitting} is being split`]),
    ...(status.replicasWanted === undefined ? [] : [fewerReplicasText(replicas, status.replicasWanted)]),
    ...problemLines(status),
    ...nodes.flatMap(({ id, warnings = [] }) => warnings.map((text) => `node ${id}: warning: ${text}`)),
  ]
}

export function problemLines({ nodes, shards, unservedSlots }: ClusterStatus): string[] {
  const slots = unservedSlots.map(({ first, last }) => `${first}-${last}`).join(', ')
  return [
    ...(slots === '' ? [] : [`slots that no shard serves: ${slots}`]),
    ...shards.flatMap(({ id, problem }) => (problem === undefined ? [] : `shard ${shardName(id)}: ${problem}`)),
    ...nodes.flatMap(({ id, problems }) => problems.map(({ text }) => `node ${id}: ${text}`)),
  ]
}

function backupLines({ restorableUpTo }: ClusterStatus): string[] {
  if (restorableUpTo === undefined) return []
  if (restorableUpTo === 0) return ['not known to be restorable: some shard reports no backup']
  return [`restorable up to ${new Date(restorableUpTo).toISOString()}`]
}

function versionLine({ version, nodes }: ClusterStatus): string {
  const newest = Math.max(version, ...nodes.map((node) => node.version ?? 0))
  const behind = nodes.filter((node) => (node.version ?? version) < newest).map(({ id }) => id)
  return `cluster version ${version}${behind.length === 0 ? '' : `; upgrade, start or remove ${behind.join(', ')}`}`
}

export function shardName(id: number): string {
  return id === etcdShard ? 'etcd' : String(id)
}

function replicaText({ node, role, state, lagMs = 0, lagBatches, snapshotProgress = 0 }: ReplicaSummary): string {
  const details: Readonly<Record<string, string>> = {
    'in-sync': `lag ${Math.round(lagMs)} ms`,
    'catching-up': `${lagBatches} batches behind`,
    snapshot: `snapshot ${Math.floor(100 * snapshotProgress)}%`,
  }
  return `${node} (${role === 'learner' ? 'learner, ' : ''}${details[state] ?? state})`
}

function addressText(address: Address | undefined): string {
  return address === undefined ? '-' : `${address.host}:${address.port}`
}
