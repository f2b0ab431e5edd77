/** Compares the etcd API with Debian's etcd. Both sync every write; each part starts fresh servers, which take turns. */

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import http2 from 'node:http2'
import { MiB } from '@orbitkv/base'
import { allKeys, rpc } from '@orbitkv/etcd'
import { FrameReader, frame, GrpcClient, message } from '@orbitkv/grpc'
import { startOrbit } from '../../tests/etcd/process.ts'
import { noEtcd, startReference } from '../../tests/etcd/reference.ts'
import { type Bench, isSelected } from '../harness/bench.ts'
import { outputOf } from '../harness/machine.ts'
import { residentMemory } from '../harness/process-stats.ts'
import { type Comparison, type Findings, joinFindings } from '../harness/report.ts'
import { median } from '../harness/statistics.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { churn } from './churn.ts'
import { runLoad } from './load.ts'
import { alternate, compare, fill, keyOf, type Part, type Server, timeMs } from './servers.ts'
import { catchUp, lists } from './stalls.ts'

const requests: Part = async (servers, { quick, rounds = quick ? 1 : 5 }) => {
  const keys = Array.from({ length: 10_000 }, (_, index) => keyOf((index * 7919) % 10_000))
  await fill(servers, { to: keys.length, valueBytes: 1024 })
  const workloads = {
    Put: {
      path: rpc.put.path,
      requests: keys.map((key) => frame(rpc.put.request, { key, value: Buffer.alloc(1024, key) })),
    },
    Range: { path: rpc.range.path, requests: keys.map((key) => frame(rpc.range.request, { key })) },
  }
  const comparisons: Comparison[] = []
  let cpuShare = 0
  for (const [name, workload] of Object.entries(workloads)) {
    const load = (side: number, durationMs: number) =>
      runLoad({ ...workload, url: servers[side]!.url, inFlight: 100, durationMs })
    // The JIT compiler needs some 30,000 requests.
    if (!quick) for (const side of [0, 1]) await load(side, 7000)
    const results = await alternate(rounds, (side) => load(side, 1500))
    const column = (metric: 'perSecond' | 'p50Ms' | 'p99Ms' | 'p999Ms'): number[][] =>
      results.map((side) => side.map((result) => result[metric]))
    comparisons.push(
      compare({ part: 'requests', name, unit: 'op/s', target: name === 'Put' ? 1.2 : 1.5 }, column('perSecond')),
    )
    comparisons.push(
      compare({ part: 'requests', name: `${name} p50`, unit: 'ms' }, column('p50Ms')),
      compare({ part: 'requests', name: `${name} p99`, unit: 'ms', target: 1 }, column('p99Ms')),
      compare({ part: 'requests', name: `${name} p99.9`, unit: 'ms' }, column('p999Ms')),
    )
    cpuShare = Math.max(cpuShare, ...results.flat().map((result) => result.cpuShare))
  }
  const method = `10,000 keys of 1 KiB, 100 in flight on one connection, after a warm-up; the generator used at most ${Math.ceil(100 * cpuShare)}% of a core`
  return { comparisons, settings: { requests: method } }
}

const scale: Part = async (servers, { quick, keys = quick ? 20_000 : 1_000_000, rounds = 9 }) => {
  const comparisons: Comparison[] = []
  let memory: number[][] = []
  let from = 0
  for (const to of [Math.floor(keys / 10), keys]) {
    await fill(servers, { from, to })
    from = to
    // Before the pages, for each of which etcd allocates a list of all keys.
    memory = servers.map(({ pid }) => [residentMemory(pid).anonymousBytes / MiB])
    const { revision } = (await servers[0]!.client.call(rpc.status, {})).header!
    await fill(servers, { to: 1000 })
    const page = async (side: number): Promise<void> => {
      const { kvs, count } = await servers[side]!.client.call(rpc.range, { ...allKeys, revision, limit: 500 })
      assert.deepEqual([kvs.length, count], [500, to])
    }
    // Otherwise the first size would pay for the JIT compiler.
    for (let i = 0; i < 100; i++) await page(0)
    const samples = await alternate(rounds, (side) => timeMs(() => page(side)))
    comparisons.push(compare({ part: 'scale', name: `page of 500 among ${to} keys`, unit: 'ms' }, samples))
  }
  const value = comparisons[1]!.ours.median / comparisons[0]!.ours.median
  return {
    settings: { scale: '100-byte values; pages include their count and are read 1,000 overwrites in the past' },
    comparisons: [
      ...comparisons,
      compare({ part: 'scale', name: `private memory at ${keys} keys`, unit: 'MiB', target: 1 }, memory),
    ],
    limits: [
      { part: 'scale', name: 'slowdown of a page with ten times the keys', unit: 'x', value, bound: 2, isAtMost: true },
    ],
  }
}

