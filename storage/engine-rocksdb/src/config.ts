/** Settings of the rocksdb backend. Loads no engine. */

import { bytes, choice, config, count, flag, GiB, MiB, type Values } from '@orbitkv/base'

export const rocksdbConfig = config({
  rocksdbBlockCacheBytes: bytes({
    default: 512 * MiB,
    min: 0,
    max: 1024 * GiB,
    why: 'RocksDB block cache; process-wide, set by the store opened last',
  }),
  rocksdbWriteBufferBytes: bytes({
    default: 256 * MiB,
    min: 1 * MiB,
    max: 64 * GiB,
    why: 'Size of a RocksDB memtable',
  }),
  rocksdbWriteBuffersMax: count({ default: 8, min: 1, max: 1024, why: 'RocksDB memtables before writes stall' }),
  rocksdbCompression: choice({
    default: 'snappy',
    choices: ['none', 'snappy', 'lz4', 'lz4hc', 'zlib', 'bzip2', 'zstd'],
    why: 'Compression of RocksDB files',
  }),
  rocksdbBackgroundJobs: count({ default: 16, min: 1, max: 1024, why: 'RocksDB threads for flushes and compactions' }),
  rocksdbStatistics: flag({ default: true, why: "Add RocksDB's own counters to the store's statistics" }),
})

export type RocksdbConfig = Values<typeof rocksdbConfig.settings>
