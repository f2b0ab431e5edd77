/**
 * Compares OrbitKV with redis-server in operations per second of server CPU time. The server and the generator
 * (redis-benchmark) each have a core, and the two servers alternate in every test of every round.
 *
 * CPU time is used instead of elapsed time because the generator is the bottleneck at pipelines of 16 or more. Deferred work
 * such as compaction may fall into another test or the other server's turn, so the total CPU time over all rounds is
 * reported too.
 */

import { execFile } from 'node:child_process'
import { basename } from 'node:path'
import { promisify } from 'node:util'
import { MiB } from '@orbitkv/base'
import { folderDiskBytes } from '../harness/folders.ts'
import { outputOf } from '../harness/machine.ts'
import { cpuSeconds, residentMemory } from '../harness/process-stats.ts'
import type { Comparison, Figure, Findings, Grid } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import type { RunningServer } from './servers.ts'
import { both, clientCount, generatorCore, inRoundOrder, serverCore, withServers } from './with-servers.ts'

const run = promisify(execFile)
/** A call of redis-benchmark that takes longer has hung. */
const generatorDeadlineMs = 120_000
/** Operations of each test before the measured rounds, for the JIT compiler. */
const warmUpOperationsMax = 200_000

export interface Test {
  /** The test's name in redis-benchmark. */
  readonly command: 'get' | 'set' | 'incr' | 'hset' | 'lpush' | 'sadd' | 'zadd'
  readonly pipeline: number
  /** Operations per round. */
  readonly operations: number
  readonly target?: number
}

/** Tests that share servers and data. */
export interface Suite {
  readonly part: string
  /** The prefix of its row names. */
  readonly title?: string
  readonly valueBytes: number
  readonly durable?: boolean
  readonly redisLogs?: boolean
  readonly tls?: boolean
  readonly tests: readonly Test[]
}

export interface PartOptions {
  readonly keys: number
  readonly rounds: number
  /** A factor applied to the length of each test. */
  readonly scale: number
  /** The path of valkey-server, if throughput is compared with it instead of redis-server. */
  readonly valkey?: string
  readonly note: (text: string) => void
}

export async function runSuite(suite: Suite, options: PartOptions): Promise<Findings> {
  const { part, title, valueBytes, durable = false, redisLogs = false, tls = false, tests } = suite
  const { keys, rounds, scale, note, valkey } = options
  const peer = valkey ?? 'redis-server'
  const samples = new Samples()
  const settings = await withServers(both, { keys, valueBytes, durable, redisLogs, tls, peer }, async (servers) => {
    note(`${part}${title === undefined ? '' : `, ${title}`}: warming up`)
    const load = { keys, valueBytes, tls }
    for (const test of tests) {
      const operations = Math.min(warmUpOperationsMax, test.operations) * scale
      for (const server of servers) await generate(server, { ...test, operations }, load)
    }
    // Discard the stalls caused by filling and warming up.
    for (const server of servers) await server.longestStallMs()
    const secondsBefore = servers.map(({ pid }) => cpuSeconds(pid))
    for (let round = 0; round < rounds; round++) {
      note(`${part}${title === undefined ? '' : `, ${title}`}: round ${round + 1} of ${rounds}`)
      for (const test of tests) {
        for (const server of inRoundOrder(servers, round)) {
          await measure(
            server,
            `${nameOf(suite, test)}`,
            { ...test, operations: test.operations * scale },
            load,
            samples,
          )
        }
      }
    }
    for (const [i, server] of servers.entries()) recordUsage(samples, server, secondsBefore[i])
    return Object.fromEntries(
      servers.map(({ name, settings }) => [
        `${name === 'orbit' ? 'orbit serve' : 'redis-server'}, ${durable ? 'durable' : redisLogs ? 'with a log' : 'not durable'}`,
        settings,
      ]),
    )
  })
  return {
    settings: {
      [`${part}, load`]: `redis-benchmark -c ${clientCount} -r ${keys}, all ${keys} keys preloaded; server on core ${serverCore}, generator on core ${generatorCore}`,
      'versions of Redis': `${basename(peer)} ${versionOf(peer)}, redis-benchmark ${versionOf('redis-benchmark')}`,
      ...settings,
    },
    ...summarize(suite, samples, valkey === undefined ? 'redis' : 'valkey'),
  }
}

function versionOf(tool: string): string {
  const text = outputOf(tool, ['--version'])
  return /(?:v=|redis-benchmark )(\S+)/.exec(text)?.[1] ?? text
}

interface Load {
  readonly keys: number
  readonly valueBytes: number
  readonly tls: boolean
}

