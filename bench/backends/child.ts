/** Runs one contestant of the backends benchmark in its own process: `child.ts NAME DIRECTORY`. */

import { MiB } from '@orbitkv/base'
import { type Backend, open } from 'orbitkv'
import { serveSteps } from '../harness/steps.ts'

const valueBytes = 100
/** Keys per write call. */
const batchKeys = 1000
/** The same on every LSM tree, and small enough that the data does not fit in them. */
const memtableBytes = 32 * MiB
const cacheBytes = 64 * MiB

interface Contestant {
  write(keys: readonly Buffer[], values: readonly Buffer[]): Promise<unknown>
  has(key: Buffer): boolean
  /** Scans from a start key, and returns the number of entries read. */
  scan(start: Buffer, limit: number): number
  /** The number of keys that sort before `key`. */
  rank?(key: Buffer): number
  /** Memory that grows with the keys: indexes and filters. */
  indexBytes(): number
  /** Saves everything, and drops history and garbage. */
  settle(): Promise<unknown>
  close(): unknown
}

async function openStore(backend: Backend, path: string): Promise<Contestant> {
  const store = await open(path, {
    backend,
    durability: 'none',
    lsmMemtableBytes: memtableBytes,
    lsmCacheBytes: cacheBytes,
    rocksdbWriteBufferBytes: memtableBytes,
    rocksdbWriteBuffersMax: 2,
    rocksdbBlockCacheBytes: cacheBytes,
    rocksdbCompression: 'lz4',
    rocksdbBackgroundJobs: 2,
    rocksdbStatistics: false,
  })
  return {
    write(keys, values) {
      const batch = store.batch()
      for (const [i, key] of keys.entries()) batch.put(key, values[i])
      return batch.commit()
    },
    has: (key) => store.get(key)?.length === valueBytes,
    scan: (gte, limit) => [...store.range({ gte, limit })].length,
    rank: (lt) => store.owner.count(0, { lt }),
    indexBytes() {
      const { indexBytes, details } = store.stats()
      return backend === 'mmap' ? indexBytes : Number(details.fileIndexBytes ?? 0)
    },
    settle: () => store.compact(),
    close: () => store.close(),
  }
}

/** With its write-ahead log on and unsynced, as the stores' logs are. */
async function openRawRocksdb(path: string): Promise<Contestant> {
  const { RocksDatabase } = await import('@harperfast/rocksdb-js')
  RocksDatabase.config({ blockCacheSize: cacheBytes })
  const db = RocksDatabase.open(path, {
    encoding: 'binary',
    keyEncoding: 'binary',
    compression: 'lz4',
    writeBufferSize: memtableBytes,
    maxWriteBufferNumber: 2,
    maxWriteBufferSizeToMaintain: 1,
    parallelismThreads: 2,
  })
  return {
    write: async (keys, values) =>
      db.transactionSync(
        (transaction) => {
          for (const [i, key] of keys.entries()) transaction.putSync(key, values[i])
        },
        { disableSnapshot: true },
      ),
    has: (key) => db.getSync(key)?.length === valueBytes,
    scan: (start, limit) => [...db.getRange({ start, limit })].length,
    indexBytes: () => db.getDBIntProperty('rocksdb.estimate-table-readers-mem') ?? 0,
    settle: () => db.flush().then(() => db.compact({ bottommost: true })),
    close: () => db.close(),
  }
}

const mix = (value: number): number => Math.imul(value ^ (value >>> 15), 0x2c1b3c6d) >>> 0

/** 16 bytes, distinct for each index and in random order. */
function setKey(key: Buffer, index: number): Buffer {
  key.writeUInt32BE(mix(mix(index)), 8)
  key.writeUInt32BE(index, 12)
  return key
}

/** Half of each value is noise, so that it compresses to about half. */
function setValue(value: Buffer, index: number): void {
  for (let offset = 0, word = index + 1; offset < valueBytes / 2; offset += 4) {
    word = mix(word + offset)
    value.writeUInt32LE(word, offset)
  }
}

const [name = '', path = ''] = process.argv.slice(2)
const opening = name === 'raw rocksdb' ? openRawRocksdb(path) : openStore(name as Backend, path)
const keys = Array.from({ length: batchKeys }, () => Buffer.alloc(16, 'user:id:'))
const values = keys.map(() => Buffer.alloc(valueBytes, 'x'))
const probe = Buffer.alloc(16, 'user:id:')
let draws = 0

export interface Work {
  readonly count: number
  /** Keys that are stored before the step. */
  readonly stored: number
}

/** Resolves to operations per second. */
function timed(run: (contestant: Contestant, work: Work, draw: () => number) => unknown) {
  return async (work: Work): Promise<number> => {
    const contestant = await opening
    const startedMs = performance.now()
    await run(contestant, work, () => mix(mix(++draws)) % work.stored)
    return (1000 * work.count) / (performance.now() - startedMs)
  }
}

async function writeAll(contestant: Contestant, count: number, next: () => number): Promise<void> {
  for (let done = 0; done < count; done += batchKeys) {
    for (const [i, key] of keys.entries()) {
      const index = next()
      setKey(key, index)
      setValue(values[i] as Buffer, index)
    }
    await contestant.write(keys, values)
    // As between a server's requests.
    await new Promise(setImmediate)
  }
}

serveSteps({
  insert: timed((contestant, { count, stored }) => writeAll(contestant, count, () => stored++)),
  overwrite: timed((contestant, { count }, draw) => writeAll(contestant, count, draw)),
  read: timed((contestant, { count }, draw) => {
    for (let i = 0; i < count; i++) if (!contestant.has(setKey(probe, draw()))) throw new Error('a key is missing')
  }),
  scan: timed((contestant, { count }, draw) => {
    for (let done = 0; done < count; ) done += contestant.scan(setKey(probe, draw()), 100)
  }),
  /** Ranks a key that has about 1% of the keys before it. */
  rank: timed((contestant) => {
    setKey(probe, 0).writeUInt32BE(Math.floor(2 ** 32 / 100), 8)
    contestant.rank?.(probe)
  }),
  collect: async () => {
    await opening
    globalThis.gc?.()
  },
  settle: async () => void (await (await opening).settle()),
  /** A table loads the index of a file when it first reads it. */
  index: async (stored: number) => {
    const contestant = await opening
    for (let i = 0; i < 1000; i++) contestant.has(setKey(probe, i % stored))
    return contestant.indexBytes()
  },
  close: async () => void (await (await opening).close()),
})
