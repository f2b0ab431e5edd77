/** Ways to undo a guarantee of backups and recovery as the source loads. The life test must catch each of them. */

import type { Edit } from '../cluster/broken-rules.ts'
import type { disasters } from './disasters.ts'

export interface Canary {
  readonly violation: RegExp
}

export const revertedFixes: Readonly<Record<string, readonly [Canary, ...Edit]>> = {
  'recovery-starts-no-history': [
    { violation: /^reused position/ },
    'replication/src/replica.ts',
    '{ epoch: fence.forcedAt, revision: fence.forcedRevision }',
    'undefined',
  ],
  'promotion-starts-no-history': [
    { violation: /^reused position/ },
    'replication/src/replica.ts',
    'fence.forcedAt === undefined',
    'true',
  ],
  'recovery-hides-a-better-backup': [
    { violation: /^lost write/ },
    'admin/forced.ts',
    'backup.revision > best.revision',
    'false',
  ],
  'restore-takes-the-longest-log': [
    { violation: /^wrong backup/ },
    'backup/src/sets.ts',
    'candidateOf(store, moment)',
    '({ ...store, started: [], revision: 0 })',
  ],
  'lost-shard-blocks-the-others': [
    { violation: /^no way back: the loss of shard \d+ keeps other shards down/ },
    'admin/recover.ts',
    'options.acceptDataLoss ? starts : new Map<Decision, ForcedStart>()',
    'options.acceptDataLoss && lost.length === 0 ? starts : new Map()',
  ],
  'recovery-ends-a-standby': [
    { violation: /^second primary/ },
    'admin/recover.ts',
    'isStandby(config) && stored === undefined',
    'false',
  ],
  'forming-shard-is-not-restored-again': [
    { violation: /^no way back: a restored shard waits for ever/ },
    'restore/src/cluster/restore.ts',
    'record.forming',
    'false',
  ],
  'orders-repeat-their-numbers': [
    { violation: /^reused position: .*order/ },
    'orders/src/book/numbering.ts',
    'history === undefined',
    'true',
  ],
}

interface DrilledCanary {
  readonly drill: keyof typeof disasters
  readonly violation: RegExp
}

export const drilledFixes: Readonly<Record<string, readonly [DrilledCanary, ...Edit]>> = {
  'new-leader-archives-nothing': [
    { drill: 'a new leader continues the archive from the log that it has kept', violation: /is missing/ },
    'restore/src/service.ts',
    'archive.catchUp(signal)',
    'undefined',
  ],
  'followers-keep-no-log': [
    { drill: 'a new leader continues the archive from the log that it has kept', violation: /is missing/ },
    'restore/src/unarchived-log.ts',
    'epoch === 0',
    'true',
  ],
  'recovered-shard-archives-nothing': [
    { drill: 'a recovered shard continues the archive, whether it is ahead of it or behind', violation: /is missing/ },
    'restore/src/shard-archive.ts',
    'target === undefined',
    'true',
  ],
  'an-outage-counts-as-lag': [
    { drill: 'a replica keeps the log that is not archived through a long outage', violation: /the archive goes on/ },
    'restore/src/unarchived-log.ts',
    'log.isDiskFull',
    'true',
  ],
  'pruning-forgets-the-branches': [
    {
      drill: 'pruning keeps the expired backup from which a recovered shard branches',
      violation: /cannot be restored/,
    },
    'restore/src/prune.ts',
    'branch === undefined',
    'true',
  ],
  'pruning-forgets-the-forks': [
    {
      drill: 'shards that were split off restore from their parents, also after pruning',
      violation: /no backup of shard with slot/,
    },
    'restore/src/prune.ts',
    'all.length < 2',
    'true',
  ],
  'pruning-ignores-the-cut': [
    {
      drill: 'pruning keeps the base to which a stalled shard holds the others back',
      violation: /a restore point remains/,
    },
    'restore/src/prune.ts',
    'startedAt < keepFrom',
    'false',
  ],
  'restarted-primary-keeps-its-revisions': [
    {
      drill: 'a primary that starts again unseen leaves its revisions to the standby',
      violation: /reused position|archived twice/,
    },
    'regions/src/farewell.ts',
    'listeners.length === 0',
    'true',
  ],
  'cut-keeps-the-newest-base': [
    {
      drill: 'a base backup with half a transaction gives way to the one before it',
      violation: /the plan names the loss/,
    },
    'restore/src/cut.ts',
    'lacks === undefined',
    'true',
  ],
  'cut-needs-abandoned-revisions': [
    {
      drill: 'a shard is not cut back for the transactions that the recovery of another gave up',
      violation: /the other shard keeps its writes/,
    },
    'restore/src/cut.ts',
    'revision > tail.revisionMax',
    'false',
  ],
  'recovery-ignores-living-nodes': [
    {
      drill: 'no shard is forced beside nodes that refuse the command, or hold their leases',
      violation: /Missing expected rejection/,
    },
    'admin/recover.ts',
    '[...alive.keys()]',
    '[]',
  ],
  'standby-erases-its-copy': [
    { drill: 'a recovery names the better copy of a standby, which keeps it', violation: /the standby keeps its copy/ },
    'regions/src/puller.ts',
    'offer.reason === divergedReason',
    'false',
  ],
  'promotion-needs-no-proof': [
    {
      drill: 'a promotion after closed connections starts a history, unless the operator vouches',
      violation: /whether a history starts/,
    },
    'regions/src/promote.ts',
    'farewells !== undefined',
    'false',
  ],
  'restores-start-alike': [
    { drill: 'two restores of one backup share no position', violation: /reused position/ },
    'backup/src/restore.ts',
    'revisionStepAt(clock.now(), first)',
    'historyRevisionStep',
  ],
  'lost-session-reads-on': [
    { drill: 'two restores of one backup share no position', violation: /continues from its session/ },
    'shard/src/steps.ts',
    "call.consistency === 'session'",
    'false',
  ],
  'messages-are-forgotten-early': [
    { drill: 'a restored sender repeats no message', violation: /repeated effect/ },
    'runtime/acknowledgements.ts',
    'shard.epoch > 0',
    'false',
  ],
  'skipped-numbers-count-as-events': [
    { drill: 'a restored order store keeps its events, and archives each execution once', violation: /needless loss/ },
    'orders/src/events/events.ts',
    'book.histories.length',
    '0',
  ],
  'executions-are-archived-again': [
    { drill: 'a restored order store keeps its events, and archives each execution once', violation: /archived twice/ },
    'archive/parquet-repeats.ts',
    'inherited.length === 0',
    'true',
  ],
}
