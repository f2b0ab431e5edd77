/** The definitions of `orbit backup` and `orbit restore`; run.ts and ../restore.ts implement them. */

import type { Command, Flag } from '../../args/command.ts'
import { commonFlags, dataFlag, urlFlag } from '../../flags.ts'
import { clusterServeFlags } from '../cluster/flags.ts'

const targetFlag = (name: string): Flag => ({
  name,
  kind: 'text',
  value: 'TARGET',
  configKey: 'backup.target',
  completes: 'folder',
  help: 'A directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or azure://CONTAINER/PREFIX. Keys of [persistence.s3] may follow, as in ?endpoint=http://127.0.0.1:9000.',
})

const keyFileFlag: Flag = {
  name: 'key-file',
  kind: 'text',
  value: 'FILE',
  configKey: 'backup.key_file',
  completes: 'file',
  help: 'File with the encryption key: 32 bytes as hexadecimal or base64. ORBIT_BACKUP_KEY may hold the key instead.',
}

const storeFlag: Flag = {
  name: 'store',
  kind: 'text',
  value: 'ID',
  help: 'The store, sharded directory or cluster to use instead of the owner of the target; see `orbit backup list`.',
}

const forceFlag: Flag = {
  name: 'force',
  kind: 'switch',
  help: 'Take the target over although its owner has shown a sign of life within two archive intervals.',
}

export const backupCommand: Command = {
  name: 'backup',
  summary: 'create, list, verify or prune backups',
  description: [
    '`now` backs up every shard of a data directory: in full the first time and once a week, and otherwise incrementally. With --url, a running server or cluster backs itself up to its own backup.target.',
    '`list` shows the backups, `verify` checks that each one can be restored, cold objects included, and `prune` deletes those that no point within --keep needs.',
    'A target has one owner, and refuses the backups of any other store. `adopt` makes the data directory, or the store that --store names, the owner. The backups of the other stores then expire with its own. If the directory is an old copy, `adopt` gives up the writes that it lacks.',
    'With a key, objects are encrypted (AES-256-GCM) before upload. They cannot be restored without it.',
  ],
  operands: [
    { name: 'ACTION', help: 'Default: now.', required: false, choices: ['now', 'list', 'verify', 'prune', 'adopt'] },
  ],
  flags: [
    dataFlag,
    {
      ...urlFlag,
      help: 'A running server or any node of a cluster, as redis://[USER@]HOST:PORT or rediss://. The password is read from ORBIT_REDIS_PASSWORD. ORBIT_URL counts only if no data directory is configured or present.',
    },
    targetFlag('to'),
    { name: 'full', kind: 'switch', help: 'Create a full backup, independent of earlier ones.' },
    {
      name: 'rate',
      kind: 'bytes',
      value: 'BYTES',
      configKey: 'backup.bytes_per_second',
      help: 'Limit in bytes per second, such as 50MiB.',
    },
    {
      name: 'keep',
      kind: 'duration',
      value: 'TIME',
      default: 'the period that the server has recorded in the target',
      configKey: 'backup.keep',
      help: 'Retention period for `prune`, counted back from the newest backup.',
    },
    keyFileFlag,
    storeFlag,
    forceFlag,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit backup --to /mnt/backup', does: 'back up ./data' },
    { line: 'orbit backup --data /var/lib/orbit --to s3://bucket/orbit', does: 'back up to S3' },
    { line: 'orbit backup --url redis://127.0.0.1:7379', does: 'back up a running server' },
    { line: 'orbit backup list --to /mnt/backup', does: 'list the backups' },
    { line: 'orbit backup verify --to /mnt/backup --json', does: 'verify them from a weekly job' },
    { line: 'orbit backup prune --to /mnt/backup --keep 14d', does: 'keep two weeks' },
  ],
  exits: ['store', 'damage', 'network'],
  drains: true,
}

export const restoreCommand: Command = {
  name: 'restore',
  summary: 'restore a backup to any point in time',
  description: [
    'Restores a store, a sharded directory or a cluster into a new or empty directory, and verifies it. If it is interrupted, run it again: it keeps what it has fetched.',
    'With --cluster, every node of a new cluster runs it at the same time, with the configuration of its server, and fetches only its own shards. Then start the servers.',
    'A restored store has a new id, and its revisions start at least one billion above the highest backed-up revision, so clients never see them decrease.',
  ],
  operands: [],
  flags: [
    targetFlag('from'),
    dataFlag,
    {
      name: 'at',
      kind: 'text',
      value: 'TIME|REVISION',
      default: 'the latest state',
      help: 'A time with a time zone, such as 2026-11-21T12:00:00Z, or a revision of a single store.',
    },
    {
      name: 'backup',
      kind: 'count',
      value: 'NUMBER',
      help: 'A backup of a single store, by its number in `orbit backup list`.',
    },
    {
      name: 'take-over',
      kind: 'switch',
      help: 'Make the restored store the owner of the target, so that it can back up there. The original no longer can, so it must have stopped.',
    },
    forceFlag,
    { name: 'cluster', kind: 'switch', help: "Restore this node's part of a new cluster." },
    ...clusterServeFlags,
    keyFileFlag,
    storeFlag,
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit restore --from /mnt/backup --data ./restored', does: 'restore the latest state' },
    {
      line: 'orbit restore --from s3://bucket/orbit --at 2026-11-21T11:59:00Z --data ./restored',
      does: 'restore an earlier state',
    },
    {
      line: 'orbit restore --from s3://bucket/orbit --cluster --coordinator http://etcd:2379 --cluster-size 5',
      does: 'restore one of five nodes',
    },
  ],
  exits: ['store', 'damage', 'network'],
}
