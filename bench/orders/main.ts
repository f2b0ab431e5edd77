/** The order store beside SQLite in process and MariaDB over a socket, then aged, killed and recovered. All parts are durable. */

import { fileURLToPath } from 'node:url'
import { installDebianPackages, onPath } from '../../tools/debian.mjs'
import { installPeers } from '../engines/peers.ts'
import { type Bench, type BenchOptions, isAsked } from '../harness/bench.ts'
import { type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { codecMicros, serve } from './served.ts'
import { openMariaDb, openSqlite, type SqlPeer } from './sql.ts'
import { batchCancels, batchPlacements, Workload, type WorkloadState } from './workload.ts'

const inFlight = 4
const targetPerSecond = 100_000

interface Run extends BenchOptions {
  readonly liveOrders: number
  readonly folder: string
  readonly ours: StepChild
}

export const orders: Bench = {
  name: 'orders',
  question: 'How fast does the order store take and query orders?',
  parts: ['embedded', 'aged', 'network'],
  peers: ['better-sqlite3', 'mariadb'],
  keysMin: 50_000,
  async run(options) {
    const liveOrders = options.keys ?? (options.quick ? 50_000 : 1_000_000)
    const { path: folder, remove } = temporaryFolder('orbit-orders-')
    const ours = new StepChild(
      fileURLToPath(new URL('embedded.ts', import.meta.url)),
      [`${folder}/data`, String(liveOrders)],
      ['--expose-gc'],
    )
    const run = { ...options, liveOrders, folder, ours }
    const settings = {
      orders: `${liveOrders} live; batches of ${batchPlacements} placements and ${batchCancels} cancels; each synced`,
    }
    try {
      options.note(`placing ${liveOrders} orders`)
      await ours.run('load')
      const found: Partial<Findings>[] = [{ settings }]
      if (isAsked(options, 'embedded')) found.push(await embedded(run))
      if (isAsked(options, 'aged')) found.push(await aged(run))
      if (isAsked(options, 'network')) found.push(await network(run))
      return joinFindings(found)
    } finally {
      await ours.end()
      remove()
    }
  },
}

const atMost = (part: string, name: string, unit: string, value: number, bound: number): Limit => ({
  part,
  name,
  unit,
  value,
  bound,
  isAtMost: true,
})

async function queriesAndMemory(part: string, { ours }: Run): Promise<Limit[]> {
  const { active, depth } = await ours.run<{ active: number; depth: number }>('queries')
  return [
    atMost(part, 'active orders of a user (about 100), p99', 'µs', active, 1000),
    atMost(part, 'depth of 20 levels, p99', 'µs', depth, 100),
    atMost(part, 'memory for each live order, without the log cache', 'B', await ours.run('bytesPerOrder'), 400),
  ]
}

/** Alternates with the peer, after one round of each to warm up. */
async function contest(
  run: Run,
  part: string,
  other: string,
  bar: number,
  round: (batchCount: number) => Promise<number>,
  peer?: SqlPeer,
) {
  const samples = new Samples()
  for (let index = -1; index < (run.rounds ?? (run.quick ? 1 : 5)); index++) {
    const ours = await round(run.quick ? 50 : 250)
    const theirs = await peer?.round(run.quick ? 10 : 40)
    if (index >= 0) samples.add('ours', ours)
    if (index >= 0 && theirs !== undefined) samples.add('theirs', theirs)
  }
  await peer?.close()
  const plan = { part, name: 'placements', unit: '/s', lessIsBetter: false, other, bar, ours: 'ours', theirs: 'theirs' }
  const rate: Limit = {
    part,
    name: 'placements',
    unit: '/s',
    value: median(samples.of('ours')),
    bound: targetPerSecond,
    isAtMost: false,
  }
  return { comparisons: peer ? [samples.compare(plan)] : [], rate }
}

async function embedded(run: Run): Promise<Partial<Findings>> {
  const { ours, note } = run
  const limits = await queriesAndMemory('embedded', run)
  const isWanted = run.peers?.includes('better-sqlite3') ?? true
  const problem = isWanted ? installPeers(note) : 'not asked for'
  note(problem === undefined ? 'loading SQLite' : `without better-sqlite3: ${problem}`)
  const peer = problem === undefined ? openSqlite(run.folder, run.liveOrders) : undefined
  const { comparisons, rate } = await contest(
    run,
    'embedded',
    'better-sqlite3',
    5,
    (count) => ours.run('round', count),
    peer,
  )
  const layers = await ours.run<Record<string, number>>('layers', run.quick ? 50 : 500)
  const workload = new Workload(run.liveOrders, { live: Array.from({ length: 1000 }, (_, i) => 1e7 + i), placed: 1e6 })
  const rows = Object.entries({
    'protobuf, when served': codecMicros(workload.batch()),
    'rules, record table, indexes, events': layers.table,
    'log append and key index': layers.append,
    'commit and sync': layers.sync,
  }).map(([name, value]) => ({ name, values: [value] }))
  const title = 'Time for each placement with its 0.9 cancels'
  return { comparisons, limits: [rate, ...limits], grids: [{ part: 'embedded', title, columns: ['µs'], rows }] }
}

async function aged(run: Run): Promise<Partial<Findings>> {
  const events = run.liveOrders * 10
  run.note(`ageing to ${events} events`)
  await run.ours.run('age', events, 600_000)
  return { settings: { aged: `${events} events, no archive` }, limits: await queriesAndMemory('aged', run) }
}

async function network(run: Run): Promise<Partial<Findings>> {
  const { ours, folder, note } = run
  const workload = new Workload(run.liveOrders, await ours.run<WorkloadState>('state'))
  process.kill(ours.pid, 'SIGKILL')
  await ours.end()
  const served = await serve(folder, `${folder}/data`, workload)
  try {
    const isWanted = run.peers?.includes('mariadb') ?? true
    if (isWanted)
      installDebianPackages(note, [{ command: 'mariadbd', debian: 'mariadb-server', why: 'a peer of the order store' }])
    note('serving')
    const peer = isWanted && onPath('mariadbd') ? await openMariaDb(folder, run.liveOrders, inFlight) : undefined
    const { comparisons, rate } = await contest(
      run,
      'network',
      'mariadb',
      10,
      (count) => served.round(count, inFlight),
      peer,
    )
    const p99Ms = await served.p99Ms(targetPerSecond, run.quick ? 0.5 : 5)
    const limits = [
      rate,
      atMost('network', `batch latency at ${targetPerSecond} placements/s, p99`, 'ms', p99Ms, 10),
      atMost('network', 'recovery after kill -9', 's', served.recoverySeconds, 10),
    ]
    return { settings: { network: `gRPC on loopback, ${inFlight} batches in flight` }, comparisons, limits }
  } finally {
    await served.close()
  }
}
