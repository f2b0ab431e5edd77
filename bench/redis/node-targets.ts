/**
 * Compares one core with the targets for a 32-core node of the planner's `kv-100b-ops` preset: reads and writes per second, batches,
 * scans and latencies. Two of three commands are reads, and every write is synced before its reply. Latency depends largely on the
 * disk and the host, so redis-server runs the same load in alternating rounds as a baseline.
 */

import { RawClient } from '../../tests/redis/resp.ts'
import { type Findings, type Grid, joinFindings, type Limit } from '../harness/report.ts'
import { median } from '../harness/statistics.ts'
import {
  type ClientLoad,
  commandsPerSecondOf,
  type LoadResult,
  type Percentile,
  percentiles,
  runClients,
} from './clients.ts'
import type { RunningServer, ServerName } from './servers.ts'
import type { PartOptions } from './throughput.ts'
import { both, inRoundOrder, withServers } from './with-servers.ts'

const part = 'node'
const readPercent = 67
const valueBytes = 100
const targets = {
  readsPerSecond: 100_000,
  writesPerSecond: 50_000,
  batchedPerSecond: 1_000_000,
  scannedPerSecond: 100_000,
  scans: 1000,
}
/** Microseconds. */
const targetTimes: Readonly<Record<'reads' | 'writes', Readonly<Record<Percentile, number>>>> = {
  reads: { p50: 500, p95: 1000, p99: 2000, 'p99.9': 10_000 },
  writes: { p50: 2000, p95: 5000, p99: 10_000, 'p99.9': 50_000 },
}
const batchKeys = 100
const scanCount = 100
const seconds = 2

export async function nodeTargets({ keys, rounds, scale, note }: PartOptions): Promise<Findings> {
  note('node: the targets of the kv-100b-ops preset')
  return withServers(both, { keys, valueBytes, durable: true }, async (servers) => {
    const [server] = servers
    const load: ClientLoad = { pipeline: 1, readPercent, valueBytes, keys, seconds: seconds * scale }
    const run = (changed: Partial<ClientLoad> = {}) => repeat(rounds, () => runClients(server, { ...load, ...changed }))
    const single = await run()
    const pipelined = await run({ pipeline: 16 })
    const batched = median(
      (await run({ keysInCommand: batchKeys })).map((measured) => commandsPerSecondOf(measured) * batchKeys),
    )
    const scanned = median(await repeat(rounds, () => scan(server, seconds * scale)))
    const commandsPerSecond = median(single.map(commandsPerSecondOf)) / 2
    const halfPeak: Record<ServerName, LoadResult[]> = { orbit: [], redis: [] }
    for (let round = 0; round < rounds; round++) {
      for (const each of inRoundOrder(servers, round))
        halfPeak[each.name].push(await runClients(each, { ...load, commandsPerSecond }))
    }
    return joinFindings([
      {
        limits: [
          atLeast(`keys in batches of ${batchKeys}`, batched, targets.batchedPerSecond),
          atLeast(`keys from ${targets.scans} concurrent scans`, scanned, targets.scannedPerSecond),
          ...latencies(halfPeak.orbit),
        ],
        grids: [throughput({ 'one at a time': single, '-P 16': pipelined }), control(halfPeak.redis)],
      },
    ])
  })
}

async function repeat<Result>(times: number, run: () => Promise<Result>): Promise<Result[]> {
  const results: Result[] = []
  for (let i = 0; i < times; i++) results.push(await run())
  return results
}

function atLeast(name: string, value: number, bound: number): Limit {
  return { part, name, unit: 'keys/s', value, bound, isAtMost: false }
}

function latencies(measured: readonly LoadResult[]): Limit[] {
  return (['reads', 'writes'] as const).flatMap((kind) =>
    percentiles.map((percentile) => ({
      part,
      name: `${kind}, ${percentile}, at half the peak rate`,
      unit: 'µs',
      value: median(measured.map((each) => each[kind][percentile] ?? Number.NaN)),
      bound: targetTimes[kind][percentile],
      isAtMost: true,
    })),
  )
}

function control(measured: readonly LoadResult[]): Grid {
  const rows = latencies(measured).map(({ name, value }) => ({ name, values: [value] }))
  return { part, title: 'redis-server with appendfsync always, under the same load', columns: ['µs'], rows }
}

function throughput(loads: Readonly<Record<string, readonly LoadResult[]>>): Grid {
  return {
    part,
    title: `Throughput of one core; the preset's target for 32 cores is ${targets.readsPerSecond} reads/s and ${targets.writesPerSecond} writes/s`,
    columns: ['reads/s', 'writes/s', 'fraction of target'],
    rows: Object.entries(loads).map(([name, measured]) => {
      const reads = median(measured.map((each) => each.reads.count / each.seconds))
      const writes = median(measured.map((each) => each.writes.count / each.seconds))
      return { name, values: [reads, writes, (reads + writes) / (targets.readsPerSecond + targets.writesPerSecond)] }
    }),
  }
}

/** Keys per second returned by concurrent scans that advance in lockstep. A finished scan starts again. */
export async function scan({ port }: RunningServer, forSeconds: number): Promise<number> {
  const client = await RawClient.connect(port)
  let cursors = Array<string>(targets.scans).fill('0')
  let found = 0
  const startMs = performance.now()
  let tookMs = 0
  while (tookMs < forSeconds * 1000) {
    const replies = await client.pipeline(cursors.map((cursor) => ['SCAN', cursor, 'COUNT', scanCount]))
    cursors = replies.map((reply) => {
      const [cursor, page] = 'array' in reply ? reply.array : []
      if (cursor === undefined || !('bulk' in cursor) || page === undefined || !('array' in page)) {
        throw new Error(`unexpected reply: ${JSON.stringify(reply)}`)
      }
      found += page.array.length
      return cursor.bulk
    })
    tookMs = performance.now() - startMs
  }
  client.close()
  return (found * 1000) / tookMs
}
