/** The hot paths of the `release` benchmark, grouped by the processes that they share. Any checkout can run them. */

import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { rpc } from '@orbitkv/etcd'
import { frame } from '@orbitkv/grpc'
import { type Server, startServer } from '../../tests/support/orbit.ts'
import { sourceFlags } from '../../tools/toolchain.mjs'
import { runLoad } from '../etcd/load.ts'
import { StepChild } from '../harness/steps.ts'

export interface Place {
  readonly checkout: string
  /** An empty folder for the data. */
  readonly folder: string
}

export interface Subject {
  /** The processes whose CPU time counts. */
  readonly pids: readonly number[]
  /** Each runs one round, which takes about half a second, and resolves to its number of operations. */
  readonly paths: Readonly<Record<string, () => Promise<number>>>
  stop(): Promise<unknown>
}

const run = promisify(execFile)
const keyCount = 100_000

export const subjects: Readonly<Record<string, (place: Place) => Promise<Subject>>> = {
  embedded: (place) =>
    embedded(place, 'none', { get: 1_000_000, scan: 1_000_000, put: 100_000, batch: 200_000, transact: 50_000 }),
  keyspace,
  actors,
  'embedded-synced': (place) => embedded(place, 'always', { put: 4000 }),
  redis: (place) =>
    redis(
      place,
      ['--durability=none'],
      [
        { command: 'get', connections: 50, pipeline: 1, count: 40_000 },
        { command: 'get', connections: 50, pipeline: 16, count: 400_000 },
        { command: 'set', connections: 50, pipeline: 16, count: 200_000 },
        { command: 'hset', connections: 50, pipeline: 16, count: 100_000 },
      ],
    ),
  'redis-synced': (place) =>
    redis(
      place,
      [],
      [
        { command: 'set', connections: 1, pipeline: 1, count: 3000 },
        { command: 'set', connections: 50, pipeline: 16, count: 200_000 },
      ],
    ),
  'two-workers': (place) =>
    redis(
      place,
      ['--durability=none', '--workers=2'],
      [
        { command: 'get', connections: 50, pipeline: 16, count: 200_000 },
        { command: 'set', connections: 50, pipeline: 16, count: 150_000 },
      ],
    ),
  client,
  etcd,
}

async function embedded(place: Place, durability: string, counts: Record<string, number>): Promise<Subject> {
  const child = startChild(place)
  await child.run('open', { path: place.folder, durability })
  return { pids: [child.pid], paths: stepsOf(child, counts), stop: () => stopChild(child) }
}

async function keyspace(place: Place): Promise<Subject> {
  const child = startChild(place)
  await child.run('openKeyspace', place.folder)
  const counts = { typedGet: 300_000, typedScan: 300_000, indexScan: 100_000, typedPut: 30_000 }
  return { pids: [child.pid], paths: stepsOf(child, counts), stop: () => stopChild(child) }
}

async function actors(place: Place): Promise<Subject> {
  const child = startChild(place)
  await child.run('openActors', place.folder)
  const counts = { plainCall: 30_000, runOfThreeSteps: 1500, statusBesideStep: 30_000 }
  return { pids: [child.pid], paths: stepsOf(child, counts), stop: () => stopChild(child) }
}

interface RedisLoad {
  readonly command: string
  readonly connections: number
  readonly pipeline: number
  readonly count: number
}

async function redis(place: Place, flags: readonly string[], loads: readonly RedisLoad[]): Promise<Subject> {
  const server = await serve(place, flags)
  const generate = async ({ command, connections, pipeline, count }: RedisLoad): Promise<number> => {
    const args = ['-p', server.port, '-t', command, '-c', connections, '-P', pipeline, '-n', count, '-r', keyCount]
    await run('redis-benchmark', [...args.map(String), '-d', '100', '-q'], { timeout: 120_000 })
    return count
  }
  await generate({ command: 'set', connections: 50, pipeline: 16, count: 4 * keyCount })
  const paths = loads.map((load) => [
    `${load.command.toUpperCase()} -c ${load.connections} -P ${load.pipeline}`,
    () => generate(load),
  ])
  return { pids: [server.pid], paths: Object.fromEntries(paths), stop: server.stop }
}

async function client(place: Place): Promise<Subject> {
  const server = await serve(place, ['--http-port=0'])
  const child = startChild(place)
  await child.run('connect', server.listeners.http.url)
  return {
    pids: [server.pid, child.pid],
    paths: stepsOf(child, { clientGet: 100_000, clientPut: 40_000, clientScan: 100_000 }),
    stop: () => stopChild(child).then(() => server.stop()),
  }
}

async function etcd(place: Place): Promise<Subject> {
  const server = await serve(place, ['--etcd-port=0'])
  const requests = Array.from({ length: 1000 }, (_, index) =>
    frame(rpc.put.request, { key: Buffer.from(`key:${index}`), value: Buffer.alloc(100) }),
  )
  const load = { url: server.listeners.etcd.url, path: rpc.put.path, requests, inFlight: 100, durationMs: 500 }
  const put = async (): Promise<number> => {
    const startedMs = performance.now()
    const { perSecond } = await runLoad(load)
    return (perSecond * (performance.now() - startedMs)) / 1000
  }
  return { pids: [server.pid], paths: { Put: put }, stop: server.stop }
}

function serve({ checkout, folder }: Place, flags: readonly string[]): Promise<Server> {
  return startServer(flags, { folder, launcher: join(checkout, 'apps/node/bin/orbit.js'), nodeFlags: sourceFlags })
}

function startChild({ checkout }: Place): StepChild {
  return new StepChild(join(import.meta.dirname, 'child.ts'), [checkout])
}

async function stopChild(child: StepChild): Promise<void> {
  await child.run('close')
  await child.end()
}

function stepsOf(child: StepChild, counts: Record<string, number>): Subject['paths'] {
  return Object.fromEntries(Object.entries(counts).map(([step, count]) => [step, () => child.run<number>(step, count)]))
}
