/** One contestant of ycsb.ts, in a process of its own. Every value that it reads is checked. */

import { Random } from '@orbitkv/base'
import { serveSteps } from '../harness/steps.ts'
import { chooser, keyOf, valueBytes, valueOf } from './data.ts'

export interface Mix {
  readonly read: 'get' | 'scan'
  readonly write: 'update' | 'insert'
  readonly writeShare: number
}

export interface Run {
  readonly mix: Mix
  readonly distribution: 'uniform' | 'zipfian'
  readonly keys: number
  readonly inFlight: number
  readonly ms: number
}

export interface Ran {
  readonly operations: number
  readonly seconds: number
}

type Value = Uint8Array | undefined

interface Database {
  /** Writes the keys with these numbers in one batch. */
  fill(numbers: readonly number[]): unknown
  get(key: Buffer): Value | Promise<Value>
  put(key: Buffer, value: Buffer): Promise<unknown>
  scan(start: Buffer, limit: number): AsyncIterable<{ value: Uint8Array }> | Iterable<{ value: Uint8Array }>
  close(): unknown
}

const [name, path] = process.argv.slice(2)
const batchKeys = 1000
const scanKeysMax = 100
/** The memory that the stores may use while they are filled. */
const fillBytes = 1024 * 2 ** 20

async function openOrbit(backend: 'mmap' | 'lsm_tree'): Promise<Database> {
  const { open } = await import('orbitkv')
  const store = await open(path, { backend, durability: 'none', deferUnsyncedWrites: true })
  return {
    fill: (numbers) =>
      numbers.reduce((batch, number) => batch.put(keyOf(number), valueOf(number)), store.batch()).commit(),
    get: (key) => store.getAsync(key),
    put: (key, value) => store.put(key, value),
    scan: (gte, limit) => store.rangeAsync({ gte, limit }),
    close: () => store.close(),
  }
}

async function openRocksdb(limitBytes: number): Promise<Database> {
  const { RocksDatabase } = await import('@harperfast/rocksdb-js')
  RocksDatabase.config({ blockCacheSize: Math.round(limitBytes / 8) })
  const db = RocksDatabase.open(path, {
    encoding: 'binary',
    keyEncoding: 'binary',
    writeBufferSize: Math.round(limitBytes / 16),
    maxWriteBufferNumber: 2,
    maxWriteBufferSizeToMaintain: 1,
    parallelismThreads: 2,
  })
  return {
    fill: (numbers) =>
      db.transaction((batch) => {
        for (const number of numbers) batch.putSync(keyOf(number), valueOf(number))
      }),
    get: (key) => db.getBinary(key) as Value | Promise<Value>,
    put: (key, value) => db.put(key, value),
    scan: (start, limit) => db.getRange({ start, limit }),
    close: () => db.close(),
  }
}

async function openLmdb(): Promise<Database> {
  const { open } = await import('lmdb')
  const unsynced = { noSync: true, noMetaSync: true, overlappingSync: false, noMemInit: true, noReadAhead: true }
  const db = open<Buffer, Buffer>({
    path: `${path}/data.mdb`,
    keyEncoding: 'binary',
    encoding: 'binary',
    mapSize: 2 ** 36,
    ...unsynced,
  })
  return {
    fill: (numbers) =>
      db.transactionSync(() => {
        for (const number of numbers) db.putSync(keyOf(number), valueOf(number))
      }),
    get: (key) => db.prefetch([key]).then(() => db.getBinary(key)),
    put: (key, value) => db.put(key, value),
    scan: (start, limit) => db.getRange({ start, limit }),
    close: () => db.close(),
  }
}

function openDatabase(limitBytes: number): Promise<Database> {
  if (name === 'mmap' || name === 'lsm_tree') return openOrbit(name)
  return name === 'lmdb-js' ? openLmdb() : openRocksdb(limitBytes)
}

let database: Database
let inserted = 0
// Runs on kept stores must not repeat each other's keys.
const random = new Random(process.pid)

async function operate({ read, write, writeShare }: Mix, number: number, keys: number): Promise<void> {
  if (random.uint32() < writeShare * 2 ** 32) {
    const written = write === 'insert' ? keys + inserted++ : number
    await database.put(keyOf(written), valueOf(written))
  } else if (read === 'get') {
    const value = await database.get(keyOf(number))
    if (value === undefined || valueOf(number).compare(value) !== 0)
      throw new Error(`key ${number} has the wrong value`)
  } else {
    let bytes = 0
    const limit = random.between(1, scanKeysMax)
    const entries = database.scan(keyOf(number), limit)
    if (Symbol.iterator in entries) for (const { value } of entries) bytes += value.length
    else for await (const { value } of entries) bytes += value.length
    if (bytes === 0 || bytes > limit * valueBytes) throw new Error(`the scan from key ${number} has ${bytes} bytes`)
  }
}

serveSteps({
  async fill(keys: number) {
    database = await openDatabase(fillBytes)
    for (let from = 0; from < keys; from += batchKeys) {
      await database.fill(Array.from({ length: Math.min(batchKeys, keys - from) }, (_, i) => from + i))
    }
    await database.close()
  },
  async import() {
    if (name === 'lsm_tree') await import('@orbitkv/engine-lsm')
    await import({ 'lmdb-js': 'lmdb', 'rocksdb-js': '@harperfast/rocksdb-js' }[name] ?? 'orbitkv')
  },
  async open(limitBytes: number) {
    database = await openDatabase(limitBytes)
  },
  async run({ mix, distribution, keys, inFlight, ms }: Run): Promise<Ran> {
    const choose = chooser(distribution, keys, random)
    const startMs = performance.now()
    let operations = 0
    const client = async (): Promise<void> => {
      for (; performance.now() < startMs + ms; operations++) await operate(mix, choose(), keys)
    }
    await Promise.all(Array.from({ length: inFlight }, client))
    return { operations, seconds: (performance.now() - startMs) / 1000 }
  },
  async close() {
    await database.close()
  },
})
