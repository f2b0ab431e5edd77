/** Errors of cluster membership and administration. */

import { defineErrors } from '@orbitkv/base'

export const clusterErrors = defineErrors('cluster', {
  duplicate_node: { retry: 'later', text: 'node id {node} is in use by the running node at {address}' },
  wrong_node: {
    retry: 'no',
    text: '{path} belongs to node {found}, not {node}; unset node.id, or set it to {found}',
  },
  node_removed: {
    retry: 'no',
    text: 'node {node} was removed from the cluster; it can rejoin with an empty data directory',
  },
  node_too_old: {
    retry: 'no',
    text: 'the cluster is at version {version}, and this release knows only version {known}; upgrade this node',
  },
  older_node_running: {
    retry: 'later',
    text: 'node {node} runs a release before 0.11.0, which cannot serve beside this one; stop all nodes and then start them with this release, or upgrade to 0.11.0 first',
  },
  cannot_seed: {
    retry: 'no',
    text: '{path} is beside a standalone store, which only the first node of a new cluster may have; join with an empty data directory, or keep the data by starting first under a new cluster.name',
  },
  coordinator_stale: {
    retry: 'no',
    text: 'the coordinator does not know epoch {epoch} of shard {shard}; if it was restored from a backup, run orbit cluster recover',
  },
  election_lost: {
    retry: 'no',
    text: 'shard {shard} follows an election of epoch {epoch} that the coordinator does not know; if it was restored from a backup, run orbit cluster recover',
  },
  not_found: { retry: 'no', text: 'the coordinator holds no cluster of this name; check its address and cluster.name' },
  no_such_node: { retry: 'no', text: 'the cluster has no node {node}' },
  too_few_nodes: {
    retry: 'no',
    text: 'without {node}, {remaining} nodes would remain for {replicas} replicas; add a node first',
  },
  too_many_shards: {
    retry: 'no',
    text: 'with {shards} shards this node would hold {held} replicas, but its {limit} allows at most {max}; raise that, or create the cluster with fewer cluster.shards or a larger cluster.size',
  },
  majority_lost: {
    retry: 'later',
    text: 'shard {shard} has no reachable majority among {nodes}; start the missing nodes, or run orbit cluster recover --accept-data-loss',
  },
  node_alive: {
    retry: 'later',
    text: 'shard {shard} was not forced, because node {node} is alive: {evidence}; give this command the secret and network access of the nodes, or stop that node',
  },
  not_serving: { retry: 'later', text: 'shard {shard} was recovered, but has no leader yet; see orbit cluster status' },
  cannot_split: { retry: 'no', text: 'cannot split shard {shard}: {reason}' },
  cannot_transfer: { retry: 'no', text: 'cannot transfer shard {shard} to {node}: {reason}' },
  cannot_reset_time: { retry: 'no', text: 'cannot reset the time of shard {shard}: {reason}' },
  cannot_replicate: { retry: 'no', text: 'cannot keep {replicas} replicas: {reason}' },
  cannot_cancel: { retry: 'no', text: 'cannot cancel the split: {reason}' },
  split_running: { retry: 'later', text: 'shard {shard} is being split, and only one split runs at a time' },
  cannot_recover: { retry: 'no', text: 'cannot recover the cluster: {reason}' },
})
