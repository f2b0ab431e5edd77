/**
 * Redis GETs of keys on disk: their rate beside bare parallel reads of the same files, the share of the reading that the
 * event loop does, and what they cost a client of a cached key. ORBIT_BENCH_DATA keeps the stores, as in ycsb.ts.
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, mkdirSync, symlinkSync } from 'node:fs'
import { connect } from 'node:net'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { MiB, Random } from '@orbitkv/base'
import { isSelected } from '../harness/bench.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type RunningServer, startServer } from '../redis/servers.ts'
import {
  type ColdOptions,
  type ColdParts,
  keyOf,
  limitBytesFor,
  throttledReadsPerSecond,
  valueBytes,
  valueOf,
} from './data.ts'
import { type ColdGroup, diskBytesRead, evictFiles, makeColdGroup, untilIdle } from './limits.ts'

const fileOf = (name: string): string => fileURLToPath(new URL(name, import.meta.url))
const backends = ['mmap', 'lsm_tree']
const inFlight = 64
const coldReaders = 16
const roundMs = 1500
const firstGets = 8000
const fillDeadlineMs = 30 * 60_000
/** A server that runs from source needs this much, whatever its data. */
const limitBytesMin = 256 * MiB
const replyHead = `$${valueBytes}\r\n`
const replyBytes = replyHead.length + valueBytes + 2
const random = new Random(process.pid)

interface Subject {
  readonly backend: string
  readonly path: string
  readonly server: RunningServer
  readonly group: ColdGroup
}

export const servedParts: ColdParts = { names: ['served-first', 'served', 'served-neighbour'], run }

async function run(options: ColdOptions): Promise<Partial<Findings>> {
  const { keys, note, peers = backends } = options
  const folder = temporaryFolder('orbit-cold-')
  const limitBytes = Math.max(limitBytesFor(keys), limitBytesMin)
  const found: Partial<Findings>[] = []
  try {
    for (const backend of backends.filter((name) => peers.includes(name))) {
      const path = join(process.env['ORBIT_BENCH_DATA'] ?? folder.path, `${backend}-${keys}`)
      if (!existsSync(path)) {
        note(`filling ${backend}`)
        mkdirSync(path, { recursive: true })
        const filler = new StepChild(fileOf('ycsb-child.ts'), [backend, path])
        await filler.run('fill', keys, fillDeadlineMs).finally(() => filler.end())
      }
      await evictFiles(path)
      const group = makeColdGroup(limitBytes, path)
      let server: RunningServer | undefined
      try {
        const variables = { ORBIT_PERSISTENCE_BACKEND: backend }
        const home = join(folder.path, backend)
        mkdirSync(home)
        symlinkSync(resolve(path), join(home, 'data'))
        // The server refuses a variable that it does not know.
        const enter = (command: readonly string[]) => group.enter(['env', '-u', 'ORBIT_BENCH_DATA', ...command])
        const start = () =>
          startServer('orbit', { folder: home, durable: false, group: { ...group, enter }, variables })
        server = await start()
        await untilIdle(server.pid)
        const subject = { backend, path, server, group }
        // This compiles the server's code, and fills the caches of the store's own index.
        await get(server, inFlight, 2 * roundMs, () => random.below(keys))
        if (isSelected(options, 'served')) found.push(await measureRate(subject, limitBytes, options))
        if (isSelected(options, 'served-neighbour')) found.push(await measureNeighbour(subject, options))
        await server.stop()
        server = undefined
        if (isSelected(options, 'served-first')) found.push(await measureFirst(subject, start, options))
      } finally {
        group.throttle(0)
        await server?.stop()
        group.remove()
      }
    }
  } finally {
    folder.remove()
  }
  const method = `one worker in ${Math.round(limitBytes / MiB)} MiB; uniform keys; ${inFlight} GETs in flight on one connection, against as many \`fs.read\` calls on as many threads`
  return joinFindings([{ settings: { served: method } }, ...found])
}

/** The first GETs of a new process, whose code is not compiled yet. */
async function measureFirst(
  { backend, path: folder }: Pick<Subject, 'backend' | 'path'>,
  start: () => Promise<RunningServer>,
  { keys, rounds }: ColdOptions,
) {
  const samples = new Samples()
  process.env['UV_THREADPOOL_SIZE'] = String(inFlight)
  const bare = new StepChild(fileOf('bare-child.ts'), [])
  try {
    for (let round = 0; round < rounds; round++) {
      const server = await start()
      try {
        await evictFiles(folder)
        const startMs = performance.now()
        await get(server, inFlight, Number.POSITIVE_INFINITY, () => random.below(keys), firstGets)
        samples.add('served', (1000 * firstGets) / (performance.now() - startMs))
      } finally {
        await server.stop()
      }
      await evictFiles(folder)
      samples.add('bare', await bare.run<number>('run', { folder, inFlight, ms: roundMs / 3 }))
    }
  } finally {
    await bare.end()
  }
  const name = `${backend}, the first ${firstGets} GETs`
  const rate = { part: 'served-first', name, unit: 'reads/s', lessIsBetter: false, other: 'bare reads' }
  return { comparisons: [samples.compare({ ...rate, target: 0.7, ours: 'served', theirs: 'bare' })] }
}

