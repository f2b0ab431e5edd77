/** Settings of the LSM tree. Loads no engine code. */

import { bytes, choice, config, count, day, duration, flag, GiB, KiB, MiB, minute, type Values } from '@orbitkv/base'

export const lsmConfig = config({
  lsmMemtableBytes: bytes({
    default: 256 * MiB,
    min: 16 * KiB,
    max: 1 * GiB,
    why: 'Size of each of the two memtables; a larger one means less compaction',
  }),
  lsmCacheBytes: bytes({
    default: 256 * MiB,
    min: 64 * KiB,
    max: 64 * GiB,
    why: 'Size of the cache of decompressed blocks',
  }),
  lsmTuning: choice({
    default: 'mixed',
    choices: ['mixed', 'write_heavy', 'read_heavy'],
    why: 'Trades compaction work against the number of files that a read consults',
  }),
  lsmCompaction: choice({
    default: 'auto',
    choices: ['auto', 'leveled', 'universal'],
    why: 'Compaction strategy; auto is universal for the write_heavy tuning and leveled otherwise',
  }),
  lsmLevelsMax: count({ default: 8, min: 1, max: 16, why: 'Levels of leveled compaction below level 0' }),
  lsmLevelPercent: count({
    default: 1000,
    min: 101,
    max: 10_000,
    why: 'Leveled compaction: size of a level relative to the one above',
  }),
  lsmUniversalPercent: count({
    default: 400,
    min: 101,
    max: 10_000,
    why: 'Universal compaction: a run this much larger than a newer one is not merged with it',
  }),
  lsmBloomFilter: flag({ default: true, why: 'Bloom filters skip files that cannot hold a key' }),
  lsmBloomBitsPerKey: count({
    default: 0,
    min: 0,
    max: 32,
    why: 'Size of the Bloom filters of new files; 0 is 10 bits for each key, or 14 with the read_heavy tuning',
  }),
  lsmCompression: choice({ default: 'lz4', choices: ['lz4', 'none'], why: 'Compression of new sorted files' }),
  lsmSnapshotIntervalMs: duration({
    default: 5 * minute,
    min: 0,
    max: 1 * day,
    why: 'The memtable is saved this often, which shortens recovery; 0 saves it only when needed',
  }),
})

export type LsmConfig = Values<typeof lsmConfig.settings>

/** The current sizes, which a memory budget may keep below the configured ones. */
export interface LsmSizes extends Readonly<Pick<LsmConfig, 'lsmMemtableBytes' | 'lsmCacheBytes'>> {
  /** The limit on the files' indexes and filters in memory. Default: none. */
  readonly indexBytesMax?: number
  /** The tree keeps this up to date, so that the other sizes can leave room for its indexes and filters. */
  indexBytes?: number
}
