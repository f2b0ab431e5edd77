/**
 * The cluster's metrics, as one worker sees them. A shard's lag and health come from its leader only, so sums over
 * nodes count it once.
 */

import { type ClusterNode, shardStatus } from '@orbitkv/cluster'
import { counter, type Family, gauge, nodeGauge, samplesBy } from '@orbitkv/metrics'

export function clusterMetrics(node: ClusterNode): Family[] {
  const { replicas, elections, hasCoordinator } = node.describe()
  const { nodes } = node.topology()
  const local = Array.from(replicas, ([id, status]) => ({ id, status, labels: { shard: String(id) } }))
  const followers = local.flatMap(({ status, labels }) =>
    (status.followers ?? []).map((follower) => ({ ...follower, labels: { ...labels, follower: follower.node } })),
  )
  const underReplicated = local.filter(
    ({ id, status }) => shardStatus(node.client, id, status).health === 'under-replicated',
  )
  const leaderless = node.leaderlessShards()
  const condition = node.condition()
  const up = nodes.filter(({ live }) => live).length
  return [
    nodeGauge(
      'orbit_cluster_nodes',
      'Nodes of the cluster by state.',
      samplesBy('state', { up, down: nodes.length - up }),
    ),
    nodeGauge('orbit_cluster_coordinator_up', 'Whether this node reaches the coordinator.', Number(hasCoordinator)),
    counter('orbit_cluster_elections_total', 'Elections that this node started.', elections),
    gauge(
      'orbit_cluster_under_replicated_shards',
      'Shards led by this node with too few replicas in sync.',
      underReplicated.length,
    ),
    nodeGauge(
      'orbit_cluster_leaderless_shards',
      'Shards whose leader is unknown to this node or unresponsive.',
      leaderless.length,
    ),
    gauge(
      'orbit_shard_time_ahead_seconds',
      "How far the time of a shard led by this node is ahead of the cluster's; 0 within the allowed clock offset.",
      [...condition.replicas]
        .filter(([, { role }]) => role === 'leader')
        .map(([id, { timeAheadMs }]) => ({ labels: { shard: String(id) }, value: timeAheadMs / 1000 })),
    ),
    gauge(
      'orbit_shard_leader',
      'Whether the local replica is the leader.',
      local.map(({ labels, status }) => ({ labels, value: Number(status.followers !== undefined) })),
    ),
    gauge(
      'orbit_shard_read_lease',
      'Whether the local replica holds a read lease, and so answers strong reads without asking its followers. A dormant shard counts while its heartbeats renew the lease.',
      Array.from(node.replicas, ([id, { leader }]) => ({
        labels: { shard: String(id) },
        value: Number(leader?.isRenewingLease === true),
      })),
    ),
    gauge(
      'orbit_shard_epoch',
      'Epoch of the local replica.',
      local.map(({ labels, status }) => ({ labels, value: status.fence.epoch })),
    ),
    gauge(
      'orbit_replication_lag_seconds',
      "Time that a follower takes to sync its leader's writes.",
      followers.map(({ labels, lagMs }) => ({ labels, value: lagMs / 1000 })),
    ),
    gauge(
      'orbit_replication_lag_batches',
      'Batches that a follower has not synced.',
      followers.map(({ labels, lagBatches }) => ({ labels, value: lagBatches })),
    ),
  ]
}
