/** Three nodes on this machine, beside a three-member etcd and a standalone server. Every write is synced. */

import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { MiB } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { requestSplit, shardLoads } from '@orbitkv/cluster'
import { rpc } from '@orbitkv/etcd'
import { frame } from '@orbitkv/grpc'
import { open } from 'orbitkv'
import { startServer } from '../../tests/cli/orbit.ts'
import { missingEtcd, startEtcd, TestCluster } from '../../tests/cluster/harness.ts'
import { runLoad as runGrpcLoad } from '../etcd/load.ts'
import { type Bench, type BenchOptions, isAsked } from '../harness/bench.ts'
import { residentMemory } from '../harness/process-facts.ts'
import { type Comparison, type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { ratiosOf, spreadOf } from '../harness/statistics.ts'
import { keys, quantile, runLoad, value } from './load.ts'
import { bytesForOpen, runTransactions, transactionSenders } from './transactions.ts'

type Part = (scope: ConstructorParameters<typeof TestCluster>[0], options: BenchOptions) => Promise<Partial<Findings>>

const writing = { inFlight: 384, durationMs: 1500, writeShare: 1 }
const oneShard = { env: { ORBIT_CLUSTER_SHARDS: '1' } }

const writes: Part = async (scope, { quick, rounds = quick ? 1 : 3 }) => {
  const cluster = await new TestCluster(scope).start()
  const { members, urls } = await startEtcd(`${cluster.directory}/peer`, { members: 3 })
  scope.after(async () => void (await Promise.all(members.map((member) => member.kill()))))
  const status = execFileSync('etcdctl', [`--endpoints=${urls}`, 'endpoint', 'status'], { encoding: 'utf8' })
  const url = /^([^,\n]+),.*, true,/m.exec(status)![1]
  const requests = keys.map((key) => frame(rpc.put.request, { key: Buffer.from(key), value }))
  const ports = await leaderPorts(cluster)
  const comparison = await compare({ part: 'writes', name: 'quorum writes', other: 'etcd', bar: 5 }, rounds, [
    () => runLoad({ ...writing, ports }),
    () => runGrpcLoad({ ...writing, url, requests, path: rpc.put.path }),
  ])
  const { latenciesMs } = await runLoad({ ...writing, ports, durationMs: 4000, perSecond: comparison.ours.median / 2 })
  return {
    comparisons: [comparison],
    limits: [atMost('writes', 'p99 at half load', quantile(latenciesMs, 0.99), 10, 'ms')],
  }
}

const reads: Part = async (scope, { quick, rounds = quick ? 1 : 3 }) => {
  const cluster = await new TestCluster(scope).start()
  const single = await startServer(['--data', `${cluster.directory}/single`])
  scope.after(async () => void (await single.stop()))
  const leaders = await leaderPorts(cluster)
  const sides = [leaders, leaders.map(() => single.port)]
  for (const ports of sides) await fill(ports)
  const runs = sides.map((ports) => () => runLoad({ ...writing, ports, writeShare: 0 }))
  return {
    comparisons: [await compare({ part: 'reads', name: 'strong reads', other: 'one node', bar: 0.7 }, rounds, runs)],
  }
}

/** Alternates between a leader that freezes and one that is killed, and times the next write through another node. */
const failover: Part = async (scope, { quick, rounds = quick ? 2 : 20 }) => {
  const cluster = await new TestCluster(scope, oneShard).start()
  const timesMs: number[] = []
  for (let round = 0; round < rounds; round++) {
    const leader = await cluster.leaderOf(0)
    const client = await connect(cluster.nodes.find((node) => node !== leader)!.url, { discover: false })
    const startedMs = performance.now()
    leader.signal(round % 2 === 0 ? 'SIGSTOP' : 'SIGKILL')
    await client.put('key', value)
    timesMs.push(performance.now() - startedMs)
    await client.close()
    if (round % 2 === 0) leader.signal('SIGCONT')
    else await leader.start()
    await cluster.untilHealthy()
  }
  return { limits: [atMost('failover', `worst of ${rounds}`, Math.max(...timesMs), 5000, 'ms')] }
}

const rebuild: Part = async (scope, { quick, keys: count = quick ? 20_000 : 1_270_000 }) => {
  const cluster = await seededCluster(scope, count)
  await cluster.nodes[2].wipe()
  const startedMs = performance.now()
  await cluster.nodes[2].start()
  await cluster.untilHealthy()
  return {
    limits: [atMost('rebuild', `a wiped replica of ${count} KiB`, (performance.now() - startedMs) / 1000, 300, 's')],
  }
}

const stall: Part = async (scope) => {
  const cluster = await new TestCluster(scope, oneShard).start()
  const leader = await cluster.leaderOf(0)
  const growth = async (): Promise<number> => {
    const before = residentMemory(leader.pid).anonymousBytes
    await runLoad({ ...writing, ports: [leader.ports.redis], durationMs: 5000, perSecond: 20_000 })
    return (residentMemory(leader.pid).anonymousBytes - before) / MiB
  }
  await growth()
  const usual = await growth()
  cluster.nodes.find((node) => node !== leader)!.signal('SIGSTOP')
  return { limits: [atMost('stall', "extra growth of the leader's memory", (await growth()) - usual, 64, 'MiB')] }
}

const mixed: Part = async (scope, { quick }) => {
  const cluster = await new TestCluster(scope).start()
  const ports = await leaderPorts(cluster)
  const durationMs = quick ? 10_000 : 600_000
  await fill(ports)
  const running = runLoad({ ...writing, ports, durationMs, writeShare: 0.3, isZipfian: true, perSecond: 20_000 })
  const lagsMs: number[] = []
  while ((await Promise.race([running, sleep(200)])) === undefined) {
    for (const { replicas } of (await cluster.status()).shards)
      lagsMs.push(...replicas.flatMap(({ lagMs }) => lagMs ?? []))
  }
  const { perSecond, latenciesMs } = await running
  const rows = [
    { name: `${durationMs / 1000} s`, values: [perSecond, quantile(latenciesMs, 0.99), quantile(latenciesMs, 0.999)] },
  ]
  return {
    grids: [{ part: 'mixed', title: '70% reads, 30% writes, Zipfian', columns: ['op/s', 'p99 ms', 'p99.9 ms'], rows }],
    limits: [atMost('mixed', 'replication lag p99', quantile(lagsMs, 0.99), 100, 'ms')],
  }
}

const transactions: Part = async (scope, { quick, rounds = quick ? 1 : 3 }) => {
  const cluster = await new TestCluster(scope).start()
  const leaders = await Promise.all([0, 1, 2].map((shard) => cluster.leaderOf(shard)))
  const { close, ...senders } = await transactionSenders(leaders)
  scope.after(close)
  const comparisons: Comparison[] = []
  for (const [name, send] of Object.entries(senders)) {
    const label = { part: 'transactions', name: `two shards, ${name}`, other: 'one shard', bar: 0.3 }
    comparisons.push(await compare(label, rounds, [() => runTransactions(send, 2), () => runTransactions(send, 1)]))
  }
  const openMiB = (await bytesForOpen(cluster, leaders[0], 10_000)) / MiB
  return { comparisons, limits: [atMost('transactions', 'memory for 10,000 open ones', openMiB, 200, 'MiB')] }
}

/** The split lasts from its request until both shards have deleted each other's keys. */
const split: Part = async (scope, { quick, keys: count = quick ? 10_000 : 200_000 }) => {
  const cluster = await seededCluster(scope, count)
  const admin = await cluster.admin()
  const ports = [(await cluster.leaderOf(0)).ports.redis]
  const run = (durationMs: number) => runLoad({ ...writing, ports, durationMs, writeShare: 0.3 })
  await fill(ports)
  const before = await run(4000)
  await requestSplit(admin, { parent: 0, first: 8192 })
  const startedMs = performance.now()
  const during: number[][] = []
  const isOver = async (): Promise<boolean> => {
    const loads = await shardLoads(admin).catch(() => [])
    return loads.length === 2 && loads.every(({ isSwept }) => isSwept)
  }
  do during.push((await run(2000)).latenciesMs)
  while (!(await isOver()))
  const seconds = (performance.now() - startedMs) / 1000
  const perSecond = during.flat().length / seconds
  const after = await run(4000)
  const rows = [{ name: `${count} KiB`, values: [seconds, before.perSecond, perSecond, after.perSecond] }]
  return {
    grids: [{ part: 'split', title: '70% reads, 30% writes', columns: ['s', 'op/s before', 'during', 'after'], rows }],
    limits: [
      { ...atMost('split', 'share of the rate kept', perSecond / before.perSecond, 0.8, ''), isAtMost: false },
      atMost(
        'split',
        'longest request',
        during.flat().reduce((a, b) => Math.max(a, b)),
        500,
        'ms',
      ),
    ],
  }
}

const parts = { writes, reads, failover, rebuild, stall, mixed, transactions, split }

export const cluster: Bench = {
  name: 'cluster',
  question: 'What do quorum writes, strong reads, transactions, splits and failures cost?',
  parts: Object.keys(parts),
  keysMin: 1000,
  async run(options) {
    if (missingEtcd) throw new Error(missingEtcd)
    const found: Partial<Findings>[] = [
      { settings: { load: '10,000 keys of 1 KiB, 384 requests in flight, sent to the leaders' } },
    ]
    for (const [name, part] of Object.entries(parts).filter(([name]) => isAsked(options, name))) {
      const cleanups: (() => Promise<void>)[] = []
      options.note(name)
      try {
        found.push(await part({ after: (cleanup) => cleanups.unshift(cleanup) }, options))
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings(found)
  },
}

/** One shard with so many values of 1 KiB. */
async function seededCluster(scope: Parameters<Part>[0], count: number): Promise<TestCluster> {
  const cluster = new TestCluster(scope)
  const store = await open(`${cluster.directory}/n1`, { durability: 'none' })
  for (let index = 0; index < count; index++) await store.put(`key:${index}`, randomBytes(value.length))
  await store.close()
  await cluster.startCoordinator()
  while (cluster.nodes.length < 3) await (await cluster.addNode()).start()
  await cluster.untilHealthy()
  return cluster
}

function leaderPorts(nodes: TestCluster): Promise<number[]> {
  return Promise.all([0, 1, 2].map(async (shard) => (await nodes.leaderOf(shard)).ports.redis))
}

/** Writes until every key has been set. */
async function fill(ports: readonly number[]): Promise<void> {
  let { durationMs } = writing
  while ((await runLoad({ ...writing, ports, durationMs })).latenciesMs.length < 2 * keys.length) durationMs *= 2
}

/** Ours and theirs take turns. A first round warms up and is not counted. */
async function compare(
  label: Pick<Comparison, 'part' | 'name' | 'other' | 'bar'>,
  rounds: number,
  sides: readonly (() => Promise<{ perSecond: number }>)[],
): Promise<Comparison> {
  const samples: number[][] = [[], []]
  for (let round = 0; round <= rounds; round++)
    for (const side of [0, 1]) samples[side].push((await sides[side]()).perSecond)
  const [ours, theirs] = samples.map((side) => side.slice(1))
  const ratios = ratiosOf(ours, theirs, false)
  return {
    ...label,
    unit: 'op/s',
    lessIsBetter: false,
    ours: spreadOf(ours),
    theirs: spreadOf(theirs),
    ratios,
    ratio: spreadOf(ratios),
  }
}

function atMost(part: string, name: string, measured: number, bound: number, unit: string): Limit {
  return { part, name, unit, value: measured, bound, isAtMost: true }
}
