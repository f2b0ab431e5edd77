/** Ways to undo a guarantee of backups and recovery as the source loads. The life test must catch each of them. */

import type { Edit } from '../cluster/broken-rules.ts'

export interface Canary {
  /** The steps of a short life that meets the fault. */
  readonly steps: readonly string[]
  /** A seed that has met it. A change of timing may move the fault to one of the next seeds. */
  readonly seed: number
  readonly violation: RegExp
}

export const revertedFixes: Readonly<Record<string, readonly [Canary, ...Edit]>> = {
  'recovery-starts-no-history': [
    { steps: ['lose a majority'], seed: 1, violation: /^reused position/ },
    'replication/src/replica.ts',
    '{ epoch: fence.forcedAt, revision: fence.forcedRevision }',
    'undefined',
  ],
  'promotion-starts-no-history': [
    { steps: ['lose the region'], seed: 1, violation: /^reused position/ },
    'replication/src/replica.ts',
    'fence.forcedAt === undefined',
    'true',
  ],
  'restore-takes-the-longest-log': [
    { steps: ['lose a majority', 'restore'], seed: 42, violation: /^wrong backup/ },
    'backup/src/sets.ts',
    'candidateOf(history, moment)',
    '({ ...history, started: [], revision: 0 })',
  ],
  'lost-shard-blocks-the-others': [
    { steps: ['lose a shard'], seed: 3, violation: /^no way back: the loss of shard \d+ keeps other shards down/ },
    'admin/recover.ts',
    'options.acceptDataLoss ? starts : new Map<Decision, ForcedStart>()',
    'options.acceptDataLoss && lost.length === 0 ? starts : new Map()',
  ],
  'recovery-ends-a-standby': [
    { steps: ['start a standby', 'lose the coordinator'], seed: 2, violation: /^second primary/ },
    'admin/recover.ts',
    'isStandby(config) && stored === undefined',
    'false',
  ],
  'forming-shard-is-not-restored-again': [
    { steps: ['restore'], seed: 6, violation: /^no way back: a restored shard waits for ever/ },
    'restore/src/cluster/restore.ts',
    'record.forming',
    'false',
  ],
  'orders-repeat-their-numbers': [
    { steps: ['restore'], seed: 1, violation: /^reused position: .*order/ },
    'orders/src/numbering.ts',
    'history === undefined',
    'true',
  ],
}
