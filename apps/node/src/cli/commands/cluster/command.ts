/** The definition of `orbit cluster`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { commonFlags, dataFlag } from '../../flags.ts'
import { coordinatorFlag } from './flags.ts'

/** The coordinator port of `orbit cluster dev`. The other actions connect to it by default. */
export const devCoordinatorPort = 7378

export const clusterCommand: Command = {
  name: 'cluster',
  summary: 'run a local cluster, or inspect and change a cluster',
  description: [
    '`dev` runs a coordinator and several nodes as processes on this machine, with their data in ./data-cluster. The other actions use its coordinator unless --coordinator names another.',
    '`status` shows nodes and shards. `verify` checks every replica and compares their contents. `drain` moves all replicas off a node. `remove` drains a node if it is up, then bars it from the cluster.',
    '`split` gives half the load or data of a shard to a new one; by default it picks the busiest shard, or else the largest. `rebalance` splits until every worker can lead a shard, and waits for replicas to move. Both show the load of each shard, and hot keys.',
    "`transfer SHARD NODE` makes another replica the leader. `reset-time SHARD` resets a shard's time to the cluster's after a clock ran ahead; the shard loses its history.",
    '`recover` rebuilds the records of a lost or restored coordinator from the running nodes. With --accept-data-loss it also restarts shards that have lost most of their replicas; without it, it shows what they would lose. A shard that has lost all of them also needs --restore or --empty.',
  ],
  operands: [
    {
      name: 'ACTION',
      help: 'The action to run.',
      required: true,
      choices: [
        'dev',
        'status',
        'verify',
        'drain',
        'remove',
        'recover',
        'split',
        'rebalance',
        'transfer',
        'reset-time',
      ],
    },
    { name: 'NAME', help: 'The node to drain or remove, or the shard to act on.', required: false },
    { name: 'NODE', help: '`transfer`: the new leader.', required: false },
  ],
  flags: [
    coordinatorFlag,
    { name: 'nodes', kind: 'count', value: 'N', min: 1, max: 16, default: '3', help: '`dev`: number of nodes.' },
    {
      name: 'workers',
      kind: 'count',
      value: 'N',
      min: 1,
      max: 4,
      configKey: 'server.workers',
      help: '`dev`: worker threads per node.',
    },
    {
      name: 'port',
      kind: 'count',
      value: 'PORT',
      min: 0,
      max: 65_000,
      default: '7379',
      help: '`dev`: Redis port of the first node; the other ports are derived from it. 0 picks free ports.',
    },
    { ...dataFlag, default: './data-cluster', help: '`dev`: directory for the data of all processes.' },
    {
      name: 'wait',
      kind: 'duration',
      value: 'TIME',
      help: 'How long `status` waits for a healthy cluster (default 0), and the other actions for shards to split and replicas to move (default 1h), or for a transfer (default 1m). If it is given, they also wait for the coordinator and the cluster to come up.',
    },
    { name: 'dry-run', kind: 'switch', help: '`split`, `rebalance`: show the plan without changing anything.' },
    { name: 'at', kind: 'count', value: 'SLOT', min: 1, max: 16_383, help: '`split`: first slot of the new shard.' },
    {
      name: 'replicas',
      kind: 'count',
      value: 'N',
      min: 1,
      max: 7,
      help: '`rebalance`: set the number of copies of each shard, and split nothing. It can fall only after a recovery, to the copies that are left.',
    },
    { name: 'cancel', kind: 'switch', help: '`split`: cancel the split in progress.' },
    { name: 'undo', kind: 'switch', help: '`drain`: allow the node to hold replicas again.' },
    {
      name: 'peers',
      kind: 'text',
      value: 'HOST:PORT',
      configKey: 'cluster.peers',
      help: '`recover`: peer address of one or more running nodes.',
    },
    {
      name: 'accept-data-loss',
      kind: 'switch',
      help: '`recover`: restart a shard from a minority of its replicas. Acknowledged writes may be lost.',
    },
    {
      name: 'restore',
      kind: 'text',
      value: 'SHARDS',
      help: "`recover`: start these lost shards, separated by commas, from their newest backups in the nodes' backup.target.",
    },
    {
      name: 'from-copy',
      kind: 'text',
      value: 'SHARDS',
      help: '`recover`: start these shards from their best remaining copy, although their backups reach further.',
    },
    { name: 'empty', kind: 'text', value: 'SHARDS', help: '`recover`: start these lost shards without any data.' },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit cluster dev --nodes 3', does: 'run three nodes on this machine' },
    { line: 'orbit cluster status --coordinator http://etcd:2379', does: 'show nodes, leaders and lag' },
    { line: 'orbit cluster remove node-4', does: 'move its replicas away, then remove it' },
    { line: 'orbit cluster transfer 0 node-2', does: 'make node-2 the leader of shard 0' },
    { line: 'orbit cluster split --dry-run', does: 'show load, hot keys and the best split' },
    { line: 'orbit cluster recover --peers node-1:7390', does: 'recover after the coordinator lost its data' },
  ],
  exits: ['store', 'damage', 'network'],
  drains: true,
}
