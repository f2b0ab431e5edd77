/** Settings of the store. */

import { bytes, choice, config, count, duration, flag, hour, MiB, type Values } from '@orbitkv/base'
import { cacheKeys, cachePolicies } from './cache/types.ts'

export const storeConfig = config({
  durability: choice({
    default: 'always',
    choices: ['always', 'interval', 'none'],
    why: 'always syncs before acknowledging a write, interval syncs soon after, none leaves it to the operating system',
  }),
  syncIntervalMs: duration({
    default: 100,
    min: 1,
    max: hour,
    why: 'longest time between syncs with durability interval',
  }),
  syncIntervalWrites: count({
    default: 1000,
    min: 1,
    max: 1_000_000_000,
    why: 'writes that trigger an early sync with durability interval',
  }),
  historyMs: duration({
    default: hour,
    min: 0,
    max: 3650 * 24 * hour,
    why: 'how long old versions stay readable; each takes 32 bytes of memory',
  }),
  historyVersionsMax: count({
    default: 1_000_000,
    min: 0,
    max: 1_000_000_000,
    why: 'maximum number of old versions, which bounds their memory',
  }),
  historyRevisionsMax: count({
    default: 1_000_000_000_000_000,
    min: 0,
    max: 1_000_000_000_000_000,
    why: 'maximum number of old revisions',
  }),
  historyBytesMax: bytes({
    default: 1024 ** 5,
    min: 0,
    max: 1024 ** 5,
    why: 'maximum log size retained for history',
  }),
  historyYields: flag({
    default: true,
    why: 'drop unpinned history early when the disk runs short; false refuses writes instead',
  }),
  pinMsMax: duration({
    default: 0,
    min: 0,
    max: 3650 * 24 * hour,
    why: 'how long a snapshot or watch may pin a revision before it fails; 0 means no limit',
  }),
  pinBytesMax: bytes({
    default: 0,
    min: 0,
    max: 1024 ** 5,
    why: 'how much log a snapshot or watch may pin before it fails; 0 means no limit',
  }),
  watchBufferBytes: bytes({
    default: 16 * MiB,
    min: 1,
    max: 1024 ** 3,
    why: 'buffer per watch; a consumer that falls further behind fails',
  }),
  compaction: flag({
    default: true,
    why: 'reclaim disk space in the background',
  }),
  cacheBytesMax: bytes({
    default: 0,
    min: 0,
    max: 1024 ** 5,
    why: 'size of keys, values and overhead above which keys are evicted; 0 disables eviction',
  }),
  cachePolicy: choice({
    default: 'lru',
    choices: cachePolicies,
    why: 'eviction policy; none refuses writes instead',
  }),
  cacheKeys: choice({
    default: 'all',
    choices: cacheKeys,
    why: 'which keys may be evicted: all, or only those with an expiry',
  }),
  garbageBytesMin: bytes({
    default: 256 * MiB,
    min: 1,
    max: 1024 ** 4,
    why: 'minimum garbage before compaction starts, unless the disk is short of space',
  }),
  garbagePercentMax: count({
    default: 24,
    min: 1,
    max: 90,
    why: 'share of garbage at which compaction starts; lower saves disk and writes more',
  }),
})

export type StoreConfig = Values<typeof storeConfig.settings>
