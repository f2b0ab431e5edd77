/** Compares the HTTP API with a bare node:http reply, and the client with ioredis. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { connect } from '@orbitkv/client'
import { missingEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import type { Listeners } from '../../tests/support/orbit.ts'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { type Comparison, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type Case, clientCases } from './client.ts'
import { repliesPerSecond } from './load.ts'

const value = 'x'.repeat(100)
const connections = 50
const loadedAtOnce = 1000

type After = (cleanup: () => unknown) => void

const parts = { get, client, 'client-cluster': clientOfCluster }

export const http: Bench = {
  name: 'http',
  question: 'How fast are the HTTP API and its client?',
  parts: Object.keys(parts),
  keysMin: 1,
  async run(options) {
    const comparisons: Comparison[] = []
    for (const [, part] of Object.entries(parts).filter(([name]) => isSelected(options, name))) {
      const cleanups: (() => unknown)[] = []
      try {
        const cases = await part(options, (cleanup) => cleanups.unshift(cleanup))
        for (const testCase of cases) comparisons.push(await compare(testCase, options))
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings([{ comparisons }])
  },
}

async function get(options: BenchOptions, after: After): Promise<Case[]> {
  const { quick, keys: keyCount = quick ? 1000 : 100_000 } = options
  const orbit = await startOrbit(after)
  const bare = await startServer('bare-server.ts', [String(value.length)], after)
  const keys = Array.from({ length: keyCount }, (_, i) => `key:${i}`)
  const db = await connect(orbit.http.url)
  for (let i = 0; i < keyCount; i += loadedAtOnce) {
    await Promise.all(keys.slice(i, i + loadedAtOnce).map((key) => db.put(key, value)))
  }
  await db.close()
  const gets = ({ http: { port } }: Listeners): (() => Promise<number>) => {
    const randomKey = (): string => keys[Math.floor(Math.random() * keyCount)]
    const requests = keys.map(() =>
      Buffer.from(`GET /v1/kv/${randomKey()} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\n\r\n`),
    )
    return () => repliesPerSecond({ port, requests, value, connections, durationMs: roundMs(options) })
  }
  const name = `GET, 100 B, ${connections} connections`
  return [{ part: 'get', name, other: 'bare node:http', target: 0.7, ours: gets(orbit), theirs: gets(bare) }]
}

async function client(options: BenchOptions, after: After): Promise<Case[]> {
  const { http, redis } = await startOrbit(after)
  const server = { part: 'client', label: 'one server', url: http.url, redisPort: redis.port, isCluster: false }
  return clientCases(server, roundMs(options), after)
}

async function clientOfCluster(options: BenchOptions, after: After): Promise<Case[]> {
  if (missingEtcd) throw new Error(missingEtcd)
  const [{ url, ports }] = (await new TestCluster({ after }).start()).nodes
  const server = { part: 'client-cluster', label: 'three nodes', url, redisPort: ports.redis, isCluster: true }
  return clientCases(server, roundMs(options), after)
}

function roundMs({ quick }: BenchOptions): number {
  return quick ? 300 : 600
}

async function compare(testCase: Case, { quick, note, rounds = quick ? 1 : 9 }: BenchOptions): Promise<Comparison> {
  note(testCase.name)
  const samples = new Samples()
  // The first two rounds warm both sides up.
  for (let round = -1; round <= rounds; round++) {
    for (const side of ['ours', 'theirs'] as const) {
      const rate = await testCase[side]()
      if (round > 0) samples.add(side, rate)
    }
  }
  return samples.compare({ ...testCase, unit: 'ops/s', lessIsBetter: false, ours: 'ours', theirs: 'theirs' })
}

function startOrbit(after: After): Promise<Listeners> {
  const folder = temporaryFolder('orbit-http-')
  after(folder.remove)
  const flags = ['--data', folder.path, '--json', '--http-port=0', '--redis-port=0', '--metrics-port=0']
  return startServer('../../apps/node/bin/orbit.js', ['serve', ...flags], after)
}

async function startServer(file: string, args: readonly string[], after: After): Promise<Listeners> {
  const path = fileURLToPath(new URL(file, import.meta.url))
  const child = spawn(process.execPath, [...sourceFlags, path, ...args], { stdio: ['ignore', 'pipe', 'inherit'] })
  const exited = once(child, 'exit')
  process.prependOnceListener('exit', () => child.kill('SIGKILL'))
  after(() => child.kill() && exited)
  for await (const line of createInterface({ input: child.stdout })) return JSON.parse(line)
  throw new Error(`${file} exited before it started listening`)
}