async function measureRate(
  { backend, path: folder, server }: Subject,
  limitBytes: number,
  { keys, rounds, note }: ColdOptions,
) {
  const { pid } = server
  const samples = new Samples()
  process.env['UV_THREADPOOL_SIZE'] = String(inFlight)
  const bare = new StepChild(fileOf('bare-child.ts'), [])
  const group = makeColdGroup(limitBytes, folder)
  try {
    await bare.run('import')
    group.add(bare.pid)
    for (let round = 0; round < rounds; round++) {
      // Neither side may find what the other has read.
      await evictFiles(folder)
      samples.add('bare', await bare.run<number>('run', { folder, inFlight, ms: roundMs }))
      await evictFiles(folder)
      const counters = (): number[] => [cpuSeconds(pid), diskBytesRead(pid), diskBytesRead(pid, pid)]
      const before = counters()
      const { length } = await get(server, inFlight, roundMs, () => random.below(keys))
      const [cpu, bytes, loopBytes] = counters().map((count, i) => count - before[i])
      samples.add('served', (1000 * length) / roundMs)
      samples.add('loop', (100 * loopBytes) / bytes)
      note(
        `${backend}: ${((1e6 * cpu) / length).toFixed(1)} µs of CPU and ${(bytes / 1024 / length).toFixed(1)} KiB for each GET`,
      )
    }
  } finally {
    await bare.end()
    group.remove()
  }
  const part = 'served'
  const rate = { part, name: `${backend}, cold GETs`, unit: 'reads/s', lessIsBetter: false, other: 'bare reads' }
  const loop = { part, name: `${backend}, bytes read by the loop`, unit: '%', bound: 2, isAtMost: true }
  return {
    comparisons: [samples.compare({ ...rate, target: 0.7, ours: 'served', theirs: 'bare' })],
    limits: [{ ...loop, value: median(samples.of('loop')) }],
  }
}

async function measureNeighbour({ backend, server, group }: Subject, { keys, rounds }: ColdOptions) {
  const samples = new Samples()
  const hot = async (): Promise<number> => {
    const latenciesMs = (await get(server, 1, roundMs, () => 0)).sort((a, b) => a - b)
    return 1000 * latenciesMs[Math.floor(0.99 * latenciesMs.length)]
  }
  const hotBeside = async (keysRead: number): Promise<number> => {
    const readers = Array.from({ length: coldReaders }, () => get(server, 1, roundMs, () => random.below(keysRead)))
    const [p99] = await Promise.all([hot(), ...readers])
    return p99
  }
  group.throttle(throttledReadsPerSecond)
  for (let round = 0; round < rounds; round++) {
    samples.add('alone', await hot())
    samples.add('beside', await hotBeside(keys))
    // Readers of cached keys show how much of the delay is a wait for the CPU.
    samples.add('beside cached', await hotBeside(1))
  }
  const name = `${backend}, p99 of a cached key beside ${coldReaders} cold readers`
  const labels = { part: 'served-neighbour', name, unit: 'µs', lessIsBetter: true, ours: 'beside' }
  return {
    comparisons: [
      samples.compare({ ...labels, other: 'alone', theirs: 'alone', target: 0.5 }),
      samples.compare({ ...labels, other: 'beside readers of a cached key', theirs: 'beside cached' }),
    ],
  }
}

/** Keeps `depth` GETs in flight on a new connection, and returns the latency of each. The last value is checked. */
async function get(
  { port }: RunningServer,
  depth: number,
  ms: number,
  choose: () => number,
  countMax = Number.POSITIVE_INFINITY,
): Promise<number[]> {
  const socket = connect(port, '127.0.0.1').setNoDelay()
  await once(socket, 'connect')
  const endMs = performance.now() + ms
  /** Each holds the time at which its GET was sent until the reply has arrived. */
  const timesMs: number[] = []
  let [receivedBytes, answered, lastNumber] = [0, 0, 0]
  let tail: Buffer = Buffer.alloc(0)
  const fill = (nowMs: number): void => {
    let commands = ''
    for (; timesMs.length < Math.min(answered + depth, countMax); timesMs.push(nowMs)) {
      lastNumber = choose()
      const key = keyOf(lastNumber).toString('latin1')
      commands += `*2\r\n$3\r\nGET\r\n$${key.length}\r\n${key}\r\n`
    }
    if (commands !== '') socket.write(commands, 'latin1')
  }
  socket.on('data', (bytes: Buffer) => {
    const nowMs = performance.now()
    receivedBytes += bytes.length
    tail = (bytes.length >= replyBytes ? bytes : Buffer.concat([tail, bytes])).subarray(-replyBytes)
    for (; (answered + 1) * replyBytes <= receivedBytes; answered++) timesMs[answered] = nowMs - timesMs[answered]
    if (nowMs < endMs && timesMs.length < countMax) fill(nowMs)
    else if (answered === timesMs.length) socket.end()
  })
  socket.setTimeout(30_000, () => socket.destroy(new Error('a reply is missing, or is not a whole value')))
  fill(performance.now())
  await once(socket, 'close')
  assert.deepEqual(tail.subarray(replyHead.length, -2), valueOf(lastNumber))
  return timesMs
}
