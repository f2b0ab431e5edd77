/** The baseline of served.ts: parallel reads at random offsets of a store's files, and nothing else. */

import { closeSync, openSync, read, statSync } from 'node:fs'
import { Random } from '@orbitkv/base'
import { filesIn } from '../harness/folders.ts'
import { serveSteps } from '../harness/steps.ts'
import { valueBytes } from './data.ts'

const random = new Random(process.pid)
/** Offsets are drawn by blocks of this size, so that each file gets its share. Smaller files hold no values. */
const blockBytes = 2 ** 20

serveSteps({
  import() {},
  /** Returns the reads per second. */
  async run({ folder, inFlight, ms }: { folder: string; inFlight: number; ms: number }): Promise<number> {
    const files = filesIn(folder)
      .map((path) => ({ path, ...statSync(path) }))
      .filter(({ path, size }) => size >= blockBytes && !path.includes('reserve'))
      .map(({ path, size }) => ({ descriptor: openSync(path, 'r'), size }))
    const blocks = files.flatMap(({ descriptor, size }) =>
      Array.from({ length: Math.floor(size / blockBytes) }, (_, i) => ({ descriptor, start: i * blockBytes })),
    )
    const startMs = performance.now()
    let reads = 0
    const reader = (done: () => void, fail: (error: Error) => void): void => {
      const bytes = Buffer.alloc(valueBytes)
      const next = (error: Error | null): void => {
        const { descriptor, start } = random.pick(blocks)
        if (error !== null) fail(error)
        else if (performance.now() >= startMs + ms) done()
        else {
          reads++
          read(descriptor, bytes, 0, valueBytes, start + random.below(blockBytes - valueBytes), next)
        }
      }
      next(null)
    }
    await Promise.all(Array.from({ length: inFlight }, () => new Promise<void>(reader)))
    for (const { descriptor } of files) closeSync(descriptor)
    return (1000 * reads) / (performance.now() - startMs)
  },
})
