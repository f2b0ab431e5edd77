/** What snapshots of 30 shards cost the writers beside them, and whether sums at snapshots stay right through kills. */

import { setTimeout as sleep } from 'node:timers/promises'
import { type Client, connect } from '@orbitkv/client'
import { TestCluster } from '../../tests/cluster/harness.ts'
import type { Comparison } from '../harness/report.ts'
import { Ledger, sumBesideKills } from './ledger.ts'
import { atMost, compare, type Part } from './parts.ts'

const env = { ORBIT_CLUSTER_SHARDS: '30' }
const durationMs = 2000
const writerCount = 16

interface Readers {
  readonly callers: number
  /** The least time between the starts of one caller's snapshots. */
  readonly everyMs: number
}

const cases: readonly (Readers & { name: string; target: number })[] = [
  { name: 'one snapshot a second', callers: 1, everyMs: 1000, target: 0.9 },
  { name: '100 callers in a loop', callers: 100, everyMs: 0, target: 0.7 },
]

export const snapshots: Part = async (scope, { quick, rounds = quick ? 1 : 5 }) => {
  const cluster = await new TestCluster(scope, { env }).start()
  const ledger = await Ledger.open(cluster, 3000)
  const office = await connect(cluster.nodes.map(({ url }) => url))
  scope.after(() => ledger.db.close())
  scope.after(() => office.close())
  let number = 0
  const writes = {
    puts: () => ledger.db.put(`key-${number++ % 10_000}`, 'value'),
    transfers: () => ledger.transfer(number++),
  }
  const comparisons: Comparison[] = []
  const settings: Record<string, string> = {}
  let notWhole = 0
  for (const [kind, write] of Object.entries(writes)) {
    for (const readers of cases) {
      const name = `${kind} beside ${readers.name}`
      const taken: Taken[] = []
      const beside = async () => (await Promise.all([rateOf(write), takeSnapshots(office, readers, taken)]))[0]
      const label = { part: 'snapshots', name, other: 'no snapshots', target: readers.target }
      comparisons.push(await compare(label, rounds, [beside, () => rateOf(write)]))
      const { ms } = taken.sort((a, b) => a.ms - b.ms)[taken.length >> 1]
      settings[name] = `${taken.length} snapshots, with a median of ${ms.toFixed(0)} ms`
      notWhole += taken.filter(({ isWhole }) => !isWhole).length
    }
  }
  return { comparisons, settings, limits: [atMost('snapshots', 'not whole', notWhole, 0, 'snapshots')] }
}

export const sums: Part = async (scope, { quick }) => {
  const cluster = await new TestCluster(scope, { env }).start()
  const { right, wrong, notWhole, kills, transfers } = await sumBesideKills(cluster, quick ? 50 : 1000, quick ? 1 : 5)
  return {
    settings: { sums: `${right + wrong} sums beside ${transfers} transfers and ${kills} kills` },
    limits: [atMost('sums', 'wrong totals', wrong, 0, 'sums'), atMost('sums', 'not whole', notWhole, 0, 'snapshots')],
  }
}

interface Taken {
  readonly ms: number
  readonly isWhole: boolean | undefined
}

async function takeSnapshots(db: Client, { callers, everyMs }: Readers, taken: Taken[]): Promise<void> {
  const endMs = performance.now() + durationMs
  const caller = async (): Promise<void> => {
    // A snapshot before the first writes would find the shards quiet.
    await sleep(everyMs / 4)
    for (let startedMs = performance.now(); startedMs < endMs; startedMs = performance.now()) {
      const { isWhole } = await db.snapshot()
      const ms = performance.now() - startedMs
      taken.push({ ms, isWhole })
      if (ms < everyMs) await sleep(everyMs - ms)
    }
  }
  await Promise.all(Array.from({ length: callers }, caller))
}

async function rateOf(write: () => Promise<unknown>): Promise<{ perSecond: number }> {
  const startedMs = performance.now()
  let count = 0
  const writer = async (): Promise<void> => {
    for (; performance.now() - startedMs < durationMs; count++) await write()
  }
  await Promise.all(Array.from({ length: writerCount }, writer))
  return { perSecond: (1000 * count) / (performance.now() - startedMs) }
}
