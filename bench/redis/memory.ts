/** Private memory of a server: under a container's limit with far more data than fits, and with little live data. */

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import net from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { makeMemoryGroup } from '../harness/memory-group.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type RunningServer, type ServerOptions, startServer } from './servers.ts'

const valueBytes = 2 * KiB
const connections = 8
const pipeline = 64
const limitBytes = 1 * GiB
const liveBytes = 100e6
/** Values are slices of these random bytes, so that they do not compress. */
const noise = randomBytes(1 * MiB + valueBytes)

export const memory: Bench = {
  name: 'memory',
  question: 'Does a server stay within its memory limit, and how much memory does it need beyond its data?',
  parts: ['limit', 'held'],
  keysMin: 1,
  async run(options): Promise<Findings> {
    const limit = isSelected(options, 'limit') ? await memoryLimit(options) : {}
    return joinFindings([limit, isSelected(options, 'held') ? await memoryHeld(options) : {}])
  },
}

/** Six `lsm_tree` shards take 4 GiB under a limit of 1 GiB. A server that the kernel kills fails the run. */
async function memoryLimit({ quick, note }: BenchOptions): Promise<Findings> {
  const limit = {
    part: 'limit',
    name: 'peak private memory',
    unit: 'MiB',
    bound: limitBytes / MiB,
    isAtMost: true,
  }
  const group = makeMemoryGroup(limitBytes)
  if ('problem' in group) return joinFindings([{ limits: [{ ...limit, why: group.problem }] }])
  const keys = (quick ? 512 * MiB : 4 * GiB) / valueBytes
  const variables = { ORBIT_PERSISTENCE_BACKEND: 'lsm_tree', ORBIT_SERVER_SHARDS: '6' }
  try {
    const peakBytes = await peakOf({ variables, group }, async ({ port }) => {
      note(`limit: writing ${keys} keys`)
      await run(port, keys, (index) => setOf(index))
      note('limit: reading a tenth of them')
      await run(port, Math.floor(keys / 10), (index) => getOf(index * 10))
    })
    return joinFindings([{ limits: [{ ...limit, value: peakBytes / MiB }] }])
  } finally {
    group.remove()
  }
}

/** Three shards of the default backend hold 100 MB, which is overwritten ten times. */
async function memoryHeld({ quick, note }: BenchOptions): Promise<Findings> {
  const keys = Math.round(liveBytes / valueBytes)
  const limits: Limit[] = []
  const limit = { part: 'held', unit: 'MiB', isAtMost: true }
  const peakBytes = await peakOf({ variables: { ORBIT_SERVER_SHARDS: '3' } }, async ({ port, pid }) => {
    note('held: overwriting')
    await run(port, (quick ? 2 : 10) * keys, (index) => setOf(index % keys))
    // Spare log buffers are freed within five seconds of the last write.
    await setTimeout(10_000)
    limits.push({
      ...limit,
      name: 'private memory at rest',
      value: residentMemory(pid).anonymousBytes / MiB,
      bound: 400,
    })
  })
  return joinFindings([
    { limits: [...limits, { ...limit, name: 'peak private memory', value: peakBytes / MiB, bound: 700 }] },
  ])
}

async function peakOf(
  options: Partial<ServerOptions>,
  load: (server: RunningServer) => Promise<void>,
): Promise<number> {
  const folder = temporaryFolder('orbit-bench-')
  try {
    const server = await startServer('orbit', { ...options, folder: folder.path, durable: true })
    let peakBytes = 0
    const sampler = setInterval(() => {
      peakBytes = Math.max(peakBytes, server.isRunning ? residentMemory(server.pid).anonymousBytes : 0)
    }, 100)
    try {
      await load(server)
    } finally {
      clearInterval(sampler)
      await server.stop()
    }
    return peakBytes
  } finally {
    folder.remove()
  }
}

interface Exchange {
  readonly request: Uint8Array[]
  readonly reply: Uint8Array[]
}

/** Sends `count` commands in pipelines, and checks every reply. */
async function run(port: number, count: number, exchangeOf: (index: number) => Exchange): Promise<void> {
  let next = 0
  const client = async (): Promise<void> => {
    const socket = net.connect({ port, host: '127.0.0.1', noDelay: true })
    await once(socket, 'connect')
    const chunks = socket[Symbol.asyncIterator]()
    while (next < count) {
      const exchanges = Array.from({ length: Math.min(pipeline, count - next) }, () => exchangeOf(next++))
      socket.write(Buffer.concat(exchanges.flatMap(({ request }) => request)))
      for (let expected = Buffer.concat(exchanges.flatMap(({ reply }) => reply)); expected.length > 0; ) {
        const { value: chunk = Buffer.from('the connection closed') } = await chunks.next()
        if (!chunk.equals(expected.subarray(0, chunk.length))) throw new Error(`wrong reply: ${chunk.subarray(0, 200)}`)
        expected = expected.subarray(chunk.length)
      }
    }
    socket.destroy()
  }
  await Promise.all(Array.from({ length: connections }, client))
}

const ok = [Buffer.from('+OK\r\n')]
const valueHead = Buffer.from(`$${valueBytes}\r\n`)
const lineEnd = Buffer.from('\r\n')

function setOf(index: number): Exchange {
  return { request: [Buffer.from(`*3\r\n$3\r\nSET\r\n${keyOf(index)}`), ...valueOf(index)], reply: ok }
}

function getOf(index: number): Exchange {
  return { request: [Buffer.from(`*2\r\n$3\r\nGET\r\n${keyOf(index)}`)], reply: valueOf(index) }
}

/** Multiplying by an odd number scatters the keys, and keeps them distinct. */
function scatter(index: number): number {
  return Math.imul(index, 0x9e3779b1) >>> 0
}

function keyOf(index: number): string {
  return `$8\r\n${scatter(index).toString(16).padStart(8, '0')}\r\n`
}

function valueOf(index: number): Uint8Array[] {
  const start = scatter(index) % MiB
  return [valueHead, noise.subarray(start, start + valueBytes), lineEnd]
}
