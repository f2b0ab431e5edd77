/**
 * The in-process cost of a placement and its cancels: CPU time of all threads, and allocation. The store is
 * durable, and generating the commands is not timed.
 *
 *   node --conditions=orbit-source bench/orders/cpu.ts [open orders] [placements] [path of another build's orbitkv/dist]
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { GCProfiler } from 'node:v8'
import { batchPlacements, percentile, rules, Workload } from './workload.ts'

const [liveOrders = 1_000_000, placements = 1_500_000] = process.argv.slice(2, 4).map(Number)
const build = process.argv[4] && pathToFileURL(process.argv[4]).href
const { open }: typeof import('orbitkv') = await import(build ? `${build}/index.js` : 'orbitkv')
const { openOrders }: typeof import('orbitkv/orders') = await import(build ? `${build}/orders.js` : 'orbitkv/orders')
const batchesPerSample = 10
/** V8 optimizes the code that runs once for each batch only after thousands of them. */
const warmUpPlacements = 400_000

const path = mkdtempSync(join(tmpdir(), 'orbit-orders-cpu-'))
const store = await open(path, { durability: 'always' })
const orders = await openOrders(store, { instruments: { '*': rules } })
const workload = new Workload(liveOrders)
try {
  while (workload.state.live.length < liveOrders) {
    const batch = workload.batch(batchPlacements, 0)
    workload.accept(batch, await orders.execute(batch))
  }
  await run(warmUpPlacements)
  const collections = new GCProfiler()
  collections.start()
  const { user, system } = await run(placements)
  const young = collections.stop().statistics.filter(({ gcType }) => gcType === 'Scavenge')
  const freed = young.reduce(
    (sum, one) => sum + one.beforeGC.heapStatistics.usedHeapSize - one.afterGC.heapStatistics.usedHeapSize,
    0,
  )
  const pausesMs = young.map(({ cost }) => cost / 1000)
  const each = (total: number, digits: number): string => (total / placements).toFixed(digits)
  console.log(`${each(user + system, 2)} µs of CPU (${each(system, 2)} in the kernel)`)
  console.log(`${each(freed, 0)} bytes allocated, including the commands`)
  console.log(
    `${young.length} young-generation GCs: median ${percentile(pausesMs, 0.5)?.toFixed(1)} ms, longest ${percentile(pausesMs, 1)?.toFixed(1)} ms`,
  )
} finally {
  await orders.close()
  await store.close()
  rmSync(path, { recursive: true })
}

async function run(count: number): Promise<NodeJS.CpuUsage> {
  const total = { user: 0, system: 0 }
  for (let done = 0; done < count; done += batchesPerSample * batchPlacements) {
    const batches = Array.from({ length: batchesPerSample }, () => workload.batch())
    const results = []
    const before = process.cpuUsage()
    for (const batch of batches) results.push(await orders.execute(batch))
    const { user, system } = process.cpuUsage(before)
    total.user += user
    total.system += system
    for (const [index, batch] of batches.entries()) workload.accept(batch, results[index]!)
  }
  return total
}
