/** Compares the calls of an ordinary application with PostgreSQL when served, and with SQLite when embedded. Every write is synced. */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { root } from '../../tests/support/files.ts'
import { checkoutOf } from '../../tests/upgrade/checkouts.ts'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { type Findings, joinFindings } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { type Floor, floorOf } from './floor.ts'
import { type Layout, orbitkvShop } from './orbitkv.ts'
import { postgresqlShop } from './postgresql.ts'
import { type After, type CallName, callNames, openingBalance } from './shop.ts'
import { sqliteShop } from './sqlite.ts'

interface Part extends Layout {
  readonly callers: number
  /** The targets for the geometric mean of the ratios, and for each call. */
  readonly targets?: readonly [mean: number, lowest: number]
}

const parts: Readonly<Record<string, Part>> = {
  served: { place: 'one worker', callers: 32, targets: [2.5, 1] },
  'one-caller': { place: 'one worker', callers: 1, targets: [0.7, 0.5] },
  'key-patterns': { place: 'one worker', hasKeyPatterns: true, callers: 32 },
  'one-caller-key-patterns': { place: 'one worker', hasKeyPatterns: true, callers: 1 },
  'many-callers': { place: 'one worker', callers: 128, targets: [2.5, 1] },
  'two-workers': { place: 'two workers', callers: 32, targets: [1.3, 0.7] },
  '16-shards': { place: '16 shards', callers: 32 },
  'three-nodes': { place: 'three nodes', callers: 32 },
  'two-workers-partitioned': { place: 'two workers', partitioned: true, callers: 32, targets: [2, 0.7] },
  '16-shards-partitioned': { place: '16 shards', partitioned: true, callers: 32 },
  'three-nodes-partitioned': { place: 'three nodes', partitioned: true, callers: 32, targets: [1, 0] },
  embedded: { place: 'embedded', callers: 32 },
}
const sides = ['ours', 'theirs'] as const
/** V8 optimizes the code of a lone call only after about 16,000 of them, and the rate is level for a while before that. */
const warmCallsMin = 20_000
const warmWindowsMax = 20
/** A single window's p99 is decided by whether it has a major collection. */
const p99Windows = 5

export const application: Bench = {
  name: 'application',
  question: "How fast are an application's calls, beside PostgreSQL and SQLite?",
  parts: Object.keys(parts),
  keysMin: 1000,
  async run(options) {
    const found: Partial<Findings>[] = []
    for (const name of Object.keys(parts).filter((one) => isSelected(options, one))) {
      const cleanups: (() => unknown)[] = []
      try {
        found.push(await runPart(name, options, (cleanup) => cleanups.unshift(cleanup)))
      } finally {
        for (const cleanup of cleanups) await cleanup()
      }
    }
    return joinFindings(found)
  },
}

