/** The definition of `orbit region`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { commonFlags, dataFlag } from '../../flags.ts'
import { coordinatorFlag } from '../cluster/flags.ts'

export const regionCommand: Command = {
  name: 'region',
  summary: 'inspect or promote a standby region',
  description: [
    '`status` shows the role of the cluster at --coordinator and, for a standby, the lag of each shard. `promote` makes a standby writable; it fails while the primary is reachable.',
    '`failback` lists the writes that a stopped node of the former primary has and the promoted region lacks.',
  ],
  operands: [
    { name: 'ACTION', help: 'The action to run.', required: true, choices: ['status', 'promote', 'failback'] },
  ],
  flags: [
    coordinatorFlag,
    { ...dataFlag, help: '`failback`: data directory of a node of the former primary.' },
    {
      name: 'wait',
      kind: 'duration',
      value: 'TIME',
      default: '5m',
      help: '`promote`: how long to wait for every shard to have a leader.',
    },
    {
      name: 'new-history',
      kind: 'switch',
      help: '`promote`: writes may be lost, so skip the revisions and order ids that they may have had.',
    },
    {
      name: 'same-history',
      kind: 'switch',
      help: '`promote`: the standby had caught up when the primary ended, although it did not see a clean stop.',
    },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit region status --coordinator http://etcd.west:2379', does: 'show role and lag' },
    { line: 'orbit region promote --coordinator http://etcd.west:2379', does: 'promote after stopping the primary' },
    {
      line: 'orbit region promote --coordinator http://etcd.west:2379 --new-history',
      does: 'promote after losing the primary',
    },
    {
      line: 'orbit region failback --coordinator http://etcd.west:2379 --data /var/lib/orbit --json',
      does: 'list the writes that were never replicated',
    },
  ],
  exits: ['store', 'damage', 'network'],
}
