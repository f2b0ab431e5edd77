/**
 * Runs YCSB through the client on three nodes, each of which holds more data than its memory limit. It fails on a wrong
 * value, on a node that ends, and if the event loops did more than 2% of the reading. Needs root and etcd.
 *
 *   npm run test:ycsb -- [--package node_modules/orbitkv] [--backend mmap] [--keys 600000] [--memory-mib 384] [--seconds 10]
 *
 * With --package, the nodes are those of an installed package. The data goes in TMPDIR.
 */

import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { MiB, Random } from '@orbitkv/base'
import { Durations } from '@orbitkv/metrics'
import { type Client, connect } from 'orbitkv/client'
import { chooser, keyOf, valueBytes, valueOf } from '../../bench/cold/data.ts'
import { diskBytesRead, makeColdGroup } from '../../bench/cold/limits.ts'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'

const { values: options } = parseArgs({
  options: {
    package: { type: 'string' },
    backend: { type: 'string', default: 'mmap' },
    keys: { type: 'string', default: '600000' },
    'memory-mib': { type: 'string', default: '384' },
    seconds: { type: 'string', default: '10' },
  },
})
const keys = Number(options.keys)
const limitBytes = Number(options['memory-mib']) * MiB
const runMs = 1000 * Number(options.seconds)
assert.ok(keys * valueBytes > limitBytes, '--keys, of 1 KB each, must exceed --memory-mib')
assert.ok(runMs > 0, '--seconds must be a positive number')
assert.ok(!missingEtcd, String(missingEtcd))

const inFlight = 64
const fillBatchKeys = 2000
const scanKeysMax = 100
const loopShareMax = 0.02
const random = new Random(1)
let inserted = 0

async function read(db: Client, number: number): Promise<void> {
  const value = await db.get(keyOf(number))
  assert.ok(value !== undefined && valueOf(number).equals(value), `key ${number} has the wrong value`)
}

async function scan(db: Client, number: number): Promise<void> {
  const { entries } = await db.page({ gte: keyOf(number), limit: random.between(1, scanKeysMax) })
  assert.ok(valueOf(number).equals(entries[0].value), `the scan from key ${number} has the wrong value`)
}

const update = (db: Client, number: number): Promise<unknown> => db.put(keyOf(number), valueOf(number))
const insert = (db: Client): Promise<unknown> => update(db, keys + inserted++)

const workloads: Record<string, (db: Client, number: number) => Promise<unknown>> = {
  C: read,
  B: (db, number) => (random.chance(20) ? update(db, number) : read(db, number)),
  A: (db, number) => (random.chance(2) ? update(db, number) : read(db, number)),
  E: (db, number) => (random.chance(20) ? insert(db) : scan(db, number)),
}

/** The bytes that the nodes have read from disk, and their event loops alone. */
function diskReads({ nodes }: TestCluster): { all: number; loops: number } {
  const sum = (bytesOf: (pid: number) => number): number => nodes.reduce((total, { pid }) => total + bytesOf(pid!), 0)
  return { all: sum((pid) => diskBytesRead(pid)), loops: sum((pid) => diskBytesRead(pid, pid)) }
}

async function run(db: Client, operate: (typeof workloads)[string], choose: () => number): Promise<Durations> {
  const latencies = new Durations()
  const endMs = performance.now() + runMs
  async function client(): Promise<void> {
    for (let startedMs = performance.now(); startedMs < endMs; startedMs = performance.now()) {
      await operate(db, choose())
      latencies.add(1000 * (performance.now() - startedMs))
    }
  }
  await Promise.all(Array.from({ length: inFlight }, client))
  return latencies
}

const launcher = options.package && resolve(options.package, 'tools/package/orbit.mjs')
const cluster = new TestCluster({ after() {} }, { env: { ORBIT_PERSISTENCE_BACKEND: options.backend } })
const groups = [0, 1, 2].map(() => makeColdGroup(limitBytes, cluster.directory))
const cleanUp = (): Promise<void> =>
  cluster.close().then(() => groups.splice(0).forEach((group) => void group.remove()))
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void cleanUp().then(() => process.exit(1)))
try {
  await cluster.start((index) => ({ wrapper: groups[index].enter([]), ...(launcher && { launcher, nodeFlags: [] }) }))
  const db = await connect(
    cluster.nodes.map(({ url }) => url),
    { timeout: 60_000 },
  )
  for (let first = 0; first < keys; first += fillBatchKeys) {
    await Promise.all(Array.from({ length: Math.min(fillBatchKeys, keys - first) }, (_, i) => update(db, first + i)))
  }
  console.log(`${keys} keys on each of three nodes with ${limitBytes / MiB} MiB, ${options.backend}`)
  const start = diskReads(cluster)
  for (const [name, operate] of Object.entries(workloads)) {
    for (const distribution of ['uniform', 'zipfian'] as const) {
      const before = diskReads(cluster)
      const latencies = await run(db, operate, chooser(distribution, keys, random))
      const { all, loops } = diskReads(cluster)
      const [p50, p99] = [0.5, 0.99].map((share) => (latencies.quantile(share) / 1000).toFixed(1))
      const [allMiB, loopsMiB] = [all - before.all, loops - before.loops].map((bytes) => (bytes / MiB).toFixed(1))
      console.log(
        `${name} ${distribution}: ${Math.round((1000 * latencies.count) / runMs)} operations/s, p50 ${p50} ms, ` +
          `p99 ${p99} ms; read ${allMiB} MiB, ${loopsMiB} MiB of it on the loops`,
      )
    }
  }
  await db.close()
  const { all, loops } = diskReads(cluster)
  const share = (loops - start.loops) / (all - start.all)
  assert.ok(share < loopShareMax, `the event loops did ${(100 * share).toFixed(1)}% of the reading`)
  await cluster.untilHealthy()
} catch (error) {
  for (const { id, output } of cluster.nodes) console.error(`${id}:\n${output.slice(-1500)}`)
  throw error
} finally {
  await cleanUp()
}
