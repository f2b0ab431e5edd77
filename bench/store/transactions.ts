/**
 * Transactions per second against better-sqlite3 and lmdb-js. Each transaction reads two random keys and writes both. A
 * peer's best mode counts in each round (contestants.ts).
 *
 * Each product is loaded once, and every mode starts from a copy of its files. The contestants alternate in one process.
 */

import { cpSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Random } from '@orbitkv/base'
import { installPeers, peerProblem, peerVersion } from '../engines/peers.ts'
import type { Comparison, Findings, Grid, Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { BetterSqlite, type Contestant, groupSize, Lmdb, type Mode, Orbit } from './contestants.ts'
import { Data } from './data.ts'

const part = 'transactions'
const transactionsPerRound: Readonly<Record<Mode, number>> = { none: 20_000, flight: 20_000, grouped: 10_000 }
const targets = { 'better-sqlite3': 3, lmdb: 2 } as const
const modeLabels: Readonly<Record<Mode, string>> = {
  none: 'durability none, sequential',
  flight: `durability none, ${groupSize} in flight`,
  grouped: `${groupSize} per sync`,
}

interface Options {
  readonly keys: number
  readonly rounds: number
  readonly folder: string
}

export async function transactions({ keys, rounds, folder }: Options): Promise<Partial<Findings>> {
  const problem = installPeers((text) => process.stderr.write(`${text}\n`)) ?? peerProblem('better-sqlite3')
  const sqlites = (): Contestant[] => (problem === undefined ? [new BetterSqlite()] : [])
  const data = new Data(keys)
  const loaded = [new Orbit(), ...sqlites(), new Lmdb('sync')]
  for (const contestant of loaded) {
    const own = join(folder, contestant.product)
    mkdirSync(own)
    await contestant.open(own, 'none')
    await contestant.load(data)
    await contestant.close()
  }
  const samples = new Samples()
  const comparisons: Comparison[] = []
  const limits: Limit[] = []
  const grids: Grid[] = []
  for (const mode of Object.keys(transactionsPerRound) as Mode[]) {
    const forms = [new Lmdb('sync'), new Lmdb('async'), ...(mode === 'grouped' ? [new Lmdb('sync, overlapping')] : [])]
    const contestants = [new Orbit(), ...sqlites(), ...forms]
    await measure(mode, { data, rounds, folder, samples, contestants })
    for (const other of ['better-sqlite3', 'lmdb'] as const) {
      if (samples.has(`${mode} best of ${other}`)) comparisons.push(compare(mode, other, samples))
      else
        limits.push({
          part,
          name: nameOf(mode),
          unit: 'ratio',
          bound: targets[other],
          isAtMost: false,
          why: problem ?? '',
        })
    }
    const rows = contestants.map(({ name }) => ({ name, values: [median(samples.of(`${mode} ${name}`))] }))
    grids.push({ part, title: modeLabels[mode], columns: ['transactions/s'], rows })
  }
  const settings = {
    transactions: `${Object.entries(transactionsPerRound)
      .map(([mode, count]) => `${count} per round (${modeLabels[mode as Mode]})`)
      .join('; ')}; keys chosen at random from ${keys}; lmdb-js's fastest mode counts in each round`,
    'better-sqlite3':
      `${problem ?? peerVersion('better-sqlite3')}; WAL, synchronous OFF (FULL when synced), cache 512 MiB, mmap 16 GiB, ` +
      'BEGIN IMMEDIATE, prepared statements; when synced, one COMMIT per 100 transactions',
    'lmdb-js': 'noSync, noMetaSync (neither when synced), noMemInit; transactionSync, transaction and flushed',
  }
  return { settings, comparisons, limits, grids }
}

interface Measurement {
  readonly data: Data
  readonly rounds: number
  readonly folder: string
  readonly samples: Samples
  readonly contestants: readonly Contestant[]
}

async function measure(mode: Mode, { data, rounds, folder, samples, contestants }: Measurement): Promise<void> {
  const own = join(folder, mode)
  for (const [index, contestant] of contestants.entries()) {
    const path = join(own, String(index))
    cpSync(join(folder, contestant.product), path, { recursive: true })
    await contestant.open(path, mode)
  }
  const random = new Random(7)
  const count = transactionsPerRound[mode]
  for (let round = 0; round <= rounds; round++) {
    const pairs = data.draw(random, 2 * count)
    const best: Partial<Record<Contestant['product'], number>> = {}
    for (const contestant of round % 2 === 0 ? contestants : contestants.toReversed()) {
      const startMs = performance.now()
      await contestant.run(data, pairs, round)
      const perSecond = (count * 1000) / (performance.now() - startMs)
      // The first round warms up.
      if (round === 0) continue
      samples.add(`${mode} ${contestant.name}`, perSecond)
      best[contestant.product] = Math.max(perSecond, best[contestant.product] ?? 0)
    }
    for (const [product, perSecond] of Object.entries(best)) samples.add(`${mode} best of ${product}`, perSecond)
  }
  for (const contestant of contestants) await contestant.close()
  rmSync(own, { recursive: true, force: true })
}

function nameOf(mode: Mode): string {
  return `2 reads and 2 writes, ${modeLabels[mode]}`
}

function compare(mode: Mode, other: keyof typeof targets, samples: Samples): Comparison {
  return samples.compare({
    part,
    name: nameOf(mode),
    unit: 'transactions/s',
    lessIsBetter: false,
    other,
    ours: `${mode} best of orbit`,
    theirs: `${mode} best of ${other}`,
    // No target for concurrent transactions: the peers gain nothing from concurrency at this durability.
    ...(mode === 'flight' ? {} : { target: targets[other] }),
  })
}
