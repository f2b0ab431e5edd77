/**
 * `npm run test:soak`: the churn of the ageing test on a real server in a cgroup of 1 GiB. It prints the median use of
 * each minute, and fails unless memory, descriptors and mappings are level after the warm-up. It needs Linux and root.
 */

import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { HeapInfo, HeapSpaceInfo } from 'node:v8'
import { GiB, KiB, MiB, minute, second } from '@orbitkv/base'
import { rpc } from '@orbitkv/etcd'
import { GrpcClient } from '@orbitkv/grpc'
import { Redis } from 'ioredis'
import { actorsOf, connect } from 'orbitkv/client'
import { type ConnectedOrders, connectOrders } from 'orbitkv/orders'
import { makeMemoryGroup } from '../../bench/harness/memory-group.ts'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { type Listeners, type Server, startServer } from '../support/orbit.ts'
import { Job } from './actors.ts'
import { type Clients, churn, populate } from './churn.ts'

type Sample = Record<string, number>

const { values: options } = parseArgs({
  options: {
    minutes: { type: 'string', default: '45' },
    rounds: { type: 'string', default: '6' },
    backend: { type: 'string', default: 'mmap' },
  },
})
const minutes = Number(options.minutes)
const roundsPerSecond = Number(options.rounds)
/** Receipts are kept for ten minutes, and the console's samples for fifteen. */
const warmUpMinutes = 20
/**
 * V8 compiles a function after a number of calls, so at a steady rate its code would grow for over an hour. The warm-up
 * therefore starts with a burst. The server returns the burst's memory, which would otherwise hide a leak.
 */
const burst = { minutes: 10, factor: 4 }
const growthPerMinuteMax: Sample = { privateMiB: 0.25, actorsMiB: 0.25, descriptors: 0.25, mappedFiles: 0.25 }
/** Short retentions and small files, so that the run goes through many cycles of each kind of upkeep. */
const settings = {
  ORBIT_PERSISTENCE_BACKEND: options.backend,
  ORBIT_PERSISTENCE_LSM_TREE_MEMTABLE_SIZE_MB: '8',
  ORBIT_SERVER_SHARDS: '2',
  ORBIT_STORE_HISTORY_MS: '10s',
  ORBIT_STORE_SEGMENT_BYTES: '2MiB',
  ORBIT_STORE_GARBAGE_BYTES_MIN: '4MiB',
  ORBIT_STORE_CHECKPOINT_BYTES: '8MiB',
  ORBIT_ETCD_RETENTION_MS: '10s',
  ORBIT_BACKUP_TARGET: 'backups',
  ORBIT_BACKUP_ARCHIVE_EVERY: '10s',
  ORBIT_BACKUP_INCREMENTAL_EVERY: '2m',
  ORBIT_ACTORS_RUN_RETENTION: '10s',
  ORBIT_ACTORS_MODULE: join(import.meta.dirname, 'actors.ts'),
  ORBIT_ORDERS_FILE: 'orders.toml',
  ORBIT_ORDERS_PORT: '0',
  ORBIT_HTTP_PORT: '0',
  ORBIT_ETCD_PORT: '0',
}
const ordersFile = `events_kept = 1000
receipts_kept = "1m"
instruments."*" = { tick = "1", lot = "1" }
archive = { parquet = "archive", merge_interval = "1m" }
`

assert.ok(minutes >= warmUpMinutes + 5, `--minutes must be at least ${warmUpMinutes + 5}`)
const group = makeMemoryGroup(1 * GiB, `orbit-soak-${process.pid}`)
if ('problem' in group) throw new Error(group.problem)
const folder = mkdtempSync(join(tmpdir(), 'orbit-soak-'))
let server: Server | undefined
try {
  writeFileSync(join(folder, 'orders.toml'), ordersFile)
  const probed = [...sourceFlags, `--import=${import.meta.resolve('./memory-probe.ts')}`]
  server = await startServer([], { folder, env: settings, wrapper: group.enter([]), nodeFlags: probed })
  assertLevel((await soak(server)).slice(warmUpMinutes))
} finally {
  process.stderr.write((await server?.stop())?.stderr ?? '')
  rmSync(folder, { recursive: true })
  group.remove()
}

