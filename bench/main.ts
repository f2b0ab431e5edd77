/**
 * The benchmark runner: `npm run bench -- NAME [options]`. Each benchmark answers one question. This file lists them, parses
 * their shared options and prints the report.
 *
 * The contestants of a comparison must run in one invocation, in alternating rounds, so that background load affects both
 * equally. docs/performance.md gives each result with the command that measured it.
 */

import { parseArgs } from 'node:util'
import { actors } from './actors/main.ts'
import { aged } from './aged/main.ts'
import { application } from './application/main.ts'
import { atOnce } from './at-once/main.ts'
import { backends } from './backends/main.ts'
import { backup } from './backup/main.ts'
import { cluster } from './cluster/main.ts'
import { cold } from './cold/main.ts'
import { engines } from './engines/main.ts'
import { etcd } from './etcd/main.ts'
import type { Bench, BenchOptions } from './harness/bench.ts'
import { describeMachine } from './harness/machine.ts'
import { formatJson, formatReport, meetsEveryTarget, type Report } from './harness/report.ts'
import { http } from './http/main.ts'
import { importing } from './import/main.ts'
import { orders } from './orders/main.ts'
import { overload } from './overload/main.ts'
import { redis } from './redis/main.ts'
import { release } from './release/main.ts'
import { size } from './size/main.ts'
import { start } from './start/main.ts'
import { steady } from './steady/main.ts'
import { store } from './store/main.ts'

const benches: readonly Bench[] = [
  application,
  engines,
  backends,
  store,
  cold,
  size,
  start,
  importing,
  backup,
  redis,
  aged,
  steady,
  http,
  etcd,
  cluster,
  atOnce,
  overload,
  actors,
  orders,
  release,
]

const usage = `usage: npm run bench -- NAME [options]

${benches.map(({ name, question }) => `  ${name.padEnd(12)} ${question}`).join('\n')}

  --quick        fewer keys and rounds, for a quick check
  --keys N       keys in the data set
  --rounds N     rounds of each comparison; medians are taken over them
  --part A,B     run only these parts (${benches.map(({ name, parts }) => `${name}: ${parts.join(', ')}`).join('; ')})
  --peers A,B    compare only with these peers (${benches.flatMap(({ name, peers }) => (peers === undefined ? [] : [`${name}: ${peers.join(', ')}`])).join('; ')})
  --rate N       requests per second (cluster: latency, mixed; steady)
  --seconds N    duration of each measurement (cluster: mixed, region; steady; overload)
  --floor LINE   command that starts a node of a baseline quorum log (cluster: writes, latency; see bench/cluster/floor.ts)
  --release REF  commit or checkout to compare with, instead of the last release (release), or to measure (application)
  --json         print the report as JSON on standard output; progress goes to standard error
  --help         print this help

Exit code: 0 when every target is met, 1 when one is not, 2 for a usage error.`

async function main(args: string[]): Promise<number> {
  const { values, positionals } = readArguments(args)
  if (values.help === true) {
    console.log(usage)
    return 0
  }
  const bench = benches.find(({ name }) => name === positionals[0])
  if (bench === undefined || positionals.length > 1) throw new UsageError('expected the name of one benchmark')
  const parts = values.part?.split(',')
  for (const part of parts ?? []) {
    if (!bench.parts.includes(part)) {
      throw new UsageError(`${bench.name} has no part ${part}; it has ${bench.parts.join(', ')}`)
    }
  }
  const { keys, rounds, rate, seconds, floor, quick = false } = values
  const peers = values.peers?.split(',')
  for (const peer of peers ?? []) {
    if (bench.peers?.includes(peer) !== true) {
      throw new UsageError(`${bench.name} has no peer ${peer}; it has ${bench.peers?.join(', ') ?? 'none to choose'}`)
    }
  }
  const options: BenchOptions = {
    quick,
    ...(keys === undefined ? {} : { keys: wholeNumber('--keys', keys, bench.keysMin) }),
    ...(rounds === undefined ? {} : { rounds: wholeNumber('--rounds', rounds, 1) }),
    ...(rate === undefined ? {} : { rate: wholeNumber('--rate', rate, 1) }),
    ...(seconds === undefined ? {} : { seconds: wholeNumber('--seconds', seconds, 1) }),
    ...(floor === undefined ? {} : { floor }),
    ...(values.release === undefined ? {} : { release: values.release }),
    ...(parts === undefined ? {} : { parts }),
    ...(peers === undefined ? {} : { peers }),
    // Prefixed with the elapsed time, to show which steps are slow.
    note: (text) => process.stderr.write(`${(performance.now() / 1000).toFixed(0).padStart(5)} s  ${text}\n`),
  }
  const standard = !quick && [keys, rounds, peers, rate, seconds].every((option) => option === undefined)
  const startedAt = new Date().toISOString()
  const findings = await bench.run(options)
  const report: Report = {
    bench: bench.name,
    reportVersion: 1,
    startedAt,
    command: `npm run bench -- ${args.filter((argument) => argument !== '--json').join(' ')}`,
    standard,
    ...(bench.note === undefined ? {} : { note: bench.note }),
    machine: describeMachine(),
    ...findings,
  }
  console.log(values.json === true ? formatJson(report) : formatReport(report))
  return meetsEveryTarget(report) ? 0 : 1
}

class UsageError extends Error {}

function readArguments(args: string[]) {
  try {
    return parseArgs({
      args,
      allowPositionals: true,
      options: {
        quick: { type: 'boolean' },
        keys: { type: 'string' },
        rounds: { type: 'string' },
        rate: { type: 'string' },
        seconds: { type: 'string' },
        floor: { type: 'string' },
        release: { type: 'string' },
        part: { type: 'string' },
        peers: { type: 'string' },
        json: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    })
  } catch (error) {
    throw new UsageError(error instanceof Error ? error.message : String(error))
  }
}

function wholeNumber(name: string, text: string, min: number): number {
  const value = Number(text)
  if (!Number.isSafeInteger(value) || value < min) throw new UsageError(`${name} must be an integer of at least ${min}`)
  return value
}

try {
  process.exitCode = await main(process.argv.slice(2))
} catch (error) {
  if (!(error instanceof UsageError)) throw error
  console.error(`error: ${error.message}\n\n${usage}`)
  process.exitCode = 2
}
