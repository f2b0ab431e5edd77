/** Runs one contestant of tables.ts in its own process: `tables-child.ts NAME DIRECTORY BUFFER_BYTES`. */

import { readFileSync } from 'node:fs'
import { Random } from '@orbitkv/base'
import { open } from 'orbitkv'
import { serveSteps } from '../harness/steps.ts'
import { keyOf, valueOf } from './data.ts'

export interface Cost {
  /** Read calls and page faults that waited for the disk. */
  readonly reads: number
  readonly readBytes: number
  readonly writtenBytes: number
  readonly seconds: number
}

type Write = (numbers: readonly number[]) => unknown

const batchKeys = 200
const [name = '', path = '', bufferText = ''] = process.argv.slice(2)
/** The size of each of the two memtables, and of the block cache. */
const bufferBytes = Number(bufferText)
const random = new Random(1)
const { RocksDatabase } = await import('@harperfast/rocksdb-js')
let writes = 0
let write: Write

async function openStore(): Promise<Write> {
  const history = name.endsWith('no history') ? { historyMs: 0 } : {}
  const sizes = { lsmMemtableBytes: bufferBytes, lsmCacheBytes: bufferBytes, segmentBytes: bufferBytes / 2 }
  const store = await open(path, { backend: 'lsm_tree', durability: 'none', ...sizes, ...history })
  return (numbers) => {
    const batch = store.batch()
    for (const number of numbers) batch.put(keyOf(number), valueOf(writes++))
    return batch.commit()
  }
}

/** With its write-ahead log on and unsynced, as the store's log is. */
function openRocksdb(): Write {
  RocksDatabase.config({ blockCacheSize: bufferBytes })
  const db = RocksDatabase.open(path, {
    encoding: 'binary',
    keyEncoding: 'binary',
    compression: 'lz4',
    writeBufferSize: bufferBytes,
    maxWriteBufferNumber: 2,
    maxWriteBufferSizeToMaintain: 1,
    parallelismThreads: 2,
  })
  return (numbers) =>
    db.transactionSync(
      (transaction) => {
        for (const number of numbers) transaction.putSync(keyOf(number), valueOf(writes++))
      },
      { disableSnapshot: true },
    )
}

function counters(): Cost {
  const io = readFileSync('/proc/self/io', 'latin1')
  const field = (label: string): number => Number(new RegExp(`^${label}: (\\d+)`, 'm').exec(io)?.[1])
  return {
    reads: field('syscr') + process.resourceUsage().majorPageFault,
    readBytes: field('read_bytes'),
    writtenBytes: field('write_bytes'),
    seconds: performance.now() / 1000,
  }
}

async function costOf(run: () => unknown): Promise<Cost> {
  const before = counters()
  await run()
  const spent = Object.entries(counters()).map(([label, value]) => [label, value - before[label as keyof Cost]])
  return Object.fromEntries(spent)
}

async function writeAll(count: number, numberOf: (index: number) => number): Promise<void> {
  for (let done = 0; done < count; done += batchKeys) {
    await write(Array.from({ length: Math.min(batchKeys, count - done) }, (_, i) => numberOf(done + i)))
    await new Promise(setImmediate)
  }
}

// The backend's modules must not count as reads of the store.
await import('@orbitkv/engine-lsm')
await import('@orbitkv/engine-table')

serveSteps({
  open: () =>
    costOf(async () => {
      write = name === 'RocksDB' ? openRocksdb() : await openStore()
    }),
  load: (keys: number) => costOf(() => writeAll(keys, (index) => index)),
  overwrite: ({ keys, count }: { keys: number; count: number }) =>
    costOf(() => writeAll(count, () => random.below(keys))),
})
