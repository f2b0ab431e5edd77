/**
 * Measures the order store against SQLite in process, against MariaDB over a socket, and after ageing. All writes are synced.
 * Each part fills its own store, and prints each result as soon as it is measured.
 */

import { fileURLToPath } from 'node:url'
import { installPeers } from '../engines/peers.ts'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { formatNumber } from '../harness/numbers.ts'
import { type Comparison, type Findings, joinFindings, type Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { StepChild } from '../harness/steps.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import { type Served, serve } from './served.ts'
import { mariaDbVersion, openMariaDb, openSqlite, type SqlPeer } from './sql.ts'
import { batchCancels, batchPlacements, Workload, type WorkloadState } from './workload.ts'

const inFlight = 8
const targetPerSecond = 100_000
/** Events per live order. By then the checkpoint is being written, and recovery has its longest replay. */
const warmEvents = 3
const agedEvents = 10
const ageingMsMax = 600_000

interface Run extends BenchOptions {
  readonly part: string
  readonly liveOrders: number
  readonly folder: string
  readonly ours: StepChild
  readonly limits: Limit[]
}

const parts = { embedded, network, aged }

export const orders: Bench = {
  name: 'orders',
  question: 'How fast does the order store take and query orders?',
  parts: Object.keys(parts),
  peers: ['better-sqlite3', 'mariadb'],
  keysMin: 50_000,
  async run(options) {
    const liveOrders = options.keys ?? (options.quick ? 50_000 : 1_000_000)
    const batches = `batches of ${batchPlacements} placements and ${batchCancels} cancels`
    const found: Partial<Findings>[] = [{ settings: { orders: `${liveOrders} live; ${batches}; each synced` } }]
    for (const [part, measure] of Object.entries(parts)) {
      if (!isSelected(options, part)) continue
      const { path: folder, remove } = temporaryFolder('orbit-orders-')
      const file = fileURLToPath(new URL('embedded.ts', import.meta.url))
      const ours = new StepChild(file, [`${folder}/data`, String(liveOrders)], ['--expose-gc'])
      try {
        options.note(`${part}: placing ${liveOrders} orders`)
        await ours.run('load')
        const limits: Limit[] = []
        found.push({ limits, ...(await measure({ ...options, part, liveOrders, folder, ours, limits })) })
      } finally {
        await ours.end()
        remove()
      }
    }
    return joinFindings(found)
  },
}

async function embedded(run: Run): Promise<Partial<Findings>> {
  const { ours, note, part } = run
  await queriesAndMemory(run)
  await age(run, warmEvents)
  const problem = (run.peers?.includes('better-sqlite3') ?? true) ? installPeers(note) : 'not in --peers'
  note(problem === undefined ? 'loading SQLite' : `skipping better-sqlite3: ${problem}`)
  const peer = problem === undefined ? openSqlite(run.folder, run.liveOrders) : undefined
  const samples = await takeTurns(run, (seconds) => ours.run('round', seconds), peer)
  record(run, 'placements', '/s', median(samples.of('ours')), targetPerSecond, false)
  const comparisons = peer ? [compare(run, samples, 'better-sqlite3', 5)] : []
  const layers = await ours.run<Record<string, number>>('layers', run.quick ? 0.3 : 3)
  const rows = Object.entries(layers).map(([name, micros]) => ({ name, values: [micros] }))
  const title = 'Time per placement, including its 0.9 cancels'
  return { comparisons, grids: [{ part, title, columns: ['µs'], rows }] }
}

async function network(run: Run): Promise<Partial<Findings>> {
  const { note, part } = run
  await age(run, warmEvents)
  const { served, workload } = await killAndServe(run)
  try {
    await served.archived()
    const round = (seconds: number): Promise<number> => served.round(seconds, inFlight)
    const before = { cpuSeconds: served.cpuSeconds(), placed: workload.state.placed }
    // Before MariaDB starts, since it goes on working between its rounds.
    record(run, 'placements', '/s', median((await takeTurns(run, round)).of('ours')), targetPerSecond, false)
    record(run, 'time for the archive to catch up', 's', await served.archived(), 3)
    const cpuMicros = ((served.cpuSeconds() - before.cpuSeconds) * 1e6) / (workload.state.placed - before.placed)
    note(`server CPU per placement, including its cancels and archiving: ${formatNumber(cpuMicros)} µs`)
    const rows = []
    served.pauses.clear()
    for (const perSecond of [targetPerSecond / 4, targetPerSecond / 2]) {
      const { p50, p99, p999 } = await served.latencyMs(perSecond, run.quick ? 0.5 : 5)
      const name = `${perSecond} placements/s`
      rows.push({ name, values: [p50, p99, p999] })
      if (perSecond === targetPerSecond / 2) record(run, `batch latency at ${name}, p99`, 'ms', p99, 10)
      else note(`batch latency at ${name}, p99: ${formatNumber(p99)} ms`)
    }
    const pauses = served.pauses.grid(part)
    const isWanted = run.peers?.includes('mariadb') ?? true
    const hasPeer = isWanted && mariaDbVersion() !== ''
    note(hasPeer ? 'loading MariaDB' : 'skipping MariaDB, which needs mariadbd on the PATH (Debian: mariadb-server)')
    const peer = hasPeer ? await openMariaDb(run.folder, run.liveOrders, inFlight) : undefined
    // The archive's work must not fall into the peer's round.
    const alone = (seconds: number): Promise<number> => round(seconds).finally(() => served.archived())
    const comparisons = peer ? [compare(run, await takeTurns(run, alone, peer), 'mariadb', 6)] : []
    const grids = [
      { part, title: 'Latency of a batch, from when it was due', columns: ['p50 ms', 'p99 ms', 'p99.9 ms'], rows },
      pauses,
    ]
    return {
      settings: { network: `gRPC on loopback, ${inFlight} batches in flight, Parquet archive` },
      comparisons,
      grids,
    }
  } finally {
    await served.close()
  }
}

async function aged(run: Run): Promise<Partial<Findings>> {
  await age(run, agedEvents)
  await queriesAndMemory(run)
  await (await killAndServe(run)).served.close()
  return { settings: { aged: `${run.liveOrders * agedEvents} events, no archive` } }
}

function record(
  { part, limits, note }: Run,
  name: string,
  unit: string,
  value: number,
  bound: number,
  isAtMost = true,
) {
  limits.push({ part, name, unit, value, bound, isAtMost })
  note(`${name}: ${formatNumber(value)} ${unit}`)
}

async function age({ ours, note, liveOrders }: Run, eventsPerOrder: number): Promise<void> {
  note(`replacing orders up to ${liveOrders * eventsPerOrder} events`)
  await ours.run('age', liveOrders * eventsPerOrder, ageingMsMax)
}

async function queriesAndMemory(run: Run): Promise<void> {
  const { active, depth } = await run.ours.run<{ active: number; depth: number }>('queries')
  record(run, 'active orders of a user (about 100), p99', 'µs', active, 1000)
  record(run, 'depth of 20 levels, p99', 'µs', depth, 100)
  const { processBytes, orderBytes } = await run.ours.run<{ processBytes: number; orderBytes: number }>('memory')
  record(run, "memory per live order, excluding the log cache and V8's young generation", 'B', orderBytes, 400)
  run.note(`memory of the whole process: ${formatNumber(processBytes / 2 ** 20)} MiB`)
}

async function killAndServe(run: Run): Promise<{ served: Served; workload: Workload }> {
  const { ours, folder } = run
  const workload = new Workload(run.liveOrders, await ours.run<WorkloadState>('state'))
  process.kill(ours.pid, 'SIGKILL')
  await ours.end()
  const served = await serve(folder, `${folder}/data`, workload)
  record(run, 'server start after kill -9', 's', served.recoverySeconds, 10)
  return { served, workload }
}

/** Alternates with the peer, after a longer round of each to warm up. */
async function takeTurns(run: Run, round: SqlPeer['round'], peer?: SqlPeer): Promise<Samples> {
  const samples = new Samples()
  for (let index = -1; index < (run.rounds ?? (run.quick ? 1 : 5)); index++) {
    const seconds = run.quick ? 0.3 : index < 0 ? 10 : 2
    const ours = await round(seconds)
    const theirs = await peer?.round(seconds)
    if (index < 0) continue
    samples.add('ours', ours)
    if (theirs !== undefined) samples.add('theirs', theirs)
    run.note(`round ${index + 1}: ${formatNumber(ours)}/s${theirs ? `, the peer ${formatNumber(theirs)}/s` : ''}`)
  }
  await peer?.close()
  return samples
}

function compare({ part }: Run, samples: Samples, other: string, target: number): Comparison {
  const plan = {
    part,
    name: 'placements',
    unit: '/s',
    lessIsBetter: false,
    other,
    target,
    ours: 'ours',
    theirs: 'theirs',
  }
  return samples.compare(plan)
}
