/** The human-readable output of `orbit cluster status`. */

import { type ClusterStatus, fewerReplicasText, type ReplicaSummary } from '@orbitkv/cluster'
import type { Address } from '@orbitkv/runtime'
import { counted, table } from '../../../text.ts'
import { isLarge, shardName, stateText, summaryLines } from './summary.ts'

/** On a terminal, the listing of a large cluster is left out, because it would scroll the summary away. */
export function statusLines(status: ClusterStatus, { isTerminal }: { readonly isTerminal: boolean }): string[] {
  const { id, health, size, replicas, nodes, shards, splitting } = status
  const nodeRows = nodes.map((node) => [
    node.id,
    stateText(node),
    node.zone || '-',
    ...[node.endpoints.redis, node.endpoints.http, node.endpoints.peer].map(addressText),
    String(node.version ?? '-'),
    String(node.workers),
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
  const heading = [
    `cluster ${id} is ${health === 'standby' ? 'a read-only standby' : health}: ${counted(nodes.length, 'node')}, ${counted(shards.length, 'shard')}, ${counted(replicas, 'replica')} each${waiting}`,
    versionLine(status),
    ...backupLines(status),
    '',
  ]
  const notes = [
    ...(splitting === undefined ? [] : [`shard ${splitting} is being split`]),
    ...(status.replicasWanted === undefined ? [] : [fewerReplicasText(replicas, status.replicasWanted)]),
  ]
  const listing = [
    ...table([['NODE', 'STATE', 'ZONE', 'REDIS', 'HTTP', 'PEER', 'VERSION', 'WORKERS'], ...nodeRows]),
    '',
    ...table([['SHARD', 'HEALTH', 'EPOCH', 'REVISION', 'LEADER', 'FOLLOWERS'], ...shardRows], [2, 3]),
    ...notes,
    ...problemLines(status),
    ...nodes.flatMap(({ id, warnings = [] }) =>
      warnings.filter((text) => !notes.includes(text)).map((text) => `node ${id}: warning: ${text}`),
    ),
  ]
  if (!isLarge(status)) return [...heading, ...listing]
  const summary = [...heading, ...summaryLines(status), ...notes]
  if (summary.at(-1) !== '') summary.push('')
  return [...summary, ...(isTerminal ? ['to list every node and shard, pipe this command into less or grep'] : listing)]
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
