/** The embedded order store in its own process, so that its memory can be measured and it can be killed. */

import { getHeapSpaceStatistics } from 'node:v8'
import { open, type Store } from 'orbitkv'
import { type Command, type Orders, openOrders } from 'orbitkv/orders'
import { residentMemory } from '../harness/process-stats.ts'
import { serveSteps } from '../harness/steps.ts'
import { batchPlacements, instruments, measure, percentile, rules, Workload } from './workload.ts'

const liveOrders = Number(process.argv[3])
const workload = new Workload(liveOrders)
let store: Store
let orders: Orders
let baselineBytes = 0

const run = async (batch: Command[]): Promise<void> => workload.accept(batch, await orders.execute(batch))

/** Resident memory. `own` leaves out two parts that have fixed limits: the store's log cache and V8's young generation. */
function memoryBytes(): { all: number; own: number } {
  globalThis.gc?.()
  const all = residentMemory(process.pid).anonymousBytes
  const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space')!.physical_space_size
  return { all, own: all - young - Number(store.stats().details.imageBytes) }
}

async function p99Micros(query: (index: number) => Promise<unknown>): Promise<number> {
  const micros: number[] = []
  for (let i = 0; i < 6000; i++) {
    const start = performance.now()
    await query(i)
    micros.push((performance.now() - start) * 1000)
  }
  return percentile(micros.slice(3000), 0.99)
}

serveSteps({
  async load() {
    store = await open(process.argv[2]!, { durability: 'always' })
    orders = await openOrders(store, { instruments: { '*': rules } })
    baselineBytes = memoryBytes().own
    while (workload.state.live.length < liveOrders) await run(workload.batch(2000, 0))
  },
  /** One batch at a time, as for SQLite. */
  round: (seconds: number) => measure(workload, seconds, 1, run),
  memory() {
    const { all, own } = memoryBytes()
    return { processBytes: all, orderBytes: (own - baselineBytes) / workload.state.live.length }
  },
  async queries() {
    const { users } = workload
    return {
      active: await p99Micros((i) => orders.active({ user: users[(i * 7919) % users.length]! })),
      depth: await p99Micros((i) => orders.depth(instruments[i % instruments.length]!, 20)),
    }
  },
  /** Replaces orders until the store has seen this many events. */
  async age(events: number) {
    let seen = (await orders.instruments()).reduce((sum, { sequence }) => sum + sequence, 0)
    for (; seen < events; seen += 4000) await run(workload.batch(2000, 2000))
  },
  /** Microseconds per placement, with its share of cancels. */
  async layers(seconds: number) {
    const { owner } = store
    const { write } = owner
    const ms = { call: 0, append: 0, reply: 0 }
    let placements = 0
    owner.write = (changes) => {
      const start = performance.now()
      write.call(owner, changes)
      ms.append += performance.now() - start
    }
    const perSecond = await measure(workload, seconds, 1, async (batch) => {
      const start = performance.now()
      const pending = orders.execute(batch)
      ms.call += performance.now() - start
      const results = await pending
      ms.reply += performance.now() - start
      placements += batchPlacements
      workload.accept(batch, results)
    })
    owner.write = write
    const micros = (total: number): number => (total * 1000) / placements
    return {
      'rules, record table, indexes, events, checkpoint': micros(ms.call - ms.append),
      'log append and key index': micros(ms.append),
      'log write, sync and compaction': micros(ms.reply - ms.call),
      'load generator': 1e6 / perSecond - micros(ms.reply),
    }
  },
  state: () => workload.state,
})