async function runPart(part: string, options: BenchOptions, after: After): Promise<Partial<Findings>> {
  const { place, callers, targets } = parts[part]
  const { quick, note, release, keys = quick ? 5000 : 50_000, rounds = quick ? 1 : 3 } = options
  const other = place === 'embedded' ? 'SQLite' : 'PostgreSQL'
  const shops = {
    ours: await orbitkvShop(release === undefined ? root : checkoutOf(release), parts[part], keys, after),
    theirs: await (place === 'embedded' ? sqliteShop(keys, after) : postgresqlShop(keys, callers, after)),
  }
  const floor = place === 'one worker' ? await floorOf(keys, after) : undefined
  const roundMs = quick ? 300 : 1000
  const samples = new Samples()
  for (const name of callNames) {
    note(`${part}: ${name}`)
    const contestants = Object.entries({ ...shops, ...(floor?.calls[name] && { floor }) })
    for (const [, shop] of contestants) await warmUp(shop, name, callers, roundMs, quick ? 2 : warmWindowsMax)
    for (let round = 0; round < rounds; round++) {
      for (const [side, shop] of contestants) {
        for (const [figure, value] of Object.entries(await measure(shop, name, callers, roundMs)))
          samples.add(`${side} ${name} ${figure}`, value)
      }
    }
    for (let window = 0; window < (quick ? 1 : p99Windows); window++) {
      for (const side of sides) {
        const rate = median(samples.of(`${side} ${name} rate`)) / 2
        samples.add(`${side} ${name} p99`, await p99Ms(shops[side].calls[name], rate, roundMs))
      }
    }
  }
  for (const side of sides) assert.equal(await shops[side].total(), keys * openingBalance, 'transfers keep the total')
  const plan = { part, unit: 'calls/s', lessIsBetter: false, other, ...(targets && { target: targets[1] }) }
  const comparisons = callNames.map((name) =>
    samples.compare({ ...plan, name, ours: `ours ${name} rate`, theirs: `theirs ${name} rate` }),
  )
  // A count's ratio grows with the number of records, and would hide the others.
  const averaged = comparisons.filter(({ name }) => name !== 'count')
  const mean = Math.exp(averaged.reduce((sum, { ratio }) => sum + Math.log(ratio.median), 0) / averaged.length)
  const floors = callNames
    .filter((name) => floor?.calls[name])
    .map((name) =>
      samples.compare({
        part,
        unit: 'calls/s',
        lessIsBetter: false,
        other,
        name: `${name}, floor`,
        ours: `floor ${name} rate`,
        theirs: `theirs ${name} rate`,
      }),
    )
  const figures = { caller: 'caller µs', server: 'server µs', p99: 'p99 ms' }
  return {
    settings: { [part]: `${place}, ${callers} callers, ${keys} records` },
    comparisons: [...comparisons, ...floors],
    limits: [{ part, name: 'geometric mean', unit: 'ratio', value: mean, bound: targets?.[0] ?? 0, isAtMost: false }],
    grids: [
      {
        part,
        title: "CPU time of a call, and its p99 at half of each side's peak rate",
        columns: ['OrbitKV', other].flatMap((side) => Object.values(figures).map((figure) => `${side} ${figure}`)),
        rows: callNames.map((name) => ({
          name,
          values: sides.flatMap((side) =>
            Object.keys(figures).map((one) => median(samples.of(`${side} ${name} ${one}`))),
          ),
        })),
      },
    ],
  }
}

/** Makes calls until two windows in a row are no more than 5% faster than the best before them. */
async function warmUp(
  shop: Floor,
  name: CallName,
  callers: number,
  windowMs: number,
  windowsMax: number,
): Promise<void> {
  let [best, calls, levelWindows] = [0, 0, 0]
  for (let window = 0; window < windowsMax && (levelWindows < 2 || calls < warmCallsMin); window++) {
    const { rate } = await measure(shop, name, callers, windowMs)
    levelWindows = rate > 1.05 * best ? 0 : levelWindows + 1
    best = Math.max(best, rate)
    calls += (rate * windowMs) / 1000
  }
}

/** The rate of callers that each wait for their last call, and the CPU microseconds of a call on both sides. */
async function measure(
  shop: Floor,
  name: CallName,
  callers: number,
  durationMs: number,
): Promise<Record<string, number>> {
  const [own, served, startMs] = [process.cpuUsage(), shop.serverSeconds(), performance.now()]
  const call = shop.calls[name]!
  let count = 0
  const loop = async (): Promise<void> => {
    for (; performance.now() < startMs + durationMs; count++) await call()
  }
  await Promise.all(Array.from({ length: callers }, loop))
  const rate = (1000 * count) / (performance.now() - startMs)
  const { user, system } = process.cpuUsage(own)
  return { rate, caller: (user + system) / count, server: (1e6 * (shop.serverSeconds() - served)) / count }
}

/** Starts calls at a fixed rate, whether or not earlier ones have ended. Each is timed from when it was due, to within a timer's 1 ms. */
async function p99Ms(call: () => unknown, perSecond: number, durationMs: number): Promise<number> {
  const timed = async (dueMs: number): Promise<number> => {
    await call()
    return performance.now() - dueMs
  }
  const calls: Promise<number>[] = []
  const startMs = performance.now()
  for (let dueMs = startMs; dueMs < startMs + durationMs; dueMs += 1000 / perSecond) {
    while (dueMs > performance.now()) await sleep(1)
    calls.push(timed(dueMs))
  }
  const sorted = (await Promise.all(calls)).sort((one, other) => one - other)
  return sorted[Math.floor(0.99 * (sorted.length - 1))]
}
