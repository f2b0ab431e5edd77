/** The time of `get` for random keys, with OrbitKV alone. */

import { Random } from '@orbitkv/base'
import { open } from 'orbitkv'
import type { Findings } from '../harness/report.ts'
import { median } from '../harness/statistics.ts'
import { Data, keyBytes, seed, valueBytes } from './data.ts'
import { loadStore } from './load.ts'

const readsMax = 1_000_000

export async function reads(plan: { keys: number; rounds: number; folder: string }): Promise<Partial<Findings>> {
  const data = new Data(plan.keys)
  const store = await open(plan.folder, { durability: 'none' })
  await loadStore(store, data)
  const random = new Random(seed + 1)
  const count = Math.min(plan.keys, readsMax)
  const key = Buffer.alloc(keyBytes)
  // The keys are gathered first, so that finding one in the data set is not timed.
  const drawKeys = (): Buffer => Buffer.concat(Array.from(data.draw(random, count), (index) => data.key(index)))
  const timeNs = (drawn: Buffer, from: number, to: number): number => {
    const startMs = performance.now()
    for (let index = from; index < to; index++) {
      for (let at = 0; at < keyBytes; at++) key[at] = drawn[index * keyBytes + at]
      if (store.get(key)?.length !== valueBytes) throw new Error('a loaded key is missing')
    }
    return 1e6 * (performance.now() - startMs)
  }
  const means: number[] = []
  const tails: number[] = []
  for (let round = 0; round <= plan.rounds; round++) {
    means.push(timeNs(drawKeys(), 0, count) / count)
    const drawn = drawKeys()
    const timesNs = new Float64Array(count).map((_, index) => timeNs(drawn, index, index + 1))
    tails.push(timesNs.sort()[Math.floor(0.99 * count)])
  }
  await store.close()
  const rows = [{ name: 'get', values: [means, tails].map((rounds) => median(rounds.slice(1))) }]
  return {
    settings: { reads: `medians of rounds of ${count} reads, after a warm-up round; p99 includes reading the clock` },
    grids: [{ part: 'reads', title: 'Time in ns', columns: ['mean', 'p99'], rows }],
  }
}
