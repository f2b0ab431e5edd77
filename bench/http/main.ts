/** What the HTTP API costs beside a bare node:http reply, and what the client's batching and safe retries change. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { connect } from '@orbitkv/client'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { type Bench, type BenchOptions, isAsked } from '../harness/bench.ts'
import { type Comparison, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { repliesPerSecond } from './load.ts'

const value = 'x'.repeat(100)
const connections = 50
const callers = 1000

type Cleanups = (() => unknown)[]

export const http: Bench = {
  name: 'http',
  question: 'How fast are the HTTP API and its client?',
  parts: ['get', 'client'],
  keysMin: 1,
  async run(options) {
    const cleanups: Cleanups = []
    try {
      return joinFindings([{ comparisons: await compare(options, cleanups) }])
    } finally {
      for (const cleanup of cleanups.reverse()) await cleanup()
    }
  },
}

async function compare(options: BenchOptions, cleanups: Cleanups): Promise<Comparison[]> {
  const { quick, note, keys: keyCount = quick ? 1000 : 100_000, rounds = quick ? 1 : 9 } = options
  const durationMs = quick ? 300 : 600
  const folder = temporaryFolder('orbit-http-')
  cleanups.push(folder.remove)
  const flags = ['--data', folder.path, '--json', '--http-port=0', '--redis-port=0', '--metrics-port=0']
  const orbitPort = await startServer('../../apps/node/bin/orbit.js', ['serve', ...flags], cleanups)
  const barePort = await startServer('bare-server.ts', [String(value.length)], cleanups)
  const db = await connect(`http://127.0.0.1:${orbitPort}`)
  const withoutRetries = await connect(`http://127.0.0.1:${orbitPort}`, { retryWrites: false })
  cleanups.push(() => Promise.all([db.close(), withoutRetries.close()]))

  const keys = Array.from({ length: keyCount }, (_, i) => `key:${i}`)
  for (let i = 0; i < keyCount; i += callers)
    await Promise.all(keys.slice(i, i + callers).map((key) => withoutRetries.put(key, value)))
  const randomKey = (): string => keys[Math.floor(Math.random() * keyCount)]!
  const gets = (port: number): (() => Promise<number>) => {
    const requests = keys.map(() =>
      Buffer.from(`GET /v1/kv/${randomKey()} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\n\r\n`),
    )
    return () => repliesPerSecond({ port, requests, value, connections, durationMs })
  }
  const calls = (call: (key: string) => Promise<unknown>) => () => callsPerSecond(() => call(randomKey()), durationMs)
  const contests = [
    {
      part: 'get',
      name: `GET, 100 B, ${connections} connections`,
      other: 'bare node:http',
      bar: 0.7,
      ours: gets(orbitPort),
      theirs: gets(barePort),
    },
    {
      part: 'client',
      name: `get, ${callers} callers`,
      other: 'one GET per key',
      ours: calls((key) => db.get(key)),
      theirs: gets(orbitPort),
    },
    {
      part: 'client',
      name: `synced put, ${callers} callers`,
      other: 'retryWrites: false',
      ours: calls((key) => db.put(key, value)),
      theirs: calls((key) => withoutRetries.put(key, value)),
    },
  ]

  const comparisons: Comparison[] = []
  for (const contest of contests.filter(({ part }) => isAsked(options, part))) {
    note(contest.name)
    const samples = new Samples()
    // The first two rounds warm both sides up.
    for (let round = -1; round <= rounds; round++) {
      for (const side of ['ours', 'theirs'] as const) {
        const rate = await contest[side]()
        if (round > 0) samples.add(side, rate)
      }
    }
    comparisons.push(
      samples.compare({ ...contest, unit: 'ops/s', lessIsBetter: false, ours: 'ours', theirs: 'theirs' }),
    )
  }
  return comparisons
}

async function callsPerSecond(call: () => Promise<unknown>, durationMs: number): Promise<number> {
  const startedMs = performance.now()
  let count = 0
  const caller = async (): Promise<void> => {
    for (; performance.now() - startedMs < durationMs; count++) await call()
  }
  await Promise.all(Array.from({ length: callers }, caller))
  return (1000 * count) / (performance.now() - startedMs)
}

/** Resolves to its HTTP port. */
async function startServer(file: string, args: readonly string[], cleanups: Cleanups): Promise<number> {
  const path = fileURLToPath(new URL(file, import.meta.url))
  const child = spawn(process.execPath, [...sourceFlags, path, ...args], { stdio: ['ignore', 'pipe', 'inherit'] })
  const exited = once(child, 'exit')
  process.prependOnceListener('exit', () => child.kill('SIGKILL'))
  cleanups.push(() => child.kill() && exited)
  for await (const line of createInterface({ input: child.stdout })) return JSON.parse(line).http.port
  throw new Error(`${file} ended before it listened`)
}