/** The result emits `all` whenever each watcher has had one more response. Decoding them would cost more than sending. */
async function openWatchers({ url }: Server, count: number): Promise<EventEmitter> {
  const emitter = new EventEmitter()
  // The server is killed at the end.
  const fail = (error: unknown): unknown => emitter.listenerCount('error') > 0 && emitter.emit('error', error)
  const session = http2.connect(url, { settings: { initialWindowSize: MiB } }).on('error', fail)
  await once(session, 'connect')
  session.setLocalWindowSize(16 * MiB)
  const create = frame(rpc.watch.request, { create_request: { key: keyOf(0) } })
  let received = 0
  for (let opened = 0; opened < count; opened += 100) {
    const stream = session.request({ ':method': 'POST', ':path': rpc.watch.path, 'content-type': 'application/grpc' })
    const reader = new FrameReader(message({}), MiB)
    stream.on('error', fail).write(Buffer.concat(Array(100).fill(create)))
    stream.on('data', (chunk: Buffer) => {
      for (const _ of reader.push(chunk)) if (++received % count === 0) emitter.emit('all')
    })
  }
  await once(emitter, 'all')
  return emitter
}

const watchers: Part = async (servers, { quick, rounds = 15 }) => {
  const count = quick ? 1000 : 10_000
  const emitters = await Promise.all(servers.map((server) => openWatchers(server, count)))
  const request = { key: keyOf(0), value: Buffer.alloc(100) }
  const samples = await alternate(rounds, (side) =>
    timeMs(() => Promise.all([once(emitters[side]!, 'all'), servers[side]!.client.call(rpc.put, request)])),
  )
  const label = { part: 'watchers', name: `from a put to the last of ${count} watchers`, unit: 'ms' }
  return {
    settings: {
      watchers: 'all on one key, 100 per stream; the client counts responses without decoding their events',
    },
    comparisons: [compare(label, samples)],
    limits: [{ ...label, value: median(samples[0]!), bound: 100, isAtMost: true }],
  }
}

const parts = { requests, churn, scale, watchers, 'catch-up': catchUp, lists }

export const etcd: Bench = {
  name: 'etcd',
  question: 'How does the etcd API compare with etcd?',
  parts: Object.keys(parts),
  keysMin: 10_000,
  async run(options) {
    if (noEtcd) throw new Error(noEtcd)
    const found: Partial<Findings>[] = [{ settings: { etcd: outputOf('etcd', ['--version'])?.split('\n')[0] ?? '' } }]
    for (const [name, part] of Object.entries(parts).filter(([name]) => isSelected(options, name))) {
      options.note(name)
      const folder = temporaryFolder('orbit-bench-etcd-')
      const processes = await Promise.all([startOrbit(folder.path), startReference()])
      try {
        const servers = processes.map((server) => ({ ...server, client: new GrpcClient(server.url) }))
        const findings = await part(servers, options)
        found.push(findings)
        for (const { name, unit, ours, theirs } of findings.comparisons ?? []) {
          options.note(`${name}: ${ours.median.toFixed(1)} ${unit}, etcd ${theirs.median.toFixed(1)}`)
        }
        for (const { name, unit, value } of findings.limits ?? []) options.note(`${name}: ${value?.toFixed(1)} ${unit}`)
      } finally {
        await Promise.all(processes.map((server) => server.stop()))
        folder.remove()
      }
    }
    return joinFindings(found)
  },
}
