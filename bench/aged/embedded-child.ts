/**
 * One embedded workload on one store, in its own process so that memory is attributable. Prints its result as JSON.
 * Arguments: `lmdb` or the module to import OrbitKV from, the workload, its size.
 */

import { setImmediate } from 'node:timers/promises'
import { Random } from '@orbitkv/base'
import { residentMemory } from '../harness/process-stats.ts'
import { median } from '../harness/statistics.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { age, hotKeys, players, stepOperations, type WorkloadName } from './ageing.ts'

interface Database {
  get(key: Buffer): Uint8Array | undefined
  put(key: Buffer, value: Buffer): unknown
  delete(key: Uint8Array): unknown
  /** One atomic commit. */
  write(deletes: Buffer[], puts: Buffer[], value: Buffer): unknown
  scan(from: Buffer, limit: number): Iterable<{ key: Uint8Array; value: Uint8Array }>
  close(): Promise<void>
}

async function openOrbit(module: string, path: string): Promise<Database> {
  const { open }: typeof import('orbitkv') = await import(module)
  const store = await open(path, { durability: 'none' })
  return {
    get: (key) => store.get(key),
    put: (key, value) => store.put(key, value),
    delete: (key) => store.delete(key),
    write(deletes, puts, value) {
      const batch = store.batch()
      for (const key of deletes) batch.delete(key)
      for (const key of puts) batch.put(key, value)
      return batch.commit()
    },
    scan: (gte, limit) => store.range({ gte, limit }),
    close: () => store.close(),
  }
}

async function openLmdb(path: string): Promise<Database> {
  const { open } = await import('lmdb')
  const tuning = { noSync: true, noMetaSync: true, overlappingSync: false, noMemInit: true, mapSize: 2 ** 32 }
  const database = open<Buffer, Uint8Array>({
    path: `${path}/data.mdb`,
    keyEncoding: 'binary',
    encoding: 'binary',
    ...tuning,
  })
  return {
    get: (key) => database.getBinary(key),
    put: (key, value) => database.putSync(key, value),
    delete: (key) => database.removeSync(key),
    write: (deletes, puts, value) =>
      database.transactionSync(() => {
        for (const key of deletes) database.removeSync(key)
        for (const key of puts) database.putSync(key, value)
      }),
    scan: (start, limit) => database.getRange({ start, limit }),
    close: () => database.close(),
  }
}

const [module = '', workload = '', sizeText] = process.argv.slice(2)
const size = Number(sizeText)
const { path } = temporaryFolder('orbit-aged-')
const open = (): Promise<Database> => (module === 'lmdb' ? openLmdb(path) : openOrbit(module, path))
let database = await open()
const random = new Random(1)
const [small, large] = [Buffer.alloc(100, 1), Buffer.alloc(1000, 1)]
const lowest = keyOf(0, 0)
const scores = new Uint32Array(players)
const nowNs = (): number => performance.now() * 1e6
const scattered = (i: number): Buffer => keyOf(Math.imul(i, 0x9e3779b1) >>> 0, i)

function keyOf(high: number, low: number): Buffer {
  const key = Buffer.allocUnsafe(8)
  key.writeUInt32BE(high, 0)
  key.writeUInt32BE(low, 4)
  return key
}

function countScan(from: Buffer, limit: number): number {
  let count = 0
  for (const { key, value } of database.scan(from, limit)) if (key.length === 8 && value[0] === 1) count++
  return count
}

const operations: Record<WorkloadName, (i: number) => unknown> = {
  queue(i) {
    if (i % 2 === 0) return database.put(keyOf(1, i), small)
    const [job] = database.scan(lowest, 1)
    if (job === undefined) throw new Error('the queue lost a job')
    return database.delete(job.key)
  },
  leaderboard(i) {
    if (i % 2 === 1) return countScan(lowest, 10)
    const player = random.below(players)
    const before = keyOf(scores[player], player)
    scores[player] = scores[player] + 1 + random.below(1000)
    return database.write([before], [keyOf(scores[player], player)], small)
  },
  'hot keys': (i) => database.put(keyOf(1, i % hotKeys), large),
}

async function fill(pick: (i: number) => number): Promise<void> {
  for (let first = 0; first < size; first += 1000) {
    await database.write(
      [],
      Array.from({ length: 1000 }, (_, i) => scattered(pick(first + i))),
      small,
    )
    await setImmediate()
  }
}

/** The median of five passes over all keys, after one that warms them. */
function warmGetNs(): number {
  const passes = Array.from({ length: 6 }, () => {
    const startNs = nowNs()
    for (let i = 0; i < size; i++) {
      if (database.get(scattered((i * 7919) % size)) === undefined) throw new Error('a key is missing')
    }
    return (nowNs() - startNs) / size
  })
  return median(passes.slice(1))
}

async function measure(): Promise<object> {
  if (workload === 'get') {
    await fill((i) => i)
    const writtenNs = warmGetNs()
    await database.close()
    database = await open()
    return { writtenNs, reopenedNs: warmGetNs() }
  }
  if (workload === 'scan') {
    await fill((i) => i)
    await fill(() => random.below(size))
    const startNs = nowNs()
    let entries = 0
    while (entries < 2 * size) entries += countScan(scattered(random.below(size)), 1000)
    return { entryNs: (nowNs() - startNs) / entries }
  }
  const operation = operations[workload as WorkloadName]
  const step = async (first: number): Promise<void> => {
    for (let i = first; i < first + stepOperations; i++) await operation(i)
    await setImmediate()
  }
  return { ...(await age(size, step, nowNs)), privateBytes: residentMemory(process.pid).anonymousBytes }
}

console.log(JSON.stringify(await measure()))
await database.close()
