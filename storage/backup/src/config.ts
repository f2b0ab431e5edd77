/** Settings of scheduled backups: the section `[backup]`. */

import { bytes, config, day, duration, hour, MiB, minute, second, type Values } from '@orbitkv/base'

export const backupConfig = config(
  {
    archiveEvery: duration({
      default: 1 * minute,
      min: 1 * second,
      max: 1 * hour,
      why: 'interval between log archives: the most that a lost machine loses',
    }),
    incrementalEvery: duration({
      default: 1 * hour,
      min: 1 * minute,
      max: 30 * day,
      why: 'interval between incremental backups',
    }),
    fullEvery: duration({
      default: 1 * day,
      min: 1 * hour,
      max: 366 * day,
      why: 'interval between full backups, which depend on no earlier one',
    }),
    keep: duration({
      default: 30 * day,
      min: 1 * hour,
      max: 3660 * day,
      why: 'retention period: any point in it can be restored, and older backups are deleted',
    }),
    archiveLag: duration({
      default: 1 * hour,
      min: 1 * minute,
      max: 30 * day,
      why: 'how long compaction keeps log that has not been archived',
    }),
    bytesPerSecond: bytes({
      default: 32 * MiB,
      min: 0,
      max: 1024 * 1024 * MiB,
      why: 'copy rate limit for each shard, which log archives exceed if they would fall behind; 0 is unlimited',
    }),
  },
  ({ archiveEvery, incrementalEvery, fullEvery, keep }) => [
    ...(archiveEvery > incrementalEvery ? ['archiveEvery must be at most incrementalEvery'] : []),
    ...(incrementalEvery > fullEvery ? ['incrementalEvery must be at most fullEvery'] : []),
    ...(fullEvery > keep ? ['fullEvery must be at most keep'] : []),
  ],
)

export type BackupConfig = Values<typeof backupConfig.settings>
