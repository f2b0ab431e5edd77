/** Errors of a cluster node's setup and of the `orbit cluster` commands. */

import { defineErrors } from '@orbitkv/base'

export const nodeErrors = defineErrors('node', {
  needs_coordinator: {
    retry: 'no',
    text: '{path} is the data directory of a cluster node; start it with --coordinator',
  },
  cluster_exists: {
    retry: 'no',
    text: 'the coordinator already holds cluster {cluster}; restore under a new cluster.name',
  },
  restore_differs: {
    retry: 'no',
    text: 'this restore was started with {setting} {found}, but this node has {given}; give every node the same, or start again under a new cluster.name',
  },
  restore_unfinished: { retry: 'no', text: '{path} holds an unfinished restore; run the same orbit restore again' },
  unreadable_file: { retry: 'no', text: 'cannot read {path}, named by {key}: {reason}' },
  missing_argument: { retry: 'no', text: 'orbit cluster {action} needs {argument}' },
  still_moving: {
    retry: 'later',
    text: 'node {node} still holds replicas of shards {shards}; the moves continue, see orbit cluster status',
  },
  still_splitting: {
    retry: 'later',
    text: 'the split or the moves of replicas are still in progress; see orbit cluster status',
  },
  still_transferring: {
    retry: 'later',
    text: 'node {node} does not lead shard {shard} yet; it will once it has caught up, see orbit cluster status',
  },
  split_cancelled: { retry: 'no', text: 'the split of shard {shard} was cancelled' },
  start_failed: { retry: 'no', text: '{name} did not start: {reason}' },
})
