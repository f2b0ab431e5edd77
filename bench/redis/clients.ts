/** Runs the load generator `clients.c` and returns its measurements. */

import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { compile } from '../harness/compile.ts'
import type { RunningServer } from './servers.ts'
import { clientCount, generatorCore } from './with-servers.ts'

const run = promisify(execFile)
const file = (name: string): string => fileURLToPath(new URL(name, import.meta.url))
/** Allowed in addition to the planned duration. */
const deadlineMs = 60_000

export interface ClientLoad {
  readonly pipeline: number
  readonly keysInCommand?: number
  readonly readPercent: number
  readonly valueBytes: number
  readonly keys: number
  /** 0: as fast as the server answers. */
  readonly commandsPerSecond?: number
  readonly seconds: number
}

/** The reported latency percentiles. */
export const percentiles = ['p50', 'p95', 'p99', 'p99.9'] as const
export type Percentile = (typeof percentiles)[number]

/** The count and the latencies in microseconds of either reads or writes. */
export type Times = { readonly count: number } & Readonly<Partial<Record<Percentile | 'longest', number>>>

export interface LoadResult {
  readonly seconds: number
  /** The part of `seconds` during which the generator was descheduled. */
  readonly descheduledSeconds: number
  readonly reads: Times
  readonly writes: Times
}

export async function runClients(server: RunningServer, load: ClientLoad): Promise<LoadResult> {
  const { pipeline, keysInCommand = 1, readPercent, valueBytes, keys, commandsPerSecond = 0, seconds } = load
  const what = [
    server.port,
    clientCount,
    pipeline,
    keysInCommand,
    readPercent,
    valueBytes,
    keys,
    commandsPerSecond,
    seconds,
  ]
  const args = ['-c', generatorCore, program(), ...what].map(String)
  const { stdout } = await run('taskset', args, { timeout: seconds * 1000 + deadlineMs })
  return JSON.parse(stdout) as LoadResult
}

export function commandsPerSecondOf({ seconds, reads, writes }: LoadResult): number {
  return (reads.count + writes.count) / seconds
}

function program(): string {
  const source = file('clients.c')
  const built = compile({
    path: file('build/clients'),
    sources: [source],
    compiler: 'gcc',
    flags: ['-lm'],
    debian: 'gcc libc6-dev',
  })
  if ('missing' in built) throw new Error(built.missing)
  return built.path
}
