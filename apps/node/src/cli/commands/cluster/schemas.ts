/** The --json schemas of `orbit cluster`. */

import type { Field, Fields, Schema } from '../../schemas.ts'

const where = 'standard output, one document'
const field = (type: Field['type'], means: string): Field => ({ type, means })
const optional = (type: Field['type'], means: string): Field => ({ type, means, optional: true })
const list = (means: string, fields: Fields): Field => ({ type: 'list', means, fields })
const node = field('text', 'Node id.')
const shard = field('number', 'Shard id; 32768 is the shard of the etcd API.')
const health = field('text', 'healthy, standby, moving, degraded, under-replicated, forming or unavailable.')
const unservedSlots = list('The slots that no shard serves.', {
  first: field('number', 'First slot of the range.'),
  last: field('number', 'Last slot of the range.'),
})

export const clusterSchemas = {
  clusterDev: {
    name: 'cluster dev, demo',
    where: `${where} once the cluster serves`,
    fields: {
      coordinator: field('text', 'URL for --coordinator.'),
      nodes: list('The nodes.', {
        id: node,
        pid: field('number', 'Process id.'),
        redis: field('text', 'Redis URL.'),
        http: optional('text', 'HTTP URL.'),
      }),
    },
  },
  clusterStatus: {
    name: 'cluster status',
    where,
    fields: {
      id: field('text', 'Cluster id.'),
      health,
      version: field('number', 'The highest cluster version that every node supports.'),
      unservedSlots,
      splitting: optional('number', 'The shard that is being split.'),
      restorableUpTo: optional(
        'number',
        'With backups: the Unix time in ms before which a restore has every write; 0 if some shard reports no backup.',
      ),
      size: field('number', 'Nodes needed to form the cluster.'),
      replicas: field('number', 'Copies of each shard.'),
      replicasWanted: optional('number', "The nodes' cluster.replicas, if the cluster keeps fewer."),
      nodes: list('The nodes, except removed ones.', {
        id: node,
        zone: field('text', 'Failure domain.'),
        state: field('text', 'active or draining.'),
        live: field('boolean', 'Whether it holds its lease.'),
        lost: field('boolean', 'Whether it has been down, or unable to store anything, for cluster.replace_after.'),
        workers: field('number', 'Its worker threads.'),
        endpoints: field('object', 'Host and port of each listener, by name.'),
        version: optional('number', 'The highest cluster version that it supports; present while it is up.'),
        problems: list('Problems that the node reports.', {
          kind: field(
            'text',
            'disk-full, disk-slow, disk-hung, disk-failed, damaged, clock, cut-off, link, unstable, starved, crash-loop, cannot-restart, no-coordinator, coordinator-outdated or coordinator-read-only.',
          ),
          text: field('text', 'A human-readable description.'),
        }),
        warnings: optional('any', 'What the node reports without a change of the health, as a list of strings.'),
      }),
      shards: list('The shards.', {
        id: shard,
        health,
        epoch: field('number', 'Increases with each election and replica change.'),
        leader: optional('text', 'Node id.'),
        revision: optional('number', 'Latest committed revision.'),
        problem: optional('text', "The shard's problem, or why its leader could not be queried."),
        replicas: list('Its replicas.', {
          node,
          role: field('text', 'leader, follower or learner.'),
          state: field('text', 'in-sync, catching-up, snapshot, unreachable, standby or unknown.'),
          lagBatches: optional('number', 'Batches that it has not synced.'),
          lagMs: optional('number', "Time to sync the leader's writes."),
          snapshotProgress: optional('number', 'From 0 to 1.'),
        }),
      }),
    },
  },
  clusterVerify: {
    name: 'cluster verify',
    where,
    fields: {
      ok: field('boolean', 'Whether all replicas are intact and agree, and every slot is served.'),
      unservedSlots,
      isCoordinatorOutdated: field('boolean', 'Whether a node has newer records than the coordinator.'),
      shards: list('The shards.', {
        id: shard,
        result: field('text', 'ok, diverged, damaged, overlapping or incomplete.'),
        revision: field('number', 'The revision that was compared.'),
        replicas: list('Its replicas.', {
          node,
          state: field('text', 'ok, damaged or unreachable.'),
          hash: optional('text', 'SHA-256 of its contents.'),
          problem: optional('text', 'A description of the problem.'),
        }),
      }),
    },
  },
  clusterDrain: {
    name: 'cluster drain, cluster remove',
    where,
    fields: { node, state: field('text', 'active, draining or removed.'), moved: field('number', 'Replicas moved.') },
  },
  clusterTransfer: {
    name: 'cluster transfer',
    where,
    fields: { shard, leader: node },
  },
  clusterResetTime: {
    name: 'cluster reset-time',
    where,
    fields: {
      shard,
      aheadMs: field('number', "How far the shard's time was set back; 0 if it was not ahead."),
    },
  },
  clusterSplit: {
    name: 'cluster split, cluster rebalance',
    where,
    fields: {
      dryRun: field('boolean', 'Whether this was a dry run.'),
      cancelled: optional('number', 'With --cancel: the shard whose split was cancelled. The lists are then empty.'),
      shards: list('The shards that own slots, as measured before the change.', {
        id: shard,
        first: field('number', 'Its first slot.'),
        last: field('number', 'Its last slot.'),
        operationsPerSecond: field('number', 'Load on its leader over the last 10 to 20 s.'),
        bytes: field('number', 'Estimated size of its live data.'),
        hotSlot: optional('number', 'A slot with more than half of the load.'),
        hotShare: optional('number', "That slot's share, from 0 to 1."),
        hotKey: optional('text', 'The most used key, with unprintable bytes escaped.'),
        hotPartition: optional('text', 'If that key is a partition, its value as JSON.'),
      }),
      splits: list('The splits, in order.', {
        parent: shard,
        child: field('number', 'The new shard.'),
        first: field('number', 'Its first slot.'),
        last: field('number', 'Its last slot.'),
      }),
      moves: list('The replicas that `rebalance` expects to move.', {
        shard,
        from: field('any', 'Ids of the nodes that lose a replica.'),
        to: field('any', 'Ids of the nodes that gain one.'),
      }),
    },
  },
  clusterRecover: {
    name: 'cluster recover',
    where,
    fields: {
      shards: list('The shards.', {
        id: shard,
        action: field('text', 'unchanged or rebuilt; or forced, restored or emptied, which may lose writes.'),
        nodes: field('any', 'Ids of the nodes in its replica set.'),
      }),
    },
  },
} satisfies Record<string, Schema>