/** Returns one sample for each minute. The clients connect anew each minute, since connections have identities too. */
async function soak({ listeners, pid }: Server): Promise<Sample[]> {
  const rows: Sample[] = []
  let rounds = 0
  while (rows.length < minutes) {
    const clients = await connectAll(listeners)
    const samples: Sample[] = []
    try {
      if (rounds === 0) await populate(clients)
      for (const endMs = performance.now() + minute; performance.now() < endMs; ) {
        const round = (): Promise<void> => churn(clients, { number: ++rounds, overwriteBytes: 64 * KiB })
        const length = roundsPerSecond * (rows.length < burst.minutes ? burst.factor : 1)
        await Promise.all([sleep(second), ...Array.from({ length }, round)])
        samples.push({ minute: rows.length + 1, rounds, ...measure(pid) })
      }
    } finally {
      await clients.close()
    }
    const names = Object.keys(samples[0])
    const row = Object.fromEntries(names.map((name) => [name, median(samples.map((sample) => sample[name]))]))
    if (rows.push(row) === 1) console.log(names.join('  '))
    console.log(format(row, 1))
  }
  return rows
}

async function connectAll(listeners: Listeners): Promise<Clients & { close(): Promise<void> }> {
  const redis = new Redis(listeners.redis.url, { retryStrategy: () => null })
  const etcd = new GrpcClient(listeners.etcd.url)
  const client = await connect(listeners.http.url)
  const orders = (await connectOrders(listeners.orders.url)) as ConnectedOrders
  return {
    orders,
    redis: (...pipeline) => Promise.all(pipeline.map(([name, ...rest]) => redis.call(String(name), ...rest))),
    put: (key, value, options) => client.put(key, value, options),
    putAtomically: (keys, value, ttl) =>
      keys.reduce((batch, key) => batch.put(key, value, { ttl }), client.batch()).commit(),
    grantLease: (ttl) => client.leases.grant(ttl),
    issueToken: (ttl) => client.tokens.issue(['+get'], { ttl }),
    etcd: (operation, request) => etcd.call(rpc[operation] as typeof rpc.put, request),
    startJob: (id) => actorsOf(client).get(Job, id).start(),
    async close() {
      redis.disconnect()
      etcd.close()
      await Promise.all([client.close(), orders.close()])
    },
  }
}

/**
 * Private memory is the main thread's heap, which includes compiled code, and native memory. Native memory is all the
 * rest, including the archive thread's heap and V8's pools of free pages. External memory includes mapped files.
 */
function measure(pid: number): Sample {
  const read = (name: string): string => readFileSync(`/proc/${pid}/${name}`, 'utf8')
  const heap: HeapInfo & { spaces: HeapSpaceInfo[] } = JSON.parse(
    readFileSync(join(folder, `heap-${pid}.json`), 'utf8'),
  )
  const codeSpaces = heap.spaces.filter(({ space_name }) => /code|trusted/.test(space_name))
  const children = read(`task/${pid}/children`).match(/\d+/g) ?? []
  const [userTicks, systemTicks] = read('stat').split(') ')[1].split(' ').slice(11).map(Number)
  const privateMiB = privateMiBOf(pid)
  return {
    cpuSeconds: (userTicks + systemTicks) / 100,
    privateMiB,
    heapMiB: heap.total_physical_size / MiB,
    heapUsedMiB: heap.used_heap_size / MiB,
    codeMiB: codeSpaces.reduce((sum, space) => sum + space.physical_space_size, 0) / MiB,
    nativeMiB: privateMiB - heap.total_physical_size / MiB,
    externalMiB: heap.external_memory / MiB,
    actorsMiB: children.reduce((sum, child) => sum + privateMiBOf(Number(child)), 0),
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
    mappedFiles: read('maps').split(folder).length - 1,
  }
}

function privateMiBOf(pid: number): number {
  const [, kibibytes = 0] = /RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? []
  return (Number(kibibytes) * KiB) / MiB
}

/** The growth is the median slope between any two minutes (Theil-Sen), which the peaks of upkeep do not move. */
function assertLevel(rows: readonly Sample[]): void {
  const slopeOf = (name: string): number =>
    median(rows.flatMap((late, end) => rows.slice(0, end).map((early, at) => (late[name] - early[name]) / (end - at))))
  const growth = Object.fromEntries(Object.keys(rows[0]).map((name) => [name, slopeOf(name)]))
  console.log(`Growth in a minute, after the warm-up:\n${format(growth, 2)}`)
  for (const [name, max] of Object.entries(growthPerMinuteMax)) assert.ok(growth[name] <= max, `${name} grows`)
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1]
}

function format(sample: Sample, digits: number): string {
  return Object.entries(sample)
    .map(([name, value]) => String(Number(value.toFixed(digits))).padStart(name.length))
    .join('  ')
}
