/**
 * The process that the kill tests kill: `writer.ts FOLDER SEED AHEAD COMPACTS BACKEND`. It waits for a line `RUN FIRST`
 * on standard input, then opens the store and writes batches FIRST, FIRST + 1 … of the run, many at a time.
 *
 * It reports synchronously on standard output, one line each: `opening` before it opens the store, and the number of each
 * batch once its promise has resolved. AHEAD is added to that number; it is 0 except in the canary test, which
 * acknowledges unwritten batches. COMPACTS is the number of batches after which it compacts concurrently, or 0 for never.
 */

import { once } from 'node:events'
import { writeSync } from 'node:fs'
import { flushCompileCache } from 'node:module'
import { KiB, Random } from '@orbitkv/base'
import { type Backend, open } from 'orbitkv'
import { batchOf } from './history.ts'

/** Maximum number of batches in flight. */
const underWayMax = 24
/** Small, so that a run goes through many segments. */
const settings = { segmentBytes: 256 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 64 * KiB } as const

const [folder = '', seedText, aheadText, compactsText, backend] = process.argv.slice(2)
const seed = Number(seedText)
const ahead = Number(aheadText)
const compacts = Number(compactsText)

function report(line: string): void {
  writeSync(1, `${line}\n`)
}

// A killed process cannot save its compile cache on exit. Saving it now speeds up the next start.
flushCompileCache()
const [line] = (await once(process.stdin, 'data')) as [Buffer]
const [run = 0, first = 0] = line.toString().split(' ').map(Number)
const random = new Random(seed ^ run)
report('opening')
// A table is flushed, and its log reclaimed, many times in each run.
const table = { backend: backend as Backend, checkpointBytes: 16 * KiB, historyVersionsMax: 100, garbageBytesMin: 1 }
const store = await open(folder, { ...settings, ...(backend !== 'mmap' && table), durability: 'always' })
const underWay = new Set<Promise<void>>()
for (let number = first; ; number++) {
  const batch = store.batch()
  for (const [key, value] of batchOf(seed, run, number)) {
    if (value === undefined) batch.delete(key)
    else batch.put(key, value)
  }
  const written = batch.commit().then(() => {
    report(String(number + ahead))
    underWay.delete(written)
  })
  underWay.add(written)
  if (compacts > 0 && number % compacts === 0) void store.compact({ keepHistory: false })
  // Bursts of different sizes: a sync covers one batch or many.
  if (underWay.size >= underWayMax || random.chance(8)) await Promise.race(underWay)
}
