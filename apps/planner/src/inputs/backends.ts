/**
 * Default space, memory and I/O costs of each backend. `mmap` is OrbitKV's log engine (storage/engine-log). The
 * amplification and I/O factors of the others are typical values for engines of their kind.
 *
 * Memory per key comes from `npm run bench -- backends` with 116-byte entries. For `mmap` it is rounded up from 45
 * bytes.
 */

export interface Backend {
  readonly name: string
  readonly summary: string
  /** Default values, by input id. */
  readonly inputs: Readonly<Record<string, number>>
}

export const backends: readonly Backend[] = [
  {
    name: 'mmap',
    summary: 'append-only log with in-memory indexes; compaction rewrites half-empty segments',
    inputs: {
      'storage.space_amplification': 1.5,
      'storage.write_amplification': 2,
      'memory.index_bytes_per_key': 50,
      'memory.bloom_bytes_per_key': 0,
      'disk.ios_per_read': 1,
      'disk.ios_per_write': 0.1,
      'disk.compaction_ios_per_write': 0.05,
    },
  },
  {
    name: 'lsm',
    summary: 'log-structured merge tree with a level size ratio of 10',
    inputs: {
      'storage.space_amplification': 1.35,
      'storage.write_amplification': 10,
      'memory.index_bytes_per_key': 0.9,
      'memory.bloom_bytes_per_key': 1.25,
      'disk.ios_per_read': 1.1,
      'disk.ios_per_write': 0.1,
      'disk.compaction_ios_per_write': 0.2,
    },
  },
  {
    name: 'rocksdb',
    summary: 'RocksDB with leveled compaction and 10 Bloom filter bits per key',
    inputs: {
      'storage.space_amplification': 1.2,
      'storage.write_amplification': 12,
      'memory.index_bytes_per_key': 0.85,
      'memory.bloom_bytes_per_key': 1.25,
      'disk.ios_per_read': 1.1,
      'disk.ios_per_write': 0.1,
      'disk.compaction_ios_per_write': 0.2,
    },
  },
  {
    name: 'btree',
    summary: 'LMDB, a copy-on-write B+tree read through the page cache',
    inputs: {
      'storage.space_amplification': 4,
      'storage.write_amplification': 40,
      'memory.index_bytes_per_key': 0,
      'memory.bloom_bytes_per_key': 0,
      'disk.ios_per_read': 1.1,
      'disk.ios_per_write': 1.1,
      'disk.compaction_ios_per_write': 0,
    },
  },
  {
    name: 'objects',
    summary: 'entries packed into objects in an object store, indexed on the nodes',
    inputs: {
      'storage.space_amplification': 1.1,
      'storage.write_amplification': 1,
      'memory.index_bytes_per_key': 1,
      'memory.bloom_bytes_per_key': 1.25,
      'disk.ios_per_read': 0,
      'disk.ios_per_write': 0.01,
      'disk.compaction_ios_per_write': 0,
    },
  },
]
