/**
 * The cost of watches to a writer, and the delivery latency of a change.
 *
 * One store takes the same puts (durability none) with no watch, with 10,000 idle prefix watches, with 10,000 idle range
 * watches, and with one watch that consumes everything in a `for await` loop. Their order rotates, and each ratio is
 * computed within one round.
 */

import { join } from 'node:path'
import { Random } from '@orbitkv/base'
import { open, type Store } from 'orbitkv'
import type { Grid, Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { Data } from './data.ts'
import { loadStore } from './load.ts'
import { type Part, type PartFindings, type PartOptions, timePerRun } from './part.ts'

const part = 'watch'
const putsPerRound = 30_000
/** Untimed puts that bring the index, the compiled code and the heap back to a steady state after the forced collection. */
const putsToWarmUp = 20_000
const idleWatches = 10_000
const groups = [1, 100]
const targets = { idle: 0.9, busy: 0.7 }
const deliveryMsMax = 1
/** A writer that awaits only its puts never yields to timers and sockets. */
const turnEvery = 100
const deliveryPuts = { none: 50_000, always: 3000 } as const

export const watch: Part = { rounds: 20, quickRounds: 4, run }

/** The watches that are open while a writer is timed. */
interface Scenario {
  readonly name: string
  readonly target?: number
  /** Opens the watches. The returned function closes them once all changes have been consumed. */
  begin(store: Store): () => Promise<void>
}

/** Prefixes of 4 bytes that no key has, since the keys begin with a 0 bit. */
function idlePrefix(i: number): Uint8Array {
  return Uint8Array.of(0x80, i >>> 16, (i >>> 8) & 0xff, i & 0xff)
}

function idle(begin: (store: Store, i: number) => { close(): void }): Scenario['begin'] {
  return (store) => {
    const watches = Array.from({ length: idleWatches }, (_, i) => begin(store, i))
    return async () => {
      for (const one of watches) one.close()
    }
  }
}

const scenarios: readonly Scenario[] = [
  { name: 'no watch', begin: () => async () => {} },
  {
    name: '10,000 idle prefix watches',
    target: targets.idle,
    begin: idle((store, i) => store.watch({ prefix: idlePrefix(i) })),
  },
  {
    name: '10,000 idle range watches',
    begin: idle((store, i) => store.watch({ range: { gte: idlePrefix(2 * i), lt: idlePrefix(2 * i + 1) } })),
  },
  { name: 'one busy watch', target: targets.busy, begin: beginBusy },
]

function beginBusy(store: Store): () => Promise<void> {
  const everything = store.watch()
  let seen = 0
  const takeAll = async (): Promise<void> => {
    for await (const { value } of everything) seen += value === undefined ? 0 : 1
  }
  const taken = takeAll()
  return async () => {
    while (everything.resumeFrom <= store.stats().revision) await turn()
    everything.close()
    await taken
    const made = putsToWarmUp + putsPerRound
    if (seen !== made) throw new Error(`the busy watch saw ${seen} of ${made} puts`)
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

async function run({ keys, rounds, folder }: PartOptions): Promise<PartFindings> {
  const data = new Data(keys)
  // Compaction is off, because it would slow down only one side of a round.
  const store = await open(join(folder, 'store'), { durability: 'none', compaction: false })
  await loadStore(store, data)
  const samples = new Samples()
  const random = new Random(7)
  for (const group of groups) {
    for (let round = 0; round <= rounds; round++) {
      const written = data.draw(random, putsToWarmUp + putsPerRound)
      for (let offset = 0; offset < scenarios.length; offset++) {
        const scenario = scenarios[(round + offset) % scenarios.length]
        const end = scenario.begin(store)
        // Collect the garbage from opening and closing the watches, which is not a cost to the writer.
        globalThis.gc?.()
        const put = (i: number): Promise<number> => {
          const index = written[i]
          return store.put(data.key(index), data.value(index + round))
        }
        await timePerRun(putsToWarmUp, group, put)
        const nanoseconds = await timePerRun(putsPerRound, group, (i) => put(putsToWarmUp + i))
        await end()
        // The first round warms up.
        if (round > 0) samples.add(`${scenario.name} ${group}`, nanoseconds)
      }
    }
  }
  await store.close()
  const comparisons = groups.flatMap((group) =>
    scenarios.slice(1).map(({ name, target }) =>
      samples.compare({
        part,
        name: `put, ${group} in flight, ${name}`,
        unit: 'ns/op',
        lessIsBetter: true,
        other: 'no watch',
        ours: `${name} ${group}`,
        theirs: `no watch ${group}`,
        ...(target === undefined ? {} : { target }),
      }),
    ),
  )
  return { comparisons, ...(await measureDelivery(folder, data)) }
}

async function measureDelivery(folder: string, data: Data): Promise<{ limits: Limit[]; grids: Grid[] }> {
  const percents = [50, 99, 99.9]
  const rows: { name: string; values: number[] }[] = []
  const limits: Limit[] = []
  for (const durability of ['none', 'always'] as const) {
    const tookMs = (await deliveryMs(folder, data, durability)).toSorted((a, b) => a - b)
    const values = percents.map((percent) => percentile(tookMs, percent))
    const since = durability === 'none' ? 'from the put call' : 'from the acknowledgement'
    rows.push({ name: `durability ${durability}, ${since}`, values })
    limits.push({
      part,
      name: `delivery p99, durability ${durability}, ${since}`,
      unit: 'ms',
      value: values[1],
      bound: deliveryMsMax,
      isAtMost: true,
    })
  }
  return { limits, grids: [{ part, title: 'Delivery latency, ms', columns: ['p50', 'p99', 'p99.9'], rows }] }
}

/** Milliseconds from the call of `put`, or from its acknowledgement, until the watcher receives the change. */
async function deliveryMs(folder: string, data: Data, durability: 'none' | 'always'): Promise<number[]> {
  const puts = Math.min(deliveryPuts[durability], data.count)
  const store = await open(join(folder, `delivery-${durability}`), { durability })
  const startedMs: number[] = []
  const seenMs: number[] = []
  const takeAll = async (): Promise<void> => {
    for await (const { revision } of store.watch()) {
      seenMs.push(performance.now())
      if (revision === puts) return
    }
  }
  const taken = takeAll()
  for (let i = 0; i < puts; i++) {
    if (durability === 'none') startedMs.push(performance.now())
    await store.put(data.key(i), data.value(i))
    if (durability === 'always') startedMs.push(performance.now())
    if (i % turnEvery === turnEvery - 1) await turn()
  }
  await taken
  await store.close()
  return seenMs.map((ms, i) => Math.max(0, ms - startedMs[i]))
}

/** The values must be in ascending order. */
function percentile(sorted: readonly number[], percent: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor((sorted.length * percent) / 100))]
}
