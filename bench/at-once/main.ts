/**
 * The targets of concurrency, on one server and on three nodes with default settings. Every call of a load starts at once,
 * and counts only if its answer is right. All connections go to one node. It needs `ulimit -n 20000`.
 */

import assert from 'node:assert/strict'
import { createConnection, type Socket } from 'node:net'
import { KiB, MiB, messageOf } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { missingEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import { startServer } from '../../tests/support/orbit.ts'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { cpuSeconds, residentMemory } from '../harness/process-stats.ts'
import { type Findings, type Grid, joinFindings, type Limit } from '../harness/report.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'

interface Servers {
  readonly url: string
  readonly redisPort: number
  readonly pids: readonly number[]
}

type After = (cleanup: () => unknown) => void
type Load = (name: string, count: number, call: (index: number) => Promise<unknown>) => Promise<void>

/** More would overflow the listener's backlog, and measure the kernel's retries. */
const connectingAtOnce = 100
const parts = { server, cluster }

export const atOnce: Bench = {
  name: 'at-once',
  question: 'Are all the connections, transactions, reads and writes of the targets served at once?',
  parts: Object.keys(parts),
  keysMin: 1,
  async run(options) {
    const found: Partial<Findings>[] = []
    for (const [part, start] of Object.entries(parts).filter(([name]) => isSelected(options, name))) {
      const cleanups: (() => unknown)[] = []
      try {
        found.push(await measure(part, await start((cleanup) => cleanups.unshift(cleanup)), options))
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings(found)
  },
}

async function server(after: After): Promise<Servers> {
  const folder = temporaryFolder('orbit-at-once-')
  after(folder.remove)
  const { listeners, port, pid, stop } = await startServer(['--data', folder.path, '--http-port', '0'])
  after(() => stop('SIGKILL'))
  return { url: listeners.http.url, redisPort: port, pids: [pid] }
}

async function cluster(after: After): Promise<Servers> {
  if (missingEtcd) throw new Error(missingEtcd)
  const { nodes } = await new TestCluster({ after }).start()
  return { url: nodes[0].url, redisPort: nodes[0].ports.redis, pids: nodes.map(({ pid }) => pid) }
}

async function measure(part: string, servers: Servers, { quick, note }: BenchOptions): Promise<Partial<Findings>> {
  const limits: Limit[] = []
  const rows: Grid['rows'][number][] = []
  const cpu = (): number => servers.pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0)
  const load: Load = async (name, count, call) => {
    note(`${part}: ${count} ${name}`)
    const [startedMs, cpuBefore] = [performance.now(), cpu()]
    const outcomes = await Promise.allSettled(Array.from({ length: count }, (_, index) => call(index)))
    const peakBytes = Math.max(...servers.pids.map((pid) => residentMemory(pid).peakBytes))
    rows.push({ name, values: [(performance.now() - startedMs) / 1000, cpu() - cpuBefore, peakBytes / MiB] })
    const failures = outcomes.filter((outcome) => outcome.status === 'rejected')
    const why = failures.length > 0 && { why: messageOf(failures[0].reason).slice(0, 160) }
    limits.push({ part, name, unit: 'correct', value: count - failures.length, bound: count, isAtMost: false, ...why })
  }
  const unit = quick ? 100 : 10_000
  await throughClient(servers.url, unit, load)
  await throughRedis(servers.redisPort, unit, load)
  return { limits, grids: [{ part, title: 'Cost', columns: ['seconds', 'CPU seconds', 'peak MiB'], rows }] }
}

function valueOf(index: number): string {
  return String(index).padEnd(KiB, 'v')
}

async function throughClient(url: string, unit: number, load: Load): Promise<void> {
  const db = await connect(url)
  await load('writes', 5 * unit, (index) => db.put(`k${index}`, valueOf(index)))
  await load('reads', 10 * unit, async (index) => {
    const value = await db.get(`k${index >> 1}`)
    assert.ok(value && Buffer.from(value).toString() === valueOf(index >> 1), 'a wrong value')
  })
  const opened = new Set<number>()
  const { promise: allOpen, resolve } = Promise.withResolvers<void>()
  const arrive = (index: number): void => {
    if (opened.add(index).size === unit) resolve()
  }
  await load('open transactions', unit, (index) =>
    db
      .transact(async (txn) => {
        await txn.get(`k${index}`)
        arrive(index)
        await allOpen
        txn.put(`k${index}`, valueOf(index))
      })
      // One that fails must not hold up the others.
      .finally(() => arrive(index)),
  )
  await db.close()
}

async function throughRedis(port: number, unit: number, load: Load): Promise<void> {
  const sockets: Socket[] = []
  const opening: Promise<unknown>[] = []
  await load('connections', unit, (index) => {
    const open = (): Promise<void> => {
      sockets[index] = createConnection(port, '127.0.0.1').setEncoding('latin1')
      return exchange(sockets[index], 'PING\r\n', '+PONG\r\n')
    }
    opening[index] = (opening[index - connectingAtOnce] ?? Promise.resolve()).then(open, open)
    return opening[index]
  })
  await load('busy connections', unit, (index) => {
    const value = valueOf(index)
    const request = `GET k${index}\r\n`.repeat(10) + `SET w${index} ${value}\r\n`.repeat(5)
    return exchange(sockets[index], request, `$${KiB}\r\n${value}\r\n`.repeat(10) + '+OK\r\n'.repeat(5))
  })
  for (const socket of sockets) socket.destroy()
}

function exchange(socket: Socket, request: string, expected: string): Promise<void> {
  let received = 0
  return new Promise((resolve, reject) => {
    socket.removeAllListeners('data').on('data', (text: string) => {
      if (!expected.startsWith(text, received)) reject(new Error(/^-.*/m.exec(text)?.[0] ?? 'a wrong reply'))
      received += text.length
      if (received === expected.length) resolve()
    })
    socket.on('error', reject).on('close', () => reject(new Error('the server closed the connection')))
    socket.write(request, (error) => error && reject(error))
  })
}