async function measure(server: RunningServer, name: string, test: Test, load: Load, samples: Samples): Promise<void> {
  const before = cpuSeconds(server.pid)
  const { perSecond, longestMs } = await generate(server, test, load)
  const cpu = cpuSeconds(server.pid) - before
  samples.add(`${name} ${server.name}`, Math.round(test.operations) / cpu)
  samples.add(`${name}, wall clock ${server.name}`, perSecond)
  samples.add(`${name} longest reply ${server.name}`, longestMs)
  const stallMs = await server.longestStallMs()
  if (stallMs !== undefined) samples.add(`${name} stall`, stallMs)
}

interface Generated {
  readonly perSecond: number
  /** The longest reply latency. */
  readonly longestMs: number
}

/** Runs redis-benchmark and returns its measurements. */
async function generate(server: RunningServer, test: Test, load: Load): Promise<Generated> {
  const { command, pipeline, operations } = test
  const { keys, valueBytes, tls } = load
  const endpoint =
    tls && server.tls !== undefined
      ? ['-p', server.tls.port, '--tls', '--cacert', server.tls.authorityFile]
      : ['-p', server.port]
  const work = [
    '-c',
    clientCount,
    '-d',
    valueBytes,
    '-r',
    keys,
    '-n',
    Math.round(operations),
    '-P',
    pipeline,
    '-t',
    command,
  ]
  const args = ['-c', generatorCore, 'redis-benchmark', ...endpoint, ...work, '--csv', '--precision', 3].map(String)
  const { stdout } = await run('taskset', args, { timeout: generatorDeadlineMs })
  // "test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms","max_latency_ms"
  const row = new RegExp(`^"${command}.*`, 'im')
    .exec(stdout)?.[0]
    .split(',')
    .map((cell) => Number(cell.slice(1, -1)))
  const [, perSecond = Number.NaN, , , , , , longestMs = Number.NaN] = row ?? []
  if (Number.isNaN(perSecond + longestMs))
    throw new Error(`redis-benchmark printed no results for ${command}: ${stdout.trim()}`)
  return { perSecond, longestMs }
}

function nameOf({ title }: Suite, { command, pipeline }: Test): string {
  return `${title === undefined ? '' : `${title} `}${command.toUpperCase()} -P ${pipeline}`
}

function recordUsage(samples: Samples, { name, pid, folder }: RunningServer, secondsBefore: number): void {
  const { allBytes, anonymousBytes } = residentMemory(pid)
  samples.add(`resident ${name}`, allBytes / MiB)
  samples.add(`anonymous ${name}`, anonymousBytes / MiB)
  samples.add(`disk ${name}`, folderDiskBytes(folder) / MiB)
  samples.add(`processor ${name}`, cpuSeconds(pid) - secondsBefore)
}

function summarize(suite: Suite, samples: Samples, other: string): Pick<Findings, 'comparisons' | 'figures' | 'grids'> {
  const { part, title, durable = false, tests } = suite
  const compare = (name: string, unit: string, extra: { readonly target?: number }): Comparison => {
    const sides = { ours: `${name} orbit`, theirs: `${name} redis` }
    return samples.compare({ part, other, name, unit, lessIsBetter: false, ...sides, ...extra })
  }
  const figure = (name: string, what: string, unit = 'MiB'): Figure => ({
    part,
    name: title === undefined ? name : `${name}, ${title}`,
    unit,
    ours: median(samples.of(`${what} orbit`)),
    theirs: median(samples.of(`${what} redis`)),
    other,
  })
  return {
    comparisons: [
      ...tests.map((test) =>
        compare(nameOf(suite, test), 'ops/CPU-s', test.target === undefined ? {} : { target: test.target }),
      ),
      ...tests.map((test) => compare(`${nameOf(suite, test)}, wall clock`, 'ops/s', {})),
    ],
    figures: [
      figure('resident memory afterwards, including log pages', 'resident'),
      figure('of which anonymous', 'anonymous'),
      figure('disk usage afterwards', 'disk'),
      figure('total CPU time, including between tests', 'processor', 's'),
    ],
    grids: durable ? [stalls(suite, samples)] : [],
  }
}

function stalls(suite: Suite, samples: Samples): Grid {
  const metrics = ['stall', 'longest reply orbit', 'longest reply redis']
  return {
    part: suite.part,
    title: 'Maximum over all rounds, ms',
    columns: ['OrbitKV loop stall', 'OrbitKV reply', 'Redis reply'],
    rows: suite.tests.map((test) => {
      const name = nameOf(suite, test)
      return { name, values: metrics.map((what) => Math.max(...samples.of(`${name} ${what}`))) }
    }),
  }
}
